/**
 * SORT and SORT_RO: sorts the elements of a list, set or sorted set, by themselves or by the values that patterns
 * name.
 */

import { compareBytes, copyOf, EMPTY, latin1 } from '../../util/bytes.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { type RowType, rowType } from '../../keyspace/rows/head.ts';
import { budget } from '../../util/budget.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../args.ts';
import { membersOfSet, membersOfSortedSet, valuesOfList } from './collection-content.ts';
import { BulksReply } from '../collections/bulks-reply.ts';
import { eachSliced, SLICED_FROM } from '../collections/collection-row.ts';
import { eachStepSliced } from '../collections/collection-steps.ts';
import type { Command, Context, KeyFinder } from '../command.ts';
import { CommandError, WRONG_TYPE } from '../errors.ts';
import { FIRST_KEY, rowAt } from '../key-row.ts';
import { addListed, listToFill } from '../collections/list-row.ts';
import { inTicks, putSliced } from '../collections/long-store.ts';
import { memberCopy } from '../collections/member-key.ts';
import { clampedIntegerOf } from '../number.ts';
import { optionName, syntaxError } from '../options.ts';
import type { Reply } from '../reply.ts';
import type { Sliced } from '../sliced.ts';
import { sortSliced } from './sort-sliced.ts';
import { memberOfOrder, SortedSet } from '../sorted-sets/sorted-set-row.ts';
import { hasStar, lookUpPattern, type SortPattern, sortPattern } from './sort-pattern.ts';
import { overwrites } from '../events.ts';
import { LIMIT, ORDER } from '../syntax-words.ts';

const NOT_DOUBLES = "ERR One or more scores can't be converted into double";

/** The key, and that of STORE. */
const SORT_KEYS: KeyFinder = {
  range: FIRST_KEY,
  find(args) {
    const keys = [1];
    for (let i = 2; i < args.count; i++) {
      const name = optionName(args, i);
      if (name === 'LIMIT') i += 2;
      else if (name === 'BY' || name === 'GET') i++;
      else if (name === 'STORE' && i + 1 < args.count) keys[1] = ++i;
    }
    return keys;
  },
};

/** Elements encoded into a long reply in one slice: about a millisecond. */
const WRITTEN_BETWEEN_RESTS = 3000;

const SORTED_TYPES: ReadonlySet<RowType> = new Set([rowType.LIST, rowType.SET, rowType.SORTED_SET]);

const COMPLEXITY = 'O(N+M*log(M)) for M returned of N elements';

export const sortCommands: readonly Command[] = [
  {
    name: 'sort',
    syntax: `key [BY by-pattern:p1] ${LIMIT} [GET get-pattern:p1].. ${ORDER} [ALPHA] [STORE destination:k2]`,
    keyFlags: ['RO access', 'OW update'],
    events: overwrites('l', 'sortstore'),
    arity: -2,
    flags: ['write', 'denyoom', 'movablekeys'],
    keys: SORT_KEYS,
    access: 'transaction',
    meetsOtherRows: 'perhaps',
    readOnlyForm: (args) => (SORT_KEYS.find(args).length === 1 ? 'sort_ro' : undefined),
    needsAllKeys: patternDenied,
    categories: ['set', 'sortedset', 'list', 'dangerous'],
    spansTicks: true,
    doc: {
      summary: 'Sorts the elements of a list, a set or a sorted set, and returns or stores them.',
      since: '1.0.0',
      group: 'generic',
      complexity: COMPLEXITY,
    },
    run: (view, args, context) => sort(view, args, true, context),
    isLong: (view, args) => isLong(view, args, true),
    runSliced: (view, args, context) => sortAlone(view, args, true, context),
  },
  {
    name: 'sort_ro',
    arity: -2,
    syntax: `key [BY by-pattern:p1] ${LIMIT} [GET get-pattern:p1].. ${ORDER} [ALPHA]`,
    flags: ['readonly', 'movablekeys'],
    keys: { range: FIRST_KEY, find: () => [1] },
    access: 'read',
    meetsOtherRows: hasPattern,
    needsAllKeys: patternDenied,
    categories: ['set', 'sortedset', 'list', 'dangerous'],
    doc: {
      summary: 'Sorts the elements of a list, a set or a sorted set, and returns them.',
      since: '7.0.0',
      group: 'generic',
      complexity: COMPLEXITY,
    },
    run: (view, args, context) => sort(view, args, false, context),
    isLong: (view, args) => isLong(view, args, false),
    runSliced: (view, args, context) => sortAlone(view, args, false, context),
  },
];

/** Patterns lead to keys that the command does not name. Invalid arguments are left to `sortOptions`. */
function patternDenied(args: Args): string | undefined {
  for (let i = 2; i + 1 < args.count; i++) {
    const name = optionName(args, i);
    if (name === 'GET' || (name === 'BY' && hasStar(args.at(i + 1)))) {
      return `ERR ${name} option of SORT denied due to insufficient ACL permissions.`;
    }
    if (name === 'BY' || name === 'STORE') i++;
    else if (name === 'LIMIT') i += 2;
  }
  return undefined;
}

function hasPattern(args: Args): boolean {
  return patternDenied(args) !== undefined;
}

interface SortOptions {
  descending: boolean;
  alpha: boolean;
  skip: number;
  /** Negative: all. */
  count: number;
  /** The BY pattern. Without one, the elements themselves are compared. A pattern without `*` leaves them unsorted. */
  by: Uint8Array | undefined;
  readonly get: SortPattern[];
  /** Index of the argument with the destination key; 0: none. */
  storeAt: number;
  /** Whether even a set that is not to be sorted has one order: when it is stored, and in scripts. */
  isRepeatable: boolean;
}

function sortOptions(args: Args, mayStore: boolean, isOfScript = false): SortOptions {
  const options: SortOptions = {
    descending: false,
    alpha: false,
    skip: 0,
    count: -1,
    by: undefined,
    get: [],
    storeAt: 0,
    isRepeatable: isOfScript,
  };
  for (let i = 2; i < args.count; i++) {
    const name = optionName(args, i);
    const left = args.count - i - 1;
    if (name === 'ASC') options.descending = false;
    else if (name === 'DESC') options.descending = true;
    else if (name === 'ALPHA') options.alpha = true;
    else if (name === 'LIMIT' && left >= 2) {
      options.skip = clampedIntegerOf(args, ++i);
      options.count = clampedIntegerOf(args, ++i);
    } else if (name === 'STORE' && mayStore && left >= 1) {
      options.storeAt = ++i;
      options.isRepeatable = true;
    } else if (name === 'BY' && left >= 1) options.by = args.at(++i);
    else if (name === 'GET' && left >= 1) options.get.push(sortPattern(args.at(++i)));
    else throw syntaxError();
  }
  return options;
}

function sort(view: View, args: Args, mayStore: boolean, context: Context): Reply {
  const options = sortOptions(args, mayStore, context.isOfScript);
  const row = rowAt(view, args, 1);
  if (options.storeAt !== 0) {
    const isLong = isLargeRow(view, row) && isAlone(options);
    // With a constant BY, only the requested elements are read.
    const visits = isLong && options.by === undefined ? view.elements(row).count : 0;
    const becoming = { type: rowType.LIST, expiresAtMs: 0, isLong, visits };
    const target = rowAt(view, args, options.storeAt);
    const stored = inTicks(view, target, becoming, (cells) => storeSliced(view, row, options, cells));
    if (stored !== undefined) return stored;
  }
  const sorted = inOrder(view, elementsOf(view, row), row, options);
  const shown = cut(sorted, options);
  const results = options.get.length === 0 ? shown : pointedTo(view, shown, options.get);
  if (options.storeAt === 0) return results.map((each) => each ?? null);
  const target = rowAt(view, args, options.storeAt);
  view.remove(target);
  if (results.length > 0) {
    const list = listToFill(view, target);
    for (const each of results) list.push('tail', each ?? EMPTY);
  }
  return results.length;
}

/**
 * Whether many elements are sorted by themselves and returned: then the reply is made in slices. Throws `Miss`,
 * `CommandError`.
 */
function isLong(view: View, args: Args, mayStore: boolean): boolean {
  if (!isLargeRow(view, rowAt(view, args, 1))) return false;
  const options = sortOptions(args, mayStore);
  return options.storeAt === 0 && isAlone(options);
}

function isLargeRow(view: View, row: Row): boolean {
  return row.live && SORTED_TYPES.has(row.type) && view.elements(row).count > SLICED_FROM;
}

/** Whether no other keys are read. */
function isAlone({ by, get }: SortOptions): boolean {
  return (by === undefined || !hasStar(by)) && get.length === 0;
}

/** Like `sort`, in slices, for elements that are sorted by themselves and returned. */
function* sortAlone(view: View, args: Args, mayStore: boolean, context: Context): Sliced<Reply> {
  const options = sortOptions(args, mayStore, context.isOfScript);
  const row = rowAt(view, args, 1);
  const reply = new BulksReply('array');
  if (!row.live) return reply;
  for (const [i, { element }] of (yield* inOrderSliced(view, row, options)).entries()) {
    reply.add(element);
    if (i % WRITTEN_BETWEEN_RESTS === WRITTEN_BETWEEN_RESTS - 1) yield undefined;
  }
  return reply;
}

function* storeSliced(view: View, row: Row, options: SortOptions, cells: CellsAhead): Sliced<Reply> {
  cells.begin();
  const elements = yield* inOrderSliced(view, row, options);
  yield* putSliced(elements, 1, ({ element }, index) => addListed(cells, index, element));
  return cells.count;
}

/** The requested elements of a live row, sorted by themselves or, with a constant BY, unsorted. */
function* inOrderSliced(view: View, row: Row, options: SortOptions): Sliced<readonly Weighed[]> {
  const { type } = row;
  const { by, descending, isRepeatable } = options;
  const mustSort = by === undefined || (type === rowType.SET && isRepeatable);
  const alpha = options.alpha || by !== undefined;
  const weighed: Weighed[] = [];
  const take = (element: Uint8Array): void => {
    weighed.push({ element, weight: element, score: alpha ? 0 : scoreOf(element) });
  };
  const elements = view.lastingElements(row);
  if (type === rowType.SORTED_SET) {
    yield* eachStepSliced(new SortedSet(elements).walk({}), (key) => take(copyOf(memberOfOrder(key))));
  } else yield* eachSliced(elements, {}, (key, value) => take(type === rowType.LIST ? copyOf(value) : memberCopy(key)));
  const compare = alpha ? compareWeights : compareScores;
  let sorted = weighed;
  if (mustSort) sorted = yield* sortSliced(weighed, descending ? (a, b) => compare(b, a) : compare);
  else if (descending && type !== rowType.SET) sorted.reverse();
  return cut(sorted, options);
}

function elementsOf(view: View, row: Row): Uint8Array[] {
  if (!row.live) return [];
  switch (row.type) {
    case rowType.LIST:
      return valuesOfList(view, row);
    case rowType.SET:
      return membersOfSet(view, row);
    case rowType.SORTED_SET:
      return membersOfSortedSet(view, row).map(({ member }) => member);
    default:
      throw new CommandError(WRONG_TYPE);
  }
}

/** An element with its sort key. Undefined if the pattern finds none for it. */
interface Weighed {
  readonly element: Uint8Array;
  readonly weight: Uint8Array | undefined;
  readonly score: number;
}

function inOrder(view: View, elements: Uint8Array[], row: Row, options: SortOptions): Uint8Array[] {
  const { by, descending, isRepeatable } = options;
  const isConstant = by !== undefined && !hasStar(by);
  // What is stored must be the same at every node, and sets have no order.
  const mustSort = isConstant && row.type === rowType.SET && isRepeatable;
  if (isConstant && !mustSort) {
    return descending && row.type !== rowType.SET ? elements.reverse() : elements;
  }
  const pattern = by === undefined || mustSort ? undefined : sortPattern(by);
  const alpha = options.alpha || mustSort;
  const weights = pattern === undefined ? elements : allOf(elements, (each) => lookUpPattern(view, pattern, each));
  const weighed = elements.map((element, i): Weighed => {
    const weight = weights[i];
    return { element, weight, score: alpha || weight === undefined ? 0 : scoreOf(weight) };
  });
  const compare = alpha ? compareWeights : compareScores;
  weighed.sort(descending ? (a, b) => compare(b, a) : compare);
  return weighed.map(({ element }) => element);
}

function compareScores(a: Weighed, b: Weighed): number {
  if (a.score !== b.score) return a.score < b.score ? -1 : 1;
  return compareBytes(a.element, b.element);
}

function compareWeights(a: Weighed, b: Weighed): number {
  if (a.weight === undefined || b.weight === undefined)
    return Number(a.weight !== undefined) - Number(b.weight !== undefined);
  return compareBytes(a.weight, b.weight);
}

/** The number in a text, parsed like C's strtod. Throws `CommandError`. */
function scoreOf(weight: Uint8Array): number {
  const text = latin1(weight).trimStart();
  if (text === '') return 0;
  const infinity = /^([+-]?)inf(inity)?$/i.exec(text);
  if (infinity !== null) return infinity[1] === '-' ? -Infinity : Infinity;
  const hexadecimal = /^([+-]?)(0x[0-9a-f]+)$/i.exec(text);
  if (hexadecimal !== null) return Number(hexadecimal[2]) * (hexadecimal[1] === '-' ? -1 : 1);
  const isNumber = /^[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)(e[+-]?[0-9]+)?$/i.test(text);
  const score = isNumber ? Number(text) : Number.NaN;
  const isTiny = score === 0 && /[1-9]/.test(text.split(/e/i, 1).join(''));
  if (!Number.isFinite(score) || isTiny) throw new CommandError(NOT_DOUBLES);
  return score;
}

function cut<T>(elements: readonly T[], { skip, count }: SortOptions): readonly T[] {
  const start = Math.max(skip, 0);
  return elements.slice(start, count < 0 ? undefined : start + count);
}

/** Heap for the value of one GET pattern for one element. */
const LOOK_UP_BYTES = 200;

function pointedTo(
  view: View,
  elements: readonly Uint8Array[],
  patterns: readonly SortPattern[],
): (Uint8Array | undefined)[] {
  budget.reserve(elements.length * patterns.length * LOOK_UP_BYTES);
  const pairs = elements.flatMap((element) => patterns.map((pattern) => ({ element, pattern })));
  return allOf(pairs, ({ element, pattern }) => lookUpPattern(view, pattern, element));
}

/** The results of all look-ups. Throws one `Miss` for everything missing, so that it is loaded in parallel. */
function allOf<T, R>(items: readonly T[], lookUp: (item: T) => R): R[] {
  const results: R[] = [];
  const misses: Miss[] = [];
  for (const item of items) {
    try {
      results.push(lookUp(item));
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      misses.push(thrown);
    }
  }
  if (misses.length === 0) return results;
  throw new Miss(async () => {
    await Promise.all(misses.map((miss) => miss.load()));
  });
}
