/**
 * What HSCAN, SSCAN and ZSCAN share: a walk over one collection, one step per call.
 *
 * A cursor is a position in the order of the elements' scattered keys (member-key.ts), which never changes for an
 * element. So each element that exists from the first call to the last is returned whatever is written meanwhile, and
 * none twice unless it was removed and added again. The server keeps no state: a cursor is valid for ever, and at
 * every node of a cluster. Elements with equal scatter are returned together. A small collection is returned whole,
 * whatever COUNT says, as in Redis.
 */

import { copyOf } from '../../util/bytes.ts';
import { PackedElements } from '../../keyspace/cells/element-pack.ts';
import type { Elements } from '../../keyspace/cells/elements.ts';
import type { RowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { BulksReply } from './bulks-reply.ts';
import { SLICED_FROM, typedRowAt } from './collection-row.ts';
import { eachStepSliced, type Walkable } from './collection-steps.ts';
import type { Command } from '../command.ts';
import { globMatchesInTime } from '../../util/glob.ts';
import { FIRST_KEY } from '../key-row.ts';
import { memberOf, SCATTER_RANGE, scatterKey, scatterOf } from './member-key.ts';
import { optionName, syntaxError } from '../options.ts';
import type { Reply } from '../reply.ts';
import { cursorOf, DEFAULT_SCAN_COUNT, readScanOption, type ScanBounds } from '../keys/scan.ts';
import { inOneGo, type Sliced } from '../sliced.ts';

/** A packed collection of up to this many elements is returned whole. */
const WHOLE_COUNT = 512;

/** Index of the cursor's argument. */
const CURSOR_AT = 2;

/** What differs between HSCAN, SSCAN and ZSCAN. */
export interface ScanRow {
  readonly name: string;
  readonly type: RowType;
  /** ACL category. */
  readonly category: string;
  /** As in COMMAND DOCS; default: the category. */
  readonly group?: string;
  readonly summary: string;
  /** The elements to walk over, whose keys are scattered. */
  open(elements: Elements, view: View): Walkable;
  /** Returns all elements of a collection that is small enough for Redis to keep it in order. Throws `Miss`. */
  ordered?(elements: Elements): (readonly [member: Uint8Array, value?: Uint8Array])[] | undefined;
  /** Adds an element to the reply; key and value are valid during the call. */
  show(shown: Shown, key: Uint8Array, value: Uint8Array, withValues: boolean): void;
  /** The option that omits the values, if it has one. */
  readonly withoutValues?: 'NOVALUES' | 'NOSCORES';
}

/** The strings that a step returns. */
export interface Shown {
  /** Adds a copy. */
  add(value: Uint8Array): void;
}

/** A few strings; for many an object each would keep the garbage collector busy for longer than a slice. */
class Copies implements Shown {
  readonly items: Reply[] = [];

  add(value: Uint8Array): void {
    this.items.push(copyOf(value));
  }
}

interface Filter extends ScanBounds {
  withValues: boolean;
}

/** The row of the command table for a scan. */
export function scanRow(scan: ScanRow): Command {
  return {
    name: scan.name,
    arity: -3,
    syntax: 'key cursor:i [MATCH pattern:p] [COUNT count:i]',
    tips: ['nondeterministic_output'],
    flags: ['readonly'],
    keys: FIRST_KEY,
    categories: [scan.category],
    access: 'read',
    doc: {
      summary: scan.summary,
      since: '2.8.0',
      group: scan.group ?? scan.category,
      complexity: 'O(1) per call, O(N) for a full iteration',
    },
    run: (view, args) => {
      const shown = new Copies();
      return [inOneGo(step(scan, view, args, shown)), shown.items];
    },
    isLong: (view, args) => isLong(scan, view, args),
    runSliced: function* (view, args) {
      const shown = new BulksReply('array');
      return [yield* step(scan, view, args, shown), shown];
    },
  };
}

function isLong(scan: ScanRow, view: View, args: Args): boolean {
  if (args.count <= 3) return false;
  // Errors are reported in the same order as by a step.
  cursorOf(args, CURSOR_AT);
  const row = typedRowAt(view, args, 1, scan.type);
  return row.live && filterOf(scan, args).count > SLICED_FROM && view.elements(row).count > SLICED_FROM;
}

/** Returns the next cursor. */
function* step(scan: ScanRow, view: View, args: Args, shown: Shown): Sliced<string> {
  const cursor = cursorOf(args, CURSOR_AT);
  const row = typedRowAt(view, args, 1, scan.type);
  if (!row.live) return '0';
  const { count, pattern, withValues } = filterOf(scan, args);
  const elements = view.lastingElements(row);
  const ordered = cursor === 0 ? scan.ordered?.(elements) : undefined;
  if (ordered !== undefined) {
    for (const [member, value] of ordered) {
      if (pattern !== undefined && !globMatchesInTime(pattern, member)) continue;
      shown.add(member);
      if (withValues && value !== undefined) shown.add(value);
    }
    return '0';
  }
  const limit = elements.base instanceof PackedElements && elements.count <= WHOLE_COUNT ? Infinity : count;
  const lower = cursor < SCATTER_RANGE ? scatterKey(cursor) : undefined;
  if (lower === undefined) return '0';
  let seen = 0;
  let last = -1;
  let next = 0;
  const steps = scan.open(elements, view).walk(cursor === 0 ? {} : { lower });
  yield* eachStepSliced(steps, (key, value) => {
    const scatter = scatterOf(key);
    if (seen >= limit && scatter !== last) {
      next = scatter;
      return false;
    }
    seen++;
    last = scatter;
    if (pattern === undefined || globMatchesInTime(pattern, memberOf(key))) scan.show(shown, key, value, withValues);
    return true;
  });
  return String(next);
}

/** Throws `CommandError`. */
function filterOf({ withoutValues }: ScanRow, args: Args): Filter {
  const filter: Filter = { count: DEFAULT_SCAN_COUNT, pattern: undefined, withValues: true };
  let i = CURSOR_AT + 1;
  while (i < args.count) {
    const name = optionName(args, i);
    if (name === withoutValues) {
      filter.withValues = false;
      i++;
      continue;
    }
    if (!readScanOption(filter, name, args, i)) throw syntaxError();
    i += 2;
  }
  return filter;
}
