/** Converts the search indexes of another server, and its commands on them, to commands of Kvorum. All text is in Latin-1. */

import { dumpValue } from '../rdb/payload.ts';
import { RdbReader } from '../rdb/reader.ts';
import { counted, readIndex, type SavedDictionary, type SavedIndex } from '../rdb/redisearch.ts';
import type { Index } from '../run/search/search-service.ts';
import type { Attribute, IndexDefinition } from '../search/definition.ts';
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

/** Returns an index of this node in the form in which others arrive. */
export function savedIndexOf({ definition, aliases }: Index): SavedIndex {
  const synonyms = new Map(definition.synonyms?.map(({ id, words }) => [id, words]));
  return { name: definition.name, definition: definitionWords(definition), synonyms, aliases };
}

/** Returns what follows the name in an FT.CREATE that gives this definition. */
export function definitionWords(definition: IndexDefinition): string[] {
  const { on, prefixes, options, stopWords, attributes } = definition;
  const named = pairs({
    ON: on.toUpperCase(),
    FILTER: definition.filter,
    LANGUAGE: definition.language,
    LANGUAGE_FIELD: definition.languageField,
    SCORE: definition.score,
    SCORE_FIELD: definition.scoreField,
    PAYLOAD_FIELD: definition.payloadField,
  });
  const stops = stopWords === undefined ? [] : counted('STOPWORDS', stopWords);
  return named.concat(counted('PREFIX', prefixes), options, stops, 'SCHEMA', attributes.flatMap(attributeWords));
}

function attributeWords(attribute: Attribute): string[] {
  const flags = Object.entries({
    CASESENSITIVE: attribute.type === 'TAG' && attribute.isCaseSensitive,
    NOSTEM: attribute.type === 'TEXT' && !attribute.isStemmed,
    WITHSUFFIXTRIE: 'hasSuffixTrie' in attribute && attribute.hasSuffixTrie,
    INDEXEMPTY: attribute.indexesEmpty,
    INDEXMISSING: attribute.indexesMissing,
    SORTABLE: attribute.isSortable,
    UNF: attribute.isUnnormalized,
    NOINDEX: !attribute.isIndexed,
  }).flatMap(([flag, isSet]) => (isSet ? [flag] : []));
  return [attribute.identifier, 'AS', attribute.name, attribute.type, ...parameterWords(attribute), ...flags];
}

function parameterWords(attribute: Attribute): string[] {
  if (attribute.type === 'TEXT') return pairs({ WEIGHT: attribute.weight, PHONETIC: attribute.phonetic });
  if (attribute.type === 'TAG') return pairs({ SEPARATOR: attribute.separator || undefined });
  if (attribute.type !== 'VECTOR') return [];
  const { algorithm, element, dimensions, metric, tuning } = attribute;
  return counted(algorithm, pairs({ TYPE: element, DIM: dimensions, DISTANCE_METRIC: metric, ...tuning }));
}

function pairs(options: Readonly<Record<string, string | number | undefined>>): string[] {
  return Object.entries(options).flatMap(([option, value]) => (value === undefined ? [] : [option, String(value)]));
}
