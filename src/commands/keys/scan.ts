/**
 * SCAN, CLUSTERSCAN and KEYS: walks over the keys of a database.
 *
 * A SCAN cursor is a position in the physical order of rows, which never changes for a key. So every key that exists
 * from the first call to the last is returned, whatever is written meanwhile, and none twice unless a token was
 * forgotten (scan-tokens.ts). COUNT limits the rows and cells visited, not only the matching ones.
 *
 * If the pattern's literal prefix is ordered, a SCAN walks in key order instead. Its cursors then name slot 0, and their
 * tokens stand for entries of that order. If the token or the order is lost, the SCAN therefore starts over, slot by slot.
 */

import { SLOT_COUNT, slotOf } from '../../schema/slot.ts';
import {
  databaseOfHead,
  escapedPrefix,
  hasPrefix,
  keyOfHead,
  ORDER_PREFIX,
  slotOfHead,
} from '../../keyspace/rows/row-key.ts';
import { type RowScan, type ScanOptions, scanStep } from '../../keyspace/rows/row-scan.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import type { Command, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { globMatchesInTime, literalPrefix, matchesAll } from '../../util/glob.ts';
import { keyCommand, keyDoc, slotNumberAt, typeName } from '../key-row.ts';
import { clampedIntegerOf } from '../number.ts';
import { optionName, syntaxError } from '../options.ts';
import type { Reply } from '../reply.ts';
import { cursorOfSlot, type ScanTokens, slotOfCursor } from './scan-tokens.ts';
import type { Sliced } from '../sliced.ts';
import { Pacer } from '../../util/budget.ts';
import { copyOf, latin1 } from '../../util/bytes.ts';
import { isEmptyRange, type KeyRange, rangeAfter, rangeOfPrefix } from '../../keyspace/order/key-range.ts';
import { entryKey } from '../../keyspace/order/order-keys.ts';
import { walkInOrder } from './ordered-walk.ts';

/** COUNT when none is given, as in Redis. */
export const DEFAULT_SCAN_COUNT = 10;

/**
 * Cells that SCAN visits per row of COUNT, and at least, so that a call ends even where most are dead or in other
 * databases: with the default COUNT after some 10 ms, in slices.
 */
const CELLS_PER_COUNT = 10;
const MIN_CELLS = 10_000;

/** Keys in one reply of KEYS, about 150 bytes of memory each: for more there is SCAN. */
const KEYS_MAX = 2_000_000;

/** Cells in one slice of a walk: about a millisecond. */
export const SLICE_CELLS = 1000;

/** The highest cursor that Redis accepts, as text. */
const CURSOR_MAX = '18446744073709551615';
const MAX_CURSOR_LENGTH = 64;

const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;

export const scanCommands: readonly Command[] = [
  keyCommand({
    name: 'scan',
    arity: -2,
    syntax: 'cursor:i [MATCH pattern:p] [COUNT count:i] [TYPE type]',
    tips: ['nondeterministic_output', 'request_policy:special'],
    flags: ['readonly'],
    access: 'read',
    doc: keyDoc('Iterates over the keys of the database.', '2.8.0', 'O(1) per call, O(N) for a full iteration'),
    runSliced: (view, args, context) => scan('scan', view, args, context),
  }),
  // Without a `request_policy` it covers the whole cluster at a shard port too, so its cursor need not name a node.
  keyCommand({
    name: 'clusterscan',
    arity: -2,
    syntax: 'cursor [MATCH pattern:p] [COUNT count:i] [TYPE type] [SLOT slot:i]',
    tips: ['nondeterministic_output'],
    flags: ['readonly'],
    access: 'read',
    doc: keyDoc(
      'Iterates over the keys of all nodes, or of one slot.',
      '9.1.0',
      'O(1) per call, O(N) for a full iteration',
    ),
    runSliced: (view, args, context) => scan('clusterscan', view, args, context),
  }),
  keyCommand({
    name: 'keys',
    arity: 2,
    syntax: 'pattern:p',
    tips: ['request_policy:all_shards', 'nondeterministic_output_order'],
    flags: ['readonly'],
    categories: ['keyspace', 'dangerous'],
    access: 'read',
    doc: keyDoc('Returns all keys that match a pattern.', '1.0.0', 'O(N) for N keys in the database'),
    runSliced: keys,
  }),
];

/** The options of a command of the SCAN family. */
export interface ScanBounds {
  count: number;
  /** Undefined if everything matches. */
  pattern: Uint8Array | undefined;
}

export interface ScanFilter extends ScanBounds {
  readonly command: 'scan' | 'clusterscan';
  type: string | undefined;
  slot: number | undefined;
}

export type ScanPage = readonly [next: string, keys: readonly Uint8Array[]];

function* scan(command: ScanFilter['command'], view: View, args: Args, context: Context): Sliced<Reply> {
  const [page] = yield* scanPages(view, { cursor: cursorOf(args), most: 1 }, scanFilter(command, args), context);
  return page as ScanPage;
}

/** Returns the replies of up to `most` calls in succession, and at least one. */
export function* scanPages(
  view: View,
  { cursor, most }: { cursor: number; most: number },
  filter: ScanFilter,
  context: Context,
): Sliced<ScanPage[]> {
  const { scanTokens } = context;
  const limit = Math.max(filter.count * CELLS_PER_COUNT, MIN_CELLS);
  const pages: ScanPage[] = [];
  const wantsMore = (): boolean => pages.length < most && pages.at(-1)?.[0] !== '0';
  while (wantsMore()) {
    const range = orderedRest(view, Number(pages.at(-1)?.[0] ?? cursor), filter, scanTokens);
    const ordered = range && (yield* scanInOrder(view, { range, limit }, filter, context));
    if (ordered === undefined) break;
    pages.push(ordered);
  }
  if (pages.length > 0) return pages;
  const options = scanStart(view, cursor, filter, scanTokens);
  if (options === undefined) return [['0', []]];
  const budget = Math.min(limit, SLICE_CELLS);
  const page = { budget, limit, seen: 0, hasRow: false };
  const rows = view.scan({ ...options, budget, wanted: filter.count * most, passes: passingMisfits(filter, page) });
  try {
    for (; wantsMore(); page.seen = 0) pages.push(yield* scanRows(rows, filter, context, page));
    return pages;
  } finally {
    rows.close();
  }
}

/** The limits of one call, in cells, and the number of rows that count towards its COUNT. */
interface Page {
  readonly budget: number;
  readonly limit: number;
  seen: number;
  /** Whether the previous page has left the scan at a row that it has not shown. */
  hasRow: boolean;
}

/** A key without the pattern's prefix is counted, but not read. The last row of a page is read, to continue after it. */
function passingMisfits({ pattern, count }: ScanBounds, page: Page): ScanOptions['passes'] {
  const text = pattern === undefined ? '' : latin1(literalPrefix(pattern));
  if (text === '') return undefined;
  const prefix = escapedPrefix(text);
  const most = Math.min(count - 1, page.budget);
  return (head) => {
    if (page.seen >= most || hasPrefix(head, head.length, prefix)) return false;
    page.seen++;
    return true;
  };
}

/** The keys that a SCAN in key order has left. Returns undefined if this SCAN goes slot by slot. Throws `Miss`. */
function orderedRest(
  view: View,
  cursor: number,
  { pattern, slot }: ScanFilter,
  tokens: ScanTokens,
): KeyRange | undefined {
  if (pattern === undefined || slot !== undefined || slotOfCursor(cursor) > 0) return undefined;
  const range = rangeOfPrefix(latin1(literalPrefix(pattern)));
  // A walk over all keys gains little from the order, and slot by slot it loses less if a node restarts.
  if (range.from === '') return undefined;
  if (cursor === 0) return range;
  const after = tokens.find(cursor);
  if (after === undefined || slotOfHead(after) !== ORDER_PREFIX) return undefined;
  if (databaseOfHead(after) !== view.physicalDatabase(view.database)) return undefined;
  return rangeAfter(range, latin1(keyOfHead(after)), false);
}

/** Returns undefined if the range is not ordered. */
function* scanInOrder(
  view: View,
  { range, limit }: { range: KeyRange; limit: number },
  filter: ScanFilter,
  context: Context,
): Sliced<ScanPage | undefined> {
  if (isEmptyRange(range)) return ['0', []];
  const found: Uint8Array[] = [];
  let seen = 0;
  const walk = {
    range,
    reverse: false,
    needsTypes: filter.type !== undefined,
    wanted: filter.count,
    mostEntries: limit,
  };
  const end = yield* walkInOrder(view, walk, (key, type) => {
    if (isWanted({ key, type }, filter) && context.mayList(filter.command, key)) found.push(key);
    return ++seen < filter.count;
  });
  if (end === undefined) return undefined;
  if (end.last === undefined) return ['0', found];
  const entry = copyOf(entryKey(view.physicalDatabase(view.database), end.last));
  return [String(context.scanTokens.cursorAfter(0, entry)), found];
}

function* scanRows(rows: RowScan, filter: ScanFilter, context: Context, page: Page): Sliced<ScanPage> {
  const { budget, limit } = page;
  const tokens = context.scanTokens;
  const found: Uint8Array[] = [];
  let cells = 0;
  let last: Uint8Array | undefined;
  const pacer = new Pacer();
  for (;;) {
    if (pacer.isDue) yield* pacer.rest(undefined);
    const step = page.hasRow ? scanStep.FOUND : rows.next();
    page.hasRow = false;
    if (step === scanStep.MISS) yield rows.load();
    else if (step === scanStep.ABSENT) return ['0', found];
    else if (step === scanStep.PAUSE) {
      cells += budget;
      if (cells < limit) yield undefined;
      else {
        const position = rows.position();
        return [String(tokens.cursorAfter(slotOfHead(position), position)), found];
      }
    } else if (page.seen >= filter.count) {
      // One more row was read to see whether the slot has any: if not, no token is needed.
      const slot = slotOfHead(last as Uint8Array);
      const next = rows.slot === slot ? tokens.cursorAfter(slot, last as Uint8Array) : cursorOfSlot(rows.slot);
      page.hasRow = true;
      return [String(next), found];
    } else {
      if (++page.seen === filter.count) last = rows.physicalKey;
      const { key, type } = rows;
      if (isWanted({ key, type }, filter) && context.mayList(filter.command, key)) found.push(key);
    }
  }
}

/** The start and end of the walk. Returns undefined if it is over. Throws `Miss`. */
function scanStart(view: View, cursor: number, filter: ScanFilter, tokens: ScanTokens): ScanOptions | undefined {
  const slot = slotOfCursor(cursor);
  const only = filter.slot ?? (filter.pattern === undefined ? undefined : slotOfPattern(filter.pattern));
  const endSlot = only === undefined ? SLOT_COUNT : only + 1;
  if (slot >= endSlot) return undefined;
  if (only !== undefined && slot < only) return { slot: only, endSlot };
  const after = tokens.find(cursor);
  // A token of another slot or database cannot be used here.
  const isOurs =
    after !== undefined && slotOfHead(after) === slot && databaseOfHead(after) === view.physicalDatabase(view.database);
  return isOurs ? { slot, endSlot, after } : { slot, endSlot };
}

/** The cursor at argument `at`, parsed like C's strtoul; one that no server gave ends the walk. */
export function cursorOf(args: Args, at = 1): number {
  const match = args.length(at) > MAX_CURSOR_LENGTH ? null : /^(?:([+-]?)0*([0-9]{1,20}))?$/.exec(args.text(at));
  if (match === null) throw new CommandError('ERR invalid cursor');
  const [, sign, digits = '0'] = match;
  if (digits.length === CURSOR_MAX.length && digits > CURSOR_MAX) throw new CommandError('ERR invalid cursor');
  return sign === '-' && Number(digits) > 0 ? Number(CURSOR_MAX) : Number(digits);
}

export function scanFilter(command: ScanFilter['command'], args: Args): ScanFilter {
  const filter: ScanFilter = {
    count: DEFAULT_SCAN_COUNT,
    pattern: undefined,
    type: undefined,
    slot: undefined,
    command,
  };
  for (let i = 2; i < args.count; i += 2) {
    const name = optionName(args, i);
    if (readScanOption(filter, name, args, i)) continue;
    if (name === 'TYPE') filter.type = args.text(i + 1).toLowerCase();
    else if (name !== 'SLOT' || command === 'scan') throw syntaxError();
    else if (filter.slot === undefined) filter.slot = slotNumberAt(args, i + 1);
    else throw new CommandError('ERR SLOT option can only be specified once');
  }
  return filter;
}

/**
 * Parses COUNT or MATCH at argument `i`. Returns false if `name` is neither. Throws `CommandError`, also if no argument
 * follows.
 */
export function readScanOption(bounds: ScanBounds, name: string, args: Args, i: number): boolean {
  if (i + 1 >= args.count) throw syntaxError();
  if (name === 'COUNT') {
    bounds.count = clampedIntegerOf(args, i + 1);
    if (bounds.count < 1) throw syntaxError();
    return true;
  }
  if (name !== 'MATCH') return false;
  const pattern = args.at(i + 1);
  bounds.pattern = matchesAll(pattern) ? undefined : pattern;
  return true;
}

export function isWanted(rows: Pick<RowScan, 'key' | 'type'>, filter: ScanFilter): boolean {
  if (filter.type !== undefined && typeName(rows.type).toLowerCase() !== filter.type) return false;
  return filter.pattern === undefined || globMatchesInTime(filter.pattern, rows.key);
}

function* keys(view: View, args: Args, context: Context): Sliced<Reply> {
  const pattern = args.at(1);
  const all = matchesAll(pattern);
  const found: Uint8Array[] = [];
  const take = (key: Uint8Array): true => {
    if ((!all && !globMatchesInTime(pattern, key)) || !context.mayList('keys', key)) return true;
    if (found.length === KEYS_MAX) throw new CommandError(`ERR more than ${KEYS_MAX} keys match: use SCAN`);
    found.push(key);
    return true;
  };
  const range = rangeOfPrefix(latin1(literalPrefix(pattern)));
  const walk = { range, reverse: false, needsTypes: false, wanted: Infinity, mostEntries: Infinity };
  if ((yield* walkInOrder(view, walk, take)) !== undefined) return found;
  found.length = 0;
  const only = slotOfPattern(pattern);
  const slots = only === undefined ? {} : { slot: only, endSlot: only + 1 };
  const rows = view.scan({ ...slots, budget: SLICE_CELLS });
  const pacer = new Pacer();
  try {
    for (;;) {
      if (pacer.isDue) yield* pacer.rest(undefined);
      const step = rows.next();
      if (step === scanStep.MISS) yield rows.load();
      else if (step === scanStep.PAUSE) yield undefined;
      else if (step === scanStep.ABSENT) return found;
      else take(rows.key);
    }
  } finally {
    rows.close();
  }
}

/** The only slot with keys that begin with `prefix`: that of its hash tag, if it has one. */
export function slotOfPrefix(prefix: Uint8Array): number | undefined {
  const open = prefix.indexOf(OPEN_BRACE);
  if (open < 0) return undefined;
  const close = prefix.indexOf(CLOSE_BRACE, open);
  return close > open + 1 ? slotOf(prefix, 0, prefix.length) : undefined;
}

/** The only slot with keys that match `pattern`. Returns undefined if any slot may have some. */
function slotOfPattern(pattern: Uint8Array): number | undefined {
  return slotOfPrefix(literalPrefix(pattern));
}
