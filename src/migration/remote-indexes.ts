/** Reads the search indexes of another server with FT._LIST, FT.INFO and FT.SYNDUMP, in RESP2. */

import { counted, type SavedIndex, synonymGroups } from '../rdb/redisearch.ts';
import { RemoteError, type RemoteReply } from './remote-server.ts';

/** Resolves to the reply, which may be an error. The words are in Latin-1. */
export type AskServer = (...words: readonly string[]) => Promise<RemoteReply>;

/** The options of FT.CREATE, by their labels in the reply of FT.INFO. */
const RULE_OPTIONS: ReadonlyMap<string, string> = new Map([
  ['key_type', 'ON'],
  ['filter', 'FILTER'],
  ['default_language', 'LANGUAGE'],
  ['language_field', 'LANGUAGE_FIELD'],
  ['default_score', 'SCORE'],
  ['score_field', 'SCORE_FIELD'],
  ['payload_field', 'PAYLOAD_FIELD'],
]);
const VECTOR_OPTIONS: ReadonlyMap<string, string> = new Map([
  ['data_type', 'TYPE'],
  ['dim', 'DIM'],
  ['distance_metric', 'DISTANCE_METRIC'],
  ['M', 'M'],
  ['ef_construction', 'EF_CONSTRUCTION'],
]);

/** The words of an attribute that have no value. */
const FLAG = /^(?:CASESENSITIVE|SORTABLE|UNF|NOSTEM|NOINDEX|WITHSUFFIXTRIE|INDEXEMPTY|INDEXMISSING)$/;

/** Returns no names if the server has no search module. Rejects if it refuses the command for another reason. */
export async function remoteIndexNames(ask: AskServer): Promise<string[]> {
  const reply = await ask('FT._LIST');
  if (!(reply instanceof RemoteError)) return textsIn(reply);
  if (/unknown command|unsupported|not supported/i.test(reply.message)) return [];
  throw reply;
}

/** FT.INFO does not show PHONETIC, and only Redis 8.10 and later list aliases. Rejects with a `RemoteError`. */
export async function remoteIndex(ask: AskServer, name: string): Promise<SavedIndex> {
  const reply = await ask('FT.INFO', name);
  if (reply instanceof RemoteError) throw reply;
  const info = mapIn(reply);
  const rule = mapIn(info.get('index_definition'));
  const definition = optionsIn(rule, RULE_OPTIONS).concat(
    counted('PREFIX', textsIn(rule.get('prefixes'))),
    textsIn(info.get('index_options')),
    info.has('stopwords_list') ? counted('STOPWORDS', textsIn(info.get('stopwords_list'))) : [],
    'SCHEMA',
    listIn(info.get('attributes')).flatMap(attributeWords),
  );
  const words = [...mapIn(await ask('FT.SYNDUMP', name))].map(([word, ids]) => [word, textsIn(ids)] as const);
  return { name, definition, synonyms: synonymGroups(words), aliases: textsIn(await ask('FT.ALIASLIST', name)) };
}

function attributeWords(reply: RemoteReply): string[] {
  const items = listIn(reply);
  const fields = new Map<string, RemoteReply>();
  const flags: string[] = [];
  for (let at = 0; at < items.length; at++) {
    const label = textIn(items[at]);
    if (FLAG.test(label)) flags.push(label);
    else fields.set(label, items[++at] ?? null);
  }
  const text = (label: string): string => textIn(fields.get(label));
  const parameters =
    text('type') === 'VECTOR'
      ? counted(text('algorithm'), optionsIn(fields, VECTOR_OPTIONS))
      : ['WEIGHT', 'SEPARATOR'].flatMap((option) => (/^\0?$/.test(text(option)) ? [] : [option, text(option)]));
  return [text('identifier'), 'AS', text('attribute'), text('type'), ...parameters, ...flags];
}

function optionsIn(fields: ReadonlyMap<string, RemoteReply>, options: ReadonlyMap<string, string>): string[] {
  return [...options].flatMap(([label, option]) => (fields.has(label) ? [option, textIn(fields.get(label))] : []));
}

function listIn(reply: RemoteReply | undefined): readonly RemoteReply[] {
  return Array.isArray(reply) ? (reply as readonly RemoteReply[]) : [];
}

function mapIn(reply: RemoteReply | undefined): Map<string, RemoteReply> {
  const items = listIn(reply);
  return new Map(items.flatMap((label, i) => (i % 2 === 0 ? [[textIn(label), items[i + 1] ?? null] as const] : [])));
}

function textIn(reply: RemoteReply | undefined): string {
  if (reply instanceof Buffer) return reply.toString('latin1');
  return typeof reply === 'number' ? String(reply) : '';
}

function textsIn(reply: RemoteReply | undefined): string[] {
  return listIn(reply).map(textIn);
}
