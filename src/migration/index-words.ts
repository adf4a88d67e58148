/** Converts the search indexes of another server, and its commands on them, to commands of Kvorum. All text is in Latin-1. */

import { dumpValue } from '../rdb/payload.ts';
import { RdbReader } from '../rdb/reader.ts';
import { readIndex, type SavedDictionary, type SavedIndex } from '../rdb/redisearch.ts';
import { latin1 } from '../util/bytes.ts';
import { oneLine } from '../util/one-line.ts';

/** The commands of RediSearch on indexes and dictionaries. Redis 8 replicates them with a leading underscore. */
const INDEX_COMMAND =
  /^_?(FT\._?(?:CREATE|ALTER|RESTORE|DROP|DROPINDEX|ALIAS(?:ADD|UPDATE|DEL)|SYNUPDATE|DICT(?:ADD|DEL))(?:IFN?X)?)$/;

/** The options of FT.CREATE whose argument could be mistaken for an option. */
const WITH_ARGUMENT = ['ON', 'FILTER', 'LANGUAGE', 'LANGUAGE_FIELD', 'SCORE', 'SCORE_FIELD', 'PAYLOAD_FIELD'];
const WITH_LIST = ['PREFIX', 'STOPWORDS'];

const NOT_TEMPORARY = 'is TEMPORARY at the source, but does not expire here';
const SCANNED = 'also covers the keys that existed before, although it has SKIPINITIALSCAN at the source';

/** Receives a sentence on how an index differs from that of the source. */
export type Differs = (how: string) => void;

/** `name` is in upper case. */
export function isIndexCommand(name: string): boolean {
  return INDEX_COMMAND.test(name);
}

/** `the index "bikes"`. */
export function indexName(name: string): string {
  return `the index ${oneLine(JSON.stringify(name))}`;
}

export function bytesOfWords(words: readonly string[]): Uint8Array[] {
  return words.map((word) => Buffer.from(word, 'latin1'));
}

/** Returns the index that a replicated command creates, or else the command as Kvorum knows it. Throws `DamagedError`. */
export function translate(command: readonly Uint8Array[], differs: Differs): SavedIndex | string[] {
  const words = command.map((word) => latin1(word));
  const name = (words[0] ?? '').toUpperCase().replace(/^_/, '');
  const index = words[1] ?? '';
  // Its arguments are SCHEMA, the encoding version, and the index as in an RDB file.
  if (name === 'FT._RESTOREIFNX') return readIndex(new RdbReader(command[3] ?? new Uint8Array(0)), Number(words[2]));
  if (name.includes('CREATE')) return { name: index, definition: words.slice(2), synonyms: new Map(), aliases: [] };
  if (name.includes('ALTER') && words[2]?.toUpperCase() === 'SKIPINITIALSCAN') {
    differs(`${indexName(index)} ${SCANNED}`);
    words.splice(2, 1);
  }
  return words.with(0, name);
}

/** Returns FT.CREATE for the index, without the options that Kvorum refuses and that no query needs. */
export function createCommand({ name, definition }: SavedIndex, differs: Differs): string[] {
  let words = ['FT.CREATE', name];
  let at = 0;
  while (at < definition.length) {
    const option = (definition[at] as string).toUpperCase();
    if (option === 'SCHEMA') break;
    const listed = WITH_LIST.includes(option) ? 1 + Math.max(Number(definition[at + 1]) || 0, 0) : 0;
    const end = at + 1 + listed + Number(WITH_ARGUMENT.includes(option) || option === 'TEMPORARY');
    if (option === 'TEMPORARY') differs(`${indexName(name)} ${NOT_TEMPORARY}`);
    else if (option === 'SKIPINITIALSCAN') differs(`${indexName(name)} ${SCANNED}`);
    else if (option !== 'ASYNC') words = words.concat(definition.slice(at, end));
    at = end;
  }
  return words.concat(definition.slice(at));
}

/** Returns the commands that give an index its synonyms and aliases. */
export function laterCommands({ name, synonyms, aliases }: SavedIndex): string[][] {
  const updates = [...synonyms].map(([group, words]) => ['FT.SYNUPDATE', name, group].concat(words));
  return updates.concat(aliases.map((alias) => ['FT.ALIASUPDATE', alias, name]));
}

/** A dictionary is a set in Kvorum. Unlike FT.DICTADD, this command does not change a key that has the same name. */
export function dictionaryCommand({ name, words }: SavedDictionary): string[] {
  return ['RESTORE', name, '0', latin1(dumpValue({ kind: 'set', members: bytesOfWords(words) }))];
}
