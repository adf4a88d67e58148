/** JSON.GET, MGET, TYPE, RESP, OBJKEYS, OBJLEN and DEBUG. */

import { concatBytes, utf8 } from '../../util/bytes.ts';
import { MAX_OUTPUT_LENGTH, MAX_VALUES, OUTPUT_TOO_LONG } from '../../json/limits.ts';
import type { JsonPath } from '../../json/path.ts';
import { select, selectEach } from '../../json/select.ts';
import { COMPACT, encodeDocument, type Layout, serializeJson } from '../../json/serialize.ts';
import { countValues, isArray, isNumber, isObject, type Json, JsonError, typeOf } from '../../json/value.ts';
import type { Args } from '../args.ts';
import { CommandError, wrongArity } from '../errors.ts';
import { type Reply, SimpleString } from '../reply.ts';
import { missingPath, unsuitablePath, wrongValueType } from './json-errors.ts';
import { MATCH_COST, readMatches } from './json-matches.ts';
import { documentOf, jsonReader, jsonKeyAt, numberReply, pathAt, ROOT } from './json-row.ts';
import type { Documents, JsonCommand, StoredKey } from './json-job.ts';
import { budget } from '../../util/budget.ts';

const DEBUG_HELP = ['MEMORY <key> [path] - reports memory usage', 'HELP                - this message'];

export const jsonReadCommands: readonly JsonCommand[] = [
  jsonReader({
    name: 'json.get',
    arity: -2,
    syntax: 'key [INDENT indent] [NEWLINE newline] [SPACE space] [path...]',
    summary: 'Returns the values at one or more paths as JSON text.',
    run: get,
  }),
  jsonReader({
    name: 'json.mget',
    arity: -3,
    syntax: 'key... path',
    keys: { first: 1, last: -2, step: 1 },
    summary: 'Returns the values at one path in several documents.',
    run: getMany,
  }),
  jsonReader({
    name: 'json.type',
    arity: -2,
    maxArity: 3,
    syntax: 'key [path]',
    summary: 'Returns the types of the values at a path.',
    run: type,
  }),
  jsonReader({
    name: 'json.resp',
    arity: -2,
    maxArity: 3,
    syntax: 'key [path]',
    summary: 'Returns the values at a path as nested RESP arrays.',
    run: resp,
  }),
  jsonReader({
    name: 'json.objkeys',
    arity: -2,
    maxArity: 3,
    syntax: 'key [path]',
    summary: 'Returns the keys of the objects at a path.',
    run: objectKeys,
  }),
  jsonReader({
    name: 'json.objlen',
    arity: -2,
    maxArity: 3,
    syntax: 'key [path]',
    summary: 'Returns the number of keys of the objects at a path.',
    run: objectLength,
  }),
  jsonReader({
    name: 'json.debug',
    arity: -2,
    maxArity: 4,
    syntax: '(MEMORY key [path]|HELP)',
    keys: { first: 2, last: 2, step: 1 },
    summary: 'Returns the size in bytes of the values at a path.',
    run: debug,
  }),
];

const LAYOUT_OPTIONS: ReadonlyMap<string, keyof Layout> = new Map([
  ['INDENT', 'indent'],
  ['NEWLINE', 'newline'],
  ['SPACE', 'space'],
]);

function get(documents: Documents, args: Args): Reply {
  let layout = COMPACT;
  const paths: JsonPath[] = [];
  for (let i = 2; i < args.count; i++) {
    const word = args.upper(i);
    const option = LAYOUT_OPTIONS.get(word);
    if (option !== undefined) {
      if (++i === args.count) throw new CommandError(wrongArity('json.get'));
      layout = { ...layout, [option]: args.utf8(i) };
    } else if (word === 'FORMAT' && i + 1 < args.count) {
      throw new CommandError('ERR the option FORMAT of JSON.GET is not supported');
    } else if (word !== 'NOESCAPE') paths.push(pathAt(args, i));
  }
  const key = jsonKeyAt(documents, 1);
  if (!key.live) return null;
  if (paths.length > 1) return serializeJson(valuesByPath(documentOf(key), paths), layout);
  const [path = ROOT] = paths;
  const text = textAt(key, path, layout);
  if (text === undefined) throw missingPath(path);
  return text;
}

/** One JSONPath among the paths makes all of them answer with arrays. */
function valuesByPath(document: Json, paths: readonly JsonPath[]): Json {
  const isLegacy = paths.every((path) => path.isLegacy);
  const byPath = new Map<string, Json>();
  const selected = selectEach(document, paths);
  for (const [i, path] of paths.entries()) {
    const value = isLegacy ? selected[i]?.[0] : selected[i];
    if (value === undefined) throw missingPath(path);
    byPath.set(path.text, value);
  }
  return byPath;
}

const OPEN_ARRAY = utf8('[');
const CLOSE_ARRAY = utf8(']');

/** Returns undefined if a legacy path has no match. A whole document is returned as it is stored, without parsing it. */
function textAt(key: StoredKey, path: JsonPath, layout: Layout): Uint8Array | string | undefined {
  if (path.steps.length === 0 && layout === COMPACT) {
    const stored = key.text();
    if (!path.isLegacy) budget.spend(stored.length >> 1);
    return path.isLegacy ? stored : concatBytes(OPEN_ARRAY, stored, CLOSE_ARRAY);
  }
  const values = select(documentOf(key), path);
  const value = path.isLegacy ? values[0] : values;
  return value === undefined ? undefined : serializeJson(value, layout);
}

function getMany(documents: Documents, args: Args): Reply {
  const path = pathAt(args, args.count - 1);
  const keys = Array.from({ length: args.count - 2 }, (_, i) => documents.keyAt(i + 1));
  let length = 0;
  return keys.map((key) => {
    const text = key.isJson ? textAt(key, path, COMPACT) : undefined;
    length += text?.length ?? 0;
    if (length > MAX_OUTPUT_LENGTH) throw new JsonError(OUTPUT_TOO_LONG);
    return text ?? null;
  });
}

function type(documents: Documents, args: Args, protocol: 2 | 3): Reply {
  const path = pathAt(args, 2);
  const key = jsonKeyAt(documents, 1);
  let reply: Reply = null;
  if (key.live) {
    const types = select(documentOf(key), path).map(typeOf);
    budget.spend(types.length * MATCH_COST);
    reply = path.isLegacy ? (types[0] ?? null) : types;
  }
  return protocol === 3 ? [reply] : reply;
}

function resp(documents: Documents, args: Args): Reply {
  const path = pathAt(args, 2);
  const key = jsonKeyAt(documents, 1);
  return key.live ? describeMatches(documentOf(key), path, respOf) : null;
}

const ARRAY_MARK = new SimpleString('[');
const OBJECT_MARK = new SimpleString('{');

function respOf(value: Json): Reply {
  budget.spend(MATCH_COST + (typeof value === 'string' ? 2 * value.length : 0));
  if (isArray(value)) return [ARRAY_MARK, ...value.map(respOf)];
  if (isObject(value)) return [OBJECT_MARK, ...[...value].flatMap(([key, member]) => [respOf(key), respOf(member)])];
  if (typeof value === 'boolean') return new SimpleString(String(value));
  return isNumber(value) ? numberReply(value) : value;
}

/** For commands that walk through each match, whatever its type. */
function describeMatches(document: Json, path: JsonPath, describe: (value: Json) => Reply): Reply {
  const values = select(document, path);
  if (path.isLegacy) {
    if (values[0] === undefined) throw missingPath(path);
    return describe(values[0]);
  }
  let size = 0;
  return values.map((value) => {
    checkReplySize((size += countValues(value)));
    return describe(value);
  });
}

/** Matches may contain or repeat each other, so that together they are much larger than the document. */
function checkReplySize(values: number): void {
  if (values > MAX_VALUES) throw new JsonError(`this reply may have at most ${MAX_VALUES} JSON values`);
}

function objectKeys(documents: Documents, args: Args): Reply {
  const path = pathAt(args, 2);
  let size = 0;
  return readMatches(documents, args, path, {
    read: (value) => {
      if (!isObject(value)) return undefined;
      checkReplySize((size += value.size));
      return Array.from(value.keys(), respOf);
    },
    wrongType: () => unsuitablePath(path, 'not an object'),
    mayBeMissing: true,
  });
}

function objectLength(documents: Documents, args: Args): Reply {
  return readMatches(documents, args, pathAt(args, 2), {
    read: (value) => (isObject(value) ? value.size : undefined),
    wrongType: (found) => wrongValueType('object', found),
    mayBeMissing: true,
  });
}

/** The size of a value is that of its stored text. */
function debug(documents: Documents, args: Args): Reply {
  const subcommand = args.upper(1);
  if (subcommand === 'HELP') return DEBUG_HELP;
  if (subcommand !== 'MEMORY') throw new CommandError('ERR unknown subcommand - try `JSON.DEBUG HELP`');
  if (args.count < 3) throw new CommandError(wrongArity('json.debug'));
  const path = pathAt(args, 3);
  const key = jsonKeyAt(documents, 2);
  if (!key.live) return path.isLegacy ? 0 : [];
  return describeMatches(documentOf(key), path, (value) => encodeDocument(value).length);
}
