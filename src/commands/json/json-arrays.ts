/** JSON.ARRAPPEND, ARRINSERT, ARRPOP, ARRTRIM, ARRINDEX and ARRLEN. A negative index counts from the end. */

import { cost, MAX_VALUES, TOO_MANY_VALUES } from '../../json/limits.ts';
import { serializeJson } from '../../json/serialize.ts';
import { countValues, equalJson, isArray, type Json, type JsonArray, JsonError } from '../../json/value.ts';
import type { Args } from '../args.ts';
import { CommandError } from '../errors.ts';
import { clampedIntegerOf } from '../number.ts';
import type { Reply } from '../reply.ts';
import { missingPath, OUT_OF_BOUNDS, unsuitablePath, wrongValueType } from './json-errors.ts';
import { changeMatches, readMatches, resultsReply } from './json-matches.ts';
import { jsonReader, jsonKeyAt, jsonWriter, pathAt, valueAt } from './json-row.ts';
import type { Documents, JsonCommand } from './json-job.ts';
import { budget } from '../../util/budget.ts';

const NOT_AN_ARRAY = 'not an array';

export const jsonArrayCommands: readonly JsonCommand[] = [
  jsonWriter({
    name: 'json.arrappend',
    arity: -4,
    syntax: 'key path value...',
    summary: 'Appends values to the arrays at a path.',
    run: (documents, args) => insert(documents, args, undefined, 3),
  }),
  jsonWriter({
    name: 'json.arrinsert',
    arity: -5,
    syntax: 'key path index:i value...',
    summary: 'Inserts values before an index of the arrays at a path.',
    run: (documents, args) => insert(documents, args, clampedIntegerOf(args, 3), 4),
  }),
  jsonWriter({
    name: 'json.arrpop',
    keyFlags: 'RW access delete',
    arity: -2,
    maxArity: 4,
    syntax: 'key [path [index:i]]',
    onlyRemoves: true,
    summary: 'Removes and returns one element of the arrays at a path, by default the last.',
    run: pop,
  }),
  jsonWriter({
    name: 'json.arrtrim',
    arity: 5,
    syntax: 'key path start:i stop:i',
    onlyRemoves: true,
    summary: 'Trims the arrays at a path to an inclusive range.',
    run: trim,
  }),
  jsonReader({
    name: 'json.arrindex',
    arity: -4,
    maxArity: 6,
    syntax: 'key path value [start:i [stop:i]]',
    summary: 'Returns the first index of a value in the arrays at a path.',
    run: indexOf,
  }),
  jsonReader({
    name: 'json.arrlen',
    arity: -2,
    maxArity: 3,
    syntax: 'key [path]',
    summary: 'Returns the length of the arrays at a path.',
    run: length,
  }),
];

/** Inserts the arguments from `first` on. Without an index it appends them. */
function insert(documents: Documents, args: Args, index: number | undefined, first: number): Reply {
  const path = pathAt(args, 2);
  const values = valuesFrom(args, first);
  const results = changeMatches(documents, args, path, ({ value: array }, draft) => {
    if (!isArray(array)) return undefined;
    const at = index === undefined ? array.length : fromStart(index, array);
    if (at < 0 || at > array.length) throw new CommandError(OUT_OF_BOUNDS);
    budget.spend((array.length - at) * cost.COMPARED);
    const rest = array.splice(at);
    for (const value of values) array.push(draft.copyOf(value));
    for (const value of rest) array.push(value);
    return array.length;
  });
  return resultsReply(path, results, NOT_AN_ARRAY);
}

/** The arguments share the limit of one document, since together they could exhaust the memory. */
function valuesFrom(args: Args, first: number): Json[] {
  let count = 0;
  return Array.from({ length: args.count - first }, (_, i) => {
    const value = valueAt(args, first + i);
    count += countValues(value);
    if (count > MAX_VALUES) throw new JsonError(TOO_MANY_VALUES);
    return value;
  });
}

function pop(documents: Documents, args: Args): Reply {
  const path = pathAt(args, 2);
  const index = args.count > 3 ? clampedIntegerOf(args, 3) : -1;
  const results = changeMatches(documents, args, path, ({ value: array }) => {
    if (!isArray(array)) return undefined;
    budget.spend(array.length - nearest(index, array));
    return array.length === 0 ? null : serializeJson(array.splice(nearest(index, array), 1)[0] as Json);
  });
  return resultsReply(path, results, NOT_AN_ARRAY);
}

function trim(documents: Documents, args: Args): Reply {
  const path = pathAt(args, 2);
  const start = clampedIntegerOf(args, 3);
  const stop = clampedIntegerOf(args, 4);
  const results = changeMatches(documents, args, path, ({ value: array }) => {
    if (!isArray(array)) return undefined;
    budget.spend(array.length);
    const first = Math.max(fromStart(start, array), 0);
    array.splice(nearest(stop, array) + 1);
    array.splice(0, first);
    return array.length;
  });
  return resultsReply(path, results, NOT_AN_ARRAY);
}

/** `stop` is exclusive, and 0 stands for the end. */
function indexOf(documents: Documents, args: Args): Reply {
  const path = pathAt(args, 2);
  const wanted = valueAt(args, 3);
  const start = args.count > 4 ? clampedIntegerOf(args, 4) : 0;
  const stop = args.count > 5 ? clampedIntegerOf(args, 5) : 0;
  if (!jsonKeyAt(documents, 1).live) throw missingPath(path);
  return readMatches(documents, args, path, {
    read: (array) => {
      if (!isArray(array)) return undefined;
      const end = stop === 0 ? array.length : Math.min(fromStart(stop, array), array.length);
      for (let i = nearest(start, array); i < end; i++) if (equalJson(wanted, array[i])) return i;
      return -1;
    },
    wrongType: (found) => wrongValueType('array', found),
  });
}

function length(documents: Documents, args: Args): Reply {
  const path = pathAt(args, 2);
  return readMatches(documents, args, path, {
    read: (array) => (isArray(array) ? array.length : undefined),
    wrongType: () => unsuitablePath(path, NOT_AN_ARRAY),
  });
}

function fromStart(index: number, array: JsonArray): number {
  return index < 0 ? array.length + index : index;
}

/** Rounds an index that is out of range to the first or last element. */
function nearest(index: number, array: JsonArray): number {
  return Math.max(Math.min(fromStart(index, array), array.length - 1), 0);
}
