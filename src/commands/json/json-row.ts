/**
 * What the JSON.* commands share. A document is stored like a string, as compact JSON text in UTF-8, in a row of type
 * JSON. A command parses all of it, and a change writes all of it.
 */

import { compilePath, type JsonPath } from '../../json/path.ts';
import { parseJson } from '../../json/parse.ts';
import { encodeDocument } from '../../json/serialize.ts';
import { Draft } from '../../json/draft.ts';
import { type Json, MAX_SIGNED } from '../../json/value.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import type { Command, KeyRange } from '../command.ts';
import { CommandError, WRONG_TYPE, wrongArity } from '../errors.ts';
import { requireFeature } from '../features.ts';
import { FIRST_KEY } from '../key-row.ts';
import { DoubleReply, type Reply } from '../reply.ts';
import { NO_DOCUMENT } from './json-errors.ts';
import {
  type Documents,
  type JsonCommand,
  type JsonHandler,
  type JsonRunnable,
  runJson,
  storedFormOf,
  type StoredKey,
} from './json-job.ts';
import { latin1 } from '../../util/bytes.ts';

/** The path of a command that names none. It is a legacy path in RESP3 too. */
export const ROOT = compilePath('.');

/** The key in argument i. A live key of another type is an error. Throws `Miss`, `CommandError`. */
export function jsonKeyAt(documents: Documents, i: number): StoredKey {
  const key = documents.keyAt(i);
  if (key.live && !key.isJson) throw new CommandError(WRONG_TYPE);
  return key;
}

/** The key in argument 1, which must exist. Throws `Miss`, `CommandError`. */
export function existingKey(documents: Documents): StoredKey {
  const key = jsonKeyAt(documents, 1);
  if (!key.live) throw new CommandError(NO_DOCUMENT);
  return key;
}

/** Requires: key.isJson. Throws `Miss`. */
export function documentOf(key: StoredKey): Json {
  return parseJson(key.text());
}

/** Like `documentOf`, for a command that changes the document. */
export function draftOf(key: StoredKey): Draft {
  return new Draft(documentOf(key));
}

/** Throws `JsonError` if the document exceeds a limit. */
export function storeDocument(documents: Documents, key: StoredKey, document: Json): void {
  documents.changes.push([key.argument, encodeDocument(document)]);
}

/** Deletes a key, and returns the number of keys that were deleted. */
export function removeDocument(documents: Documents, key: StoredKey): number {
  if (key.live) documents.changes.push([key.argument, undefined]);
  return Number(key.live);
}

/** Replaces a row of any type by the document in another server's text. Throws `Miss` and `CommandError`. */
export function restoreDocument(view: View, row: Row, text: Uint8Array): void {
  requireFeature(view, 'json');
  try {
    view.setJson(row, storedFormOf(latin1(row.head, 0, row.headLength), text), 0);
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    throw new CommandError(`ERR Bad data format: ${error.message.replace(/^ERR /, '')}`);
  }
}

/** The path in argument i, or the root if there is no such argument. Throws `JsonError`. */
export function pathAt(args: Args, i: number): JsonPath {
  return i < args.count ? compilePath(args.utf8(i)) : ROOT;
}

/** The JSON value in argument i. Throws `JsonError`. */
export function valueAt(args: Args, i: number): Json {
  return parseJson(args.at(i));
}

/** A RESP integer has a sign, so an integer beyond that range is sent as a double. */
export function numberReply(value: bigint | number): Reply {
  return typeof value === 'bigint' && value <= MAX_SIGNED ? value : new DoubleReply(Number(value));
}

interface JsonReader extends Pick<Command, 'name' | 'arity' | 'keyFlags'>, Pick<JsonRunnable, 'overwrites'> {
  readonly keys?: KeyRange;
  readonly syntax: string;
  /** The greatest number of arguments, including the name, if `arity` does not say it. */
  readonly maxArity?: number;
  readonly summary: string;
  /** The version of RedisJSON that brought the command. The default is 1.0.0. */
  readonly since?: string;
  readonly run: JsonHandler;
}

/** Completes the table entry of a command that only reads. */
export function jsonReader(
  { summary, since = '1.0.0', maxArity = Infinity, keys = FIRST_KEY, run, overwrites, ...row }: JsonReader,
  writes = false,
): JsonCommand {
  const runnable: JsonRunnable = { name: row.name, keys, writes, handler: run, overwrites };
  return {
    flags: ['readonly', 'module'],
    access: 'read',
    keys,
    categories: ['json'],
    doc: { summary, since, group: 'json', complexity: 'O(N) for a document of N bytes' },
    ...row,
    runnable,
    run: (view, args, context) => {
      if (args.count > maxArity) throw new CommandError(wrongArity(row.name));
      return runJson(runnable, view, args, context);
    },
  };
}

interface JsonWriter extends JsonReader, Partial<Pick<Command, 'access'>> {
  /** Its keyspace event. The default is its name. */
  readonly event?: string;
  /** Whether it never makes a document larger, so that it may run when the disk is nearly full. */
  readonly onlyRemoves?: true;
}

/** Completes the table entry of a command that writes. One that replies with a stored value must give its `keyFlags`. */
export function jsonWriter({ event, onlyRemoves, access = 'update', ...row }: JsonWriter): JsonCommand {
  return {
    keyFlags: 'RW update',
    ...jsonReader(row, true),
    flags: onlyRemoves ? ['write', 'module'] : ['write', 'denyoom', 'module'],
    access,
    events: (touched, _args, put) => {
      for (const one of touched) put('d', event ?? row.name, one);
    },
  };
}
