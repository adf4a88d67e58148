/**
 * Turns a plan into a stream of keys, with bounded memory.
 *
 * The entries of one term are in key order already. Those of a range of terms are not, so a range is read into memory and
 * sorted. A range that is too large for that, or much larger than what it is intersected with, is left out. The stream
 * then has more keys than the plan, and the caller must check them against their rows.
 */

import { unreachable } from '../../../util/assert.ts';
import type { ByteText } from '../../../util/byte-text.ts';
import type { Plan, TermRange } from '../../query/term.ts';
import { EVERY_DOCUMENT } from '../index-keys.ts';
import { Difference, Intersection, type KeyStream, PostingList, SortedKeys, unionOf } from './key-streams.ts';
import { RangeWalk } from './range-walk.ts';
import { cost, type Reading, type Sliced } from '../../../keyspace/rows/reading.ts';

export interface PlanLimits {
  /** The memory for the keys that one search holds. */
  readonly heldBytes: number;
  /** The most cursors of one search. Each keeps some blocks in the cache. */
  readonly cursors: number;
  /** A term of a range that has more entries than this gets a cursor of its own, instead of being read into memory. */
  readonly longList: number;
}

export const DEFAULT_PLAN_LIMITS: PlanLimits = { heldBytes: 16 << 20, cursors: 128, longList: 256 };

/** What a key in memory takes besides its bytes. */
export const KEY_OVERHEAD_BYTES = 32;

/** Keys are sorted in runs of this many, each of which takes less than a millisecond. */
const RUN_KEYS = 2048;
const SORT_COST = 2 * cost.STEP;

/** Reading a row costs about as much as gathering this many entries. */
const ENTRIES_PER_ROW = 16;

/** The sizes of the parts of an intersection are counted up to this many entries, then up to 8 times as many, and so on. */
const FIRST_ESTIMATE = 64;
const LAST_ESTIMATE = 32_768;

export interface Opened {
  /** Undefined stands for all documents. */
  readonly stream: KeyStream | undefined;
  /** Whether it has only the plan's keys. */
  readonly isExact: boolean;
}

const LEFT_OUT: Opened = { stream: undefined, isExact: false };

export class PlanStreams {
  private readonly reading: Reading;
  private readonly number: number;
  private readonly limits: PlanLimits;
  private freeBytes: number;

  constructor(reading: Reading, number: number, limits: PlanLimits) {
    this.reading = reading;
    this.number = number;
    this.limits = limits;
    this.freeBytes = limits.heldBytes;
  }

  everyDocument(): KeyStream {
    return new PostingList(this.reading, this.number, EVERY_DOCUMENT, '');
  }

  /** `most` is the number of entries beyond which a range is not worth reading. */
  *open(plan: Plan, most = Infinity): Sliced<Opened> {
    switch (plan.kind) {
      case 'all':
        return { stream: undefined, isExact: true };
      case 'none':
        return { stream: new SortedKeys([]), isExact: true };
      case 'term':
        if (!this.mayOpenCursor) return yield* this.gather(rangeOf(plan), most);
        return { stream: new PostingList(this.reading, this.number, plan.attribute, plan.value), isExact: true };
      case 'range':
        return yield* this.gather(plan, most);
      case 'or':
        return yield* this.union(plan.children, most);
      case 'and':
        return yield* this.intersection(plan.children, most);
      case 'not':
        return yield* this.intersection([plan], most);
      default:
        return unreachable(plan);
    }
  }

  private get mayOpenCursor(): boolean {
    return this.reading.openCursors < this.limits.cursors;
  }

  private *union(children: readonly Plan[], most: number): Sliced<Opened> {
    const streams: KeyStream[] = [];
    let isExact = true;
    for (const child of children) {
      const opened = yield* this.open(child, most);
      if (opened.stream === undefined) return opened;
      streams.push(opened.stream);
      isExact &&= opened.isExact;
    }
    return { stream: unionOf(this.reading, streams), isExact };
  }

  private *intersection(children: readonly Plan[], outerMost: number): Sliced<Opened> {
    const { reading } = this;
    const smallest = children.length > 1 && children.some(hasRange) ? yield* this.smallestOf(children) : undefined;
    const most = Math.min(outerMost, FIRST_ESTIMATE + ENTRIES_PER_ROW * (smallest?.size ?? Infinity));
    const kept: KeyStream[] = [];
    const excluded: KeyStream[] = [];
    let isExact = true;
    const ordered = smallest === undefined ? children : new Set([smallest.plan, ...children]);
    for (const child of ordered) {
      const isNegated = child.kind === 'not';
      if (isNegated && !this.mayOpenCursor && kept.length === 0) return LEFT_OUT;
      const opened = yield* this.open(isNegated ? child.child : child, most);
      isExact &&= opened.isExact;
      if (isNegated && opened.isExact) excluded.push(opened.stream ?? this.everyDocument());
      if (!isNegated && opened.stream !== undefined) kept.push(opened.stream);
    }
    const all = kept.length > 1 ? new Intersection(reading, kept) : kept[0];
    if (excluded.length === 0) return { stream: all, isExact };
    return { stream: new Difference(reading, all ?? this.everyDocument(), unionOf(reading, excluded)), isExact };
  }

  /** Returns undefined if all are large. The work is proportional to the size of the smallest. */
  private *smallestOf(plans: readonly Plan[]): Sliced<{ plan: Plan; size: number } | undefined> {
    for (let most = FIRST_ESTIMATE; most <= LAST_ESTIMATE; most *= 8) {
      for (const plan of plans) {
        const size = yield* this.sizeOf(plan, most);
        if (size <= most) return { plan, size };
      }
    }
    return undefined;
  }

  /** An upper bound on the number of a plan's keys, if that is at most `most`, and otherwise any greater number. */
  private *sizeOf(plan: Plan, most: number): Sliced<number> {
    switch (plan.kind) {
      case 'none':
        return 0;
      case 'all':
      case 'not':
        return Infinity;
      case 'term':
      case 'range': {
        const walk = new RangeWalk(this.reading, this.number, rangeOf(plan));
        let size = 0;
        yield* this.reading.run(() => {
          while (size <= most && walk.next()) size++;
        });
        walk.close();
        return size;
      }
      case 'or': {
        let size = 0;
        for (const child of plan.children) if (size <= most) size += yield* this.sizeOf(child, most - size);
        return size;
      }
      case 'and': {
        let size = Infinity;
        for (const child of plan.children) if (size > most) size = yield* this.sizeOf(child, most);
        return size;
      }
      default:
        return unreachable(plan);
    }
  }

  private *gather(range: TermRange, most: number): Sliced<Opened> {
    const { reading, number } = this;
    const walk = new RangeWalk(reading, number, range);
    const longLists: ByteText[] = [];
    const streams: KeyStream[] = [];
    let run: ByteText[] = [];
    let count = 0;
    let bytes = 0;
    const fits = yield* reading.run(() => {
      while (walk.next()) {
        bytes += KEY_OVERHEAD_BYTES + walk.key.length;
        if (++count > most || bytes > this.freeBytes) return false;
        run.push(walk.key);
        if (walk.ofTerm > this.limits.longList && reading.openCursors + longLists.length <= this.limits.cursors) {
          longLists.push(walk.value);
          walk.skipTerm();
        }
        if (run.length < RUN_KEYS) continue;
        streams.push(new SortedKeys(run.toSorted()));
        reading.spend(SORT_COST * RUN_KEYS);
        run = [];
      }
      return true;
    });
    walk.close();
    if (!fits) return LEFT_OUT;
    this.freeBytes -= bytes;
    streams.push(new SortedKeys(run.toSorted()));
    for (const value of longLists) streams.push(new PostingList(reading, number, range.attribute, value));
    return { stream: unionOf(reading, streams), isExact: true };
  }
}

function rangeOf(plan: Extract<Plan, { kind: 'term' | 'range' }>): TermRange {
  if (plan.kind === 'range') return plan;
  return { kind: 'range', attribute: plan.attribute, from: plan.value, to: `${plan.value}\0` };
}

function hasRange(plan: Plan): boolean {
  if (plan.kind === 'and' || plan.kind === 'or') return plan.children.some(hasRange);
  return plan.kind === 'not' ? hasRange(plan.child) : plan.kind === 'range';
}
