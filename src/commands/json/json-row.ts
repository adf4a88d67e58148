/**
 * What the JSON.* commands share. A document is stored like a string, as compact JSON text in UTF-8, in a row of type
 * JSON. A command parses all of it, and a change writes all of it.
 */

import { compilePath, type JsonPath } from '../../json/path.ts';
import { parseJson } from '../../json/parse.ts';
import { encodeDocument } from '../../json/serialize.ts';
import { Draft } from '../../json/draft.ts';
import { type Json, JsonError, MAX_SIGNED } from '../../json/value.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { KEEP_DEADLINE, type Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import type { Command, Context } from '../command.ts';
import { CommandError, WRONG_TYPE, wrongArity } from '../errors.ts';
import { requireFeature } from '../features.ts';
import { FIRST_KEY, rowAt } from '../key-row.ts';
import { DoubleReply, type Reply } from '../reply.ts';
import { NO_DOCUMENT, withJsonErrors } from './json-errors.ts';

/** The path of a command that names none. It is a legacy path in RESP3 too. */
export const ROOT = compilePath('.');

/** The row of the key in argument i. A live row of another type is an error. Throws `Miss`, `CommandError`. */
export function jsonRowAt(view: View, args: Args, i: number): Row {
  const row = rowAt(view, args, i);
  if (row.live && row.type !== rowType.JSON) throw new CommandError(WRONG_TYPE);
  return row;
}

/** The row of the key in argument 1, which must exist. Throws `Miss`, `CommandError`. */
export function existingRow(view: View, args: Args): Row {
  const row = jsonRowAt(view, args, 1);
  if (!row.live) throw new CommandError(NO_DOCUMENT);
  return row;
}

/** Requires: row.live, type JSON. Throws `Miss`. */
export function documentOf(view: View, row: Row): Json {
  return parseJson(view.string(row));
}

/** Like `documentOf`, for a command that changes the document. */
export function draftOf(view: View, row: Row): Draft {
  return new Draft(documentOf(view, row));
}

/** Stages a document. A live row keeps its deadline. Throws `Miss`, `CommandError` and `JsonError`. */
export function storeDocument(view: View, row: Row, document: Json): void {
  storeText(view, row, encodeDocument(document));
}

/** Like `storeDocument`, for the result of `encodeDocument`. */
export function storeText(view: View, row: Row, text: Uint8Array): void {
  requireFeature(view, 'json');
  view.setJson(row, text, KEEP_DEADLINE);
}

/** Replaces a row of any type by the document in another server's text. Throws `Miss` and `CommandError`. */
export function restoreDocument(view: View, row: Row, text: Uint8Array): void {
  requireFeature(view, 'json');
  try {
    view.setJson(row, encodeDocument(parseJson(text)), 0);
  } catch (error) {
    throw error instanceof JsonError ? new CommandError(`ERR Bad data format: ${error.message}`) : error;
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

interface JsonCommand extends Pick<Command, 'name' | 'arity' | 'keys' | 'keyFlags'> {
  readonly syntax: string;
  /** The greatest number of arguments, including the name, if `arity` does not say it. */
  readonly maxArity?: number;
  readonly summary: string;
  /** The version of RedisJSON that brought the command. The default is 1.0.0. */
  readonly since?: string;
  /** May throw `JsonError`. */
  readonly run: (view: View, args: Args, context: Context) => Reply;
}

/** Completes the table entry of a command that only reads. */
export function jsonReader({ summary, since = '1.0.0', maxArity = Infinity, run, ...row }: JsonCommand): Command {
  return {
    flags: ['readonly', 'module'],
    access: 'read',
    keys: FIRST_KEY,
    categories: ['json'],
    doc: { summary, since, group: 'json', complexity: 'O(N) for a document of N bytes' },
    ...row,
    run: (view, args, context) => {
      if (args.count > maxArity) throw new CommandError(wrongArity(row.name));
      return withJsonErrors(() => run(view, args, context));
    },
  };
}

interface JsonWriter extends JsonCommand, Partial<Pick<Command, 'access'>> {
  /** Its keyspace event. The default is its name. */
  readonly event?: string;
  /** Whether it never makes a document larger, so that it may run when the disk is nearly full. */
  readonly onlyRemoves?: true;
}

/** Completes the table entry of a command that writes. */
export function jsonWriter({ event, onlyRemoves, access = 'update', ...row }: JsonWriter): Command {
  return {
    ...jsonReader(row),
    flags: onlyRemoves ? ['write', 'module'] : ['write', 'denyoom', 'module'],
    access,
    events: (touched, _args, put) => {
      for (const one of touched) put('d', event ?? row.name, one);
    },
  };
}
