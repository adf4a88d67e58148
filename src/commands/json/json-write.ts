/** JSON.SET, MSET, MERGE, DEL, FORGET and CLEAR. */

import { Draft, innermostFirst, outermost } from '../../json/draft.ts';
import { isDefinite, type JsonPath } from '../../json/path.ts';
import { FLOAT_FORMATS, type FloatFormat, roundArrays } from '../../json/float-arrays.ts';
import { parseJson } from '../../json/parse.ts';
import { locate } from '../../json/select.ts';
import { encodeDocument } from '../../json/serialize.ts';
import { isArray, isNumber, isObject, type Json, mergePatch } from '../../json/value.ts';
import type { Args } from '../args.ts';
import { CommandError, wrongArity } from '../errors.ts';
import { syntaxError } from '../options.ts';
import { OK, type Reply } from '../reply.ts';
import { NOT_AT_ROOT, NOT_STATIC, OUT_OF_BOUNDS } from './json-errors.ts';
import {
  draftOf,
  existingKey,
  jsonKeyAt,
  jsonWriter,
  pathAt,
  removeDocument,
  storeDocument,
  valueAt,
} from './json-row.ts';
import type { Documents, JsonCommand, StoredKey } from './json-job.ts';

export const jsonWriteCommands: readonly JsonCommand[] = [
  jsonWriter({
    name: 'json.set',
    arity: -4,
    syntax: 'key path value [NX|XX] [FPHA (FP16|BF16|FP32|FP64)]',
    summary: 'Sets the values at a path, or creates a document.',
    run: set,
    overwrites: (args) => args.length(2) === 1 && '$.'.includes(args.text(2)),
  }),
  jsonWriter({
    name: 'json.mset',
    arity: -4,
    syntax: '{key path value}...',
    keys: { first: 1, last: -1, step: 3 },
    access: 'transaction',
    summary: 'Sets values in one or more documents atomically.',
    since: '2.6.0',
    run: setMany,
  }),
  jsonWriter({
    name: 'json.merge',
    arity: 4,
    syntax: 'key path value',
    summary: 'Applies a merge patch (RFC 7396) to the values at a path.',
    since: '2.6.0',
    run: merge,
  }),
  ...['json.del', 'json.forget'].map((name) =>
    jsonWriter({
      name,
      arity: -2,
      maxArity: 3,
      syntax: 'key [path]',
      event: 'json.del',
      onlyRemoves: true,
      summary: 'Deletes the values at a path. Deleting the root deletes the key.',
      run: remove,
    }),
  ),
  jsonWriter({
    name: 'json.clear',
    arity: -2,
    maxArity: 3,
    syntax: 'key [path]',
    onlyRemoves: true,
    summary: 'Empties the arrays and objects at a path, and sets its numbers to 0.',
    since: '2.0.0',
    run: clear,
  }),
];

type Condition = 'NX' | 'XX' | undefined;

function set(documents: Documents, args: Args): Reply {
  const { condition, format } = setOptions(args);
  const path = pathAt(args, 2);
  const value = valueAt(args, 3);
  if (format !== undefined) roundArrays(value, format);
  const key = jsonKeyAt(documents, 1);
  if (!key.live && condition === 'XX') return null;
  if (path.steps.length === 0) {
    if (key.live && condition === 'NX') return null;
    storeDocument(documents, key, value);
    return OK;
  }
  const draft = draftBelowRoot(key);
  if (!setIn(draft, path, value, condition)) return null;
  storeDocument(documents, key, draft.root);
  return OK;
}

function setOptions(args: Args): { condition: Condition; format: FloatFormat | undefined } {
  let condition: Condition;
  let format: FloatFormat | undefined;
  for (let i = 4; i < args.count; i++) {
    const word = args.upper(i);
    if ((word === 'NX' || word === 'XX') && condition === undefined) condition = word;
    else if (word === 'FPHA' && i + 1 < args.count) {
      format = FLOAT_FORMATS.get(args.upper(++i));
      if (format === undefined) throw new CommandError('ERR invalid FPHA type');
    } else throw syntaxError();
  }
  return { condition, format };
}

/** The document of a key that is to be changed at a path other than the root. */
function draftBelowRoot(key: StoredKey): Draft {
  if (!key.live) throw new CommandError(NOT_AT_ROOT);
  return draftOf(key);
}

/** Replaces the matches of the path, or else adds a member. Returns whether it did. */
function setIn(draft: Draft, path: JsonPath, value: Json, condition?: Condition): boolean {
  const matches = outermost(locate(draft.root, path));
  if (matches.length === 0) return condition !== 'XX' && addMember(draft, path, value);
  if (condition === 'NX') return false;
  for (const match of matches) draft.replace(match, draft.copyOf(value));
  return true;
}

/** Adds the member that a path without matches names. Returns false if its parent is missing or is not an object. */
function addMember(draft: Draft, path: JsonPath, value: Json): boolean {
  if (!isDefinite(path)) throw new CommandError(NOT_STATIC);
  const last = path.steps.at(-1)?.selectors[0];
  if (last?.kind !== 'name') throw new CommandError(OUT_OF_BOUNDS);
  const parent = parentIn(draft, path);
  if (!isObject(parent)) return false;
  parent.set(last.name, draft.copyOf(value));
  return true;
}

function parentIn(draft: Draft, { steps }: JsonPath): Json | undefined {
  return locate(draft.root, { steps: steps.slice(0, -1) })[0]?.value;
}

/**
 * Each triple sees the ones before it. Nothing is staged until all of them have succeeded. Only one document at a time
 * is held as a tree, which is many times larger than its text.
 */
function setMany(documents: Documents, args: Args): Reply {
  if (args.count % 3 !== 1) throw new CommandError(wrongArity('json.mset'));
  const texts = new Map<string, readonly [argument: number, text: Uint8Array]>();
  let isComplete = true;
  for (let i = 1; i < args.count;) {
    const key = jsonKeyAt(documents, i);
    const name = args.text(i);
    const earlier = texts.get(name);
    let draft = earlier && new Draft(parseJson(earlier[1]));
    let hasChanged = false;
    for (; i < args.count && args.text(i) === name; i += 3) {
      const path = pathAt(args, i + 1);
      const value = valueAt(args, i + 2);
      draft ??= path.steps.length === 0 ? new Draft(null) : draftBelowRoot(key);
      const lacksParent = isDefinite(path) && parentIn(draft, path) === undefined;
      if (!lacksParent && setIn(draft, path, value)) hasChanged = true;
      else isComplete = false;
    }
    if (draft !== undefined && hasChanged) texts.set(name, [key.argument, encodeDocument(draft.root)]);
  }
  for (const change of texts.values()) documents.changes.push(change);
  return isComplete ? OK : null;
}

function merge(documents: Documents, args: Args): Reply {
  const path = pathAt(args, 2);
  const patch = valueAt(args, 3);
  const key = jsonKeyAt(documents, 1);
  if (!key.live && path.steps.length === 0) {
    storeDocument(documents, key, patch);
    return OK;
  }
  const draft = draftBelowRoot(key);
  const matches = innermostFirst(locate(draft.root, path));
  if (matches.length === 0 && !addMember(draft, path, patch)) return null;
  for (const match of matches) draft.replace(match, mergePatch(draft.valueAt(match), draft.copyOf(patch)));
  storeDocument(documents, key, draft.root);
  return OK;
}

function remove(documents: Documents, args: Args): Reply {
  const path = pathAt(args, 2);
  const key = jsonKeyAt(documents, 1);
  if (!key.live || path.steps.length === 0) return removeDocument(documents, key);
  const draft = draftOf(key);
  const matches = outermost(locate(draft.root, path));
  if (matches.length === 0) return 0;
  draft.remove(matches);
  // As in Redis 8, a document that loses its last member is deleted, like any other empty collection.
  if (isEmpty(draft.root)) removeDocument(documents, key);
  else storeDocument(documents, key, draft.root);
  return matches.length;
}

function clear(documents: Documents, args: Args): Reply {
  const path = pathAt(args, 2);
  const key = existingKey(documents);
  const draft = draftOf(key);
  let count = 0;
  for (const match of outermost(locate(draft.root, path))) {
    const cleared = clearedValue(match.value);
    if (cleared === undefined) continue;
    draft.replace(match, cleared);
    count++;
  }
  if (count > 0) storeDocument(documents, key, draft.root);
  return count;
}

/** Returns undefined if there is nothing to clear. */
function clearedValue(value: Json): Json | undefined {
  if (isEmpty(value)) return undefined;
  if (isArray(value)) return [];
  if (isObject(value)) return new Map();
  return isNumber(value) && Number(value) !== 0 ? 0n : undefined;
}

function isEmpty(value: Json): boolean {
  return (isArray(value) && value.length === 0) || (isObject(value) && value.size === 0);
}
