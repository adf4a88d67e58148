/**
 * A sorted set as the elements of a row. Each member has two:
 *
 * ```
 * ELEMENT 0x10   key of the member (member-key.ts)                    → score, f64 BE
 * ORDER   0x11   score as 8 bytes that sort as numbers do | member    → empty
 * ```
 *
 * The 8 bytes are the f64 BE with its sign bit flipped, or all bits flipped if it is negative. A score of -0 is
 * stored as 0, as Redis does in small sorted sets.
 *
 * Invariants: a member has both elements or none, with the same score; no score is NaN.
 */

import { compareBytes, copyOf, EMPTY } from '../../util/bytes.ts';
import { ELEMENT, type Elements, keyAfter, keyPastPrefix } from '../../keyspace/cells/elements.ts';
import type { ElementSteps, TagRange } from '../../keyspace/cells/element-steps.ts';
import { countIn, startAt } from '../../keyspace/cells/element-places.ts';
import type { Start } from '../../keyspace/cells/element-ranks.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../args.ts';
import { commandsOf, docsOf, lastingElementsAt, typedRowAt } from '../collections/collection-row.ts';
import { doubleText } from '../double-text.ts';
import type { LexRange, ScoreRange } from './sorted-set-words.ts';
import { putSliced } from '../collections/long-store.ts';
import { memberKey } from '../collections/member-key.ts';
import type { Reply } from '../reply.ts';
import type { Sliced } from '../sliced.ts';
import { checkStored } from '../errors.ts';

export const sortedSetCommand = commandsOf('sortedset');
export const sortedSetDoc = docsOf('sorted-set');

/** Tag of the elements that are ordered by score. */
export const ORDER = 0x11;

const SCORE_BYTES = 8;

const SIGN = 0x80;
/** Up to this size Redis keeps a sorted set as a plain list. */
const WALKED_MEMBERS = 128;

const double = new DataView(new ArrayBuffer(SCORE_BYTES));
const doubleBytes = new Uint8Array(double.buffer);

/** A member and its score. */
export interface Scored {
  readonly member: Uint8Array;
  readonly score: number;
}

/** The effect of `put` on a member. */
export type Put = 'added' | 'changed' | 'same';

export class SortedSet {
  readonly elements: Elements;

  constructor(elements: Elements) {
    this.elements = elements;
  }

  get count(): number {
    return this.elements.count;
  }

  /** Throws `Miss`. */
  score(member: Uint8Array): number | undefined {
    const value = this.elements.get(ELEMENT, memberKey(member));
    return value === undefined ? undefined : scoreOf(value);
  }

  /** Sets the score of a member, whose bytes must not change until the tick ends. Throws `Miss`. */
  put(member: Uint8Array, score: number): Put {
    const { elements } = this;
    const key = memberKey(member);
    const value = elements.get(ELEMENT, key);
    if (value === undefined) {
      this.addAs(key, member, score);
      return 'added';
    }
    const before = scoreOf(value);
    if (before === score) {
      elements.confirm(key);
      return 'same';
    }
    elements.drop(ORDER, orderKey(before, member));
    elements.replace(ELEMENT, key, scoreBytes(score));
    elements.add(ORDER, orderKey(score, member), EMPTY);
    return 'changed';
  }

  /** Like `put`, for the result of an increment. On a linked key, concurrent increments add up. */
  putSum(member: Uint8Array, score: number): void {
    this.put(member, score);
    this.elements.wasAddition(memberKey(member));
  }

  /** Like `put`, for a member that the caller knows to be absent. */
  add(member: Uint8Array, score: number): void {
    this.addAs(memberKey(member), member, score);
  }

  /** Returns true if it existed. Throws `Miss`. */
  remove(member: Uint8Array): boolean {
    const { elements } = this;
    const key = memberKey(member);
    const value = elements.get(ELEMENT, key);
    if (value === undefined) return false;
    elements.drop(ORDER, orderKey(scoreOf(value), member));
    elements.drop(ELEMENT, key);
    return true;
  }

  /** Removes a member, given its score. */
  drop({ member, score }: Scored): void {
    this.elements.drop(ORDER, orderKey(score, member));
    this.elements.drop(ELEMENT, memberKey(member));
  }

  /** A walk by score; `scoredAt` reads its steps. Must be closed. */
  walk(range: TagRange): ElementSteps {
    return this.elements.walk(ORDER, range);
  }

  /** Calls `visit` with the members of a range until it returns false. The member's bytes are valid during the call. Throws `Miss`. */
  each(range: TagRange, visit: (member: Uint8Array, score: number) => boolean | void): void {
    this.elements.each(ORDER, range, (key) => visit(memberOfOrder(key), scoreOfOrder(key)));
  }

  /** Number of members in a range. Throws `Miss`. */
  countIn(range: TagRange): number {
    return countIn(this.elements, ORDER, range, this.count);
  }

  /**
   * Where to begin a walk in this direction whose first member is the one at `place`. Requires: 0 ≤ place < count.
   * Throws `Miss`.
   */
  startAt(place: number, reverse: boolean): Start {
    return startAt(this.elements, ORDER, { place, total: this.count, reverse });
  }

  /** Calls `visit` with every member, in arbitrary order. Bytes as in `each`. Throws `Miss`. */
  eachMember(visit: (key: Uint8Array, score: number) => boolean | void): void {
    this.elements.each(ELEMENT, {}, (key, value) => visit(key, scoreOf(value)));
  }

  /** Copies of up to `most` members of a range, after the first `skip`. Throws `Miss`. */
  list(range: TagRange, most = Infinity, skip = 0): Scored[] {
    const found: Scored[] = [];
    if (most <= 0) return found;
    let toSkip = skip;
    this.each(range, (member, score) => {
      if (toSkip > 0) {
        toSkip--;
        return true;
      }
      found.push({ member: copyOf(member), score });
      return found.length < most;
    });
    return found;
  }

  /** Members with scores in this range. Returns undefined if there can be none. */
  scoreRange({ min, max, minExclusive, maxExclusive }: ScoreRange, reverse = false): TagRange | undefined {
    if (min > max || (min === max && (minExclusive || maxExclusive))) return undefined;
    const least = orderKey(min, EMPTY);
    const most = orderKey(max, EMPTY);
    const lower = minExclusive ? (keyPastPrefix(least) as Uint8Array) : least;
    const upper = maxExclusive ? most : (keyPastPrefix(most) as Uint8Array);
    if (compareBytes(lower, upper) >= 0) return undefined;
    return {
      // Without bounds, counts and removals can tell that the range is the whole set.
      ...(min === -Infinity && !minExclusive ? {} : { lower }),
      ...(max === Infinity && !maxExclusive ? {} : { upper }),
      reverse,
    };
  }

  /**
   * Members between two strings. Returns undefined if there can be none. This is meant for members with equal scores.
   * With different ones Redis walks over a small set; in a large one its result is undefined, and here the bounds apply
   * at the lowest and the highest score. Throws `Miss`.
   */
  lexRange(range: LexRange, reverse = false): TagRange | undefined {
    const { min, max, minExclusive, maxExclusive } = range;
    if (min === 'last' || max === 'first') return undefined;
    if (this.count <= WALKED_MEMBERS) {
      const [least] = this.list({}, 1);
      const [greatest] = this.list({ reverse: true }, 1);
      if (least !== undefined && greatest !== undefined && least.score !== greatest.score) {
        return isUpTo(least.member, range) && isFrom(greatest.member, range) ? this.lexRun(range, reverse) : undefined;
      }
    }
    const lower = min === 'first' ? undefined : this.orderKeyAtEnd(min, false);
    const upper = max === 'last' ? undefined : this.orderKeyAtEnd(max, true);
    const from = lower !== undefined && minExclusive ? keyAfter(lower) : lower;
    const to = upper === undefined || maxExclusive ? upper : keyAfter(upper);
    if (from !== undefined && to !== undefined && compareBytes(from, to) >= 0) return undefined;
    return { ...(from === undefined ? {} : { lower: from }), ...(to === undefined ? {} : { upper: to }), reverse };
  }

  /** From the first member, in this direction, that is within one bound, to the last before one beyond the other. */
  private lexRun(range: LexRange, reverse: boolean): TagRange | undefined {
    const isIn = [
      (member: Uint8Array) => isFrom(member, range),
      (member: Uint8Array) => isUpTo(member, range),
    ] as const;
    const [begins, goesOn] = reverse ? [isIn[1], isIn[0]] : isIn;
    let first: Uint8Array | undefined;
    let last: Uint8Array | undefined;
    this.each({ reverse }, (member, score) => {
      if (first === undefined && !begins(member)) return true;
      if (!goesOn(member)) return false;
      last = orderKey(score, member);
      first ??= last;
      return true;
    });
    if (first === undefined || last === undefined) return undefined;
    const [lower, upper] = reverse ? [last, first] : [first, last];
    return { lower, upper: keyAfter(upper), reverse };
  }

  /** The position that a member would have with the lowest, or the highest, score in the set. Throws `Miss`. */
  private orderKeyAtEnd(member: Uint8Array, greatest: boolean): Uint8Array {
    let score = 0;
    this.each({ reverse: greatest }, (_member, each) => {
      score = each;
      return false;
    });
    return orderKey(score, member);
  }

  private addAs(key: Uint8Array, member: Uint8Array, score: number): void {
    const { elements } = this;
    elements.add(ELEMENT, key, scoreBytes(score));
    elements.add(ORDER, orderKey(score, member), EMPTY);
  }
}

function isFrom(member: Uint8Array, { min, minExclusive }: LexRange): boolean {
  return typeof min === 'string' || compareBytes(member, min) >= Number(minExclusive);
}

function isUpTo(member: Uint8Array, { max, maxExclusive }: LexRange): boolean {
  return typeof max === 'string' || compareBytes(member, max) <= -Number(maxExclusive);
}

/** Like `storeSortedSet`, in slices: for `inTicks`. */
export function* storeScoredSliced(cells: CellsAhead, members: readonly Scored[]): Sliced<Reply> {
  cells.begin();
  yield* putSliced(members, 2, ({ member, score }) => addScored(cells, member, score));
  return cells.count;
}

/** Adds a member that was not added before. */
export function addScored(cells: CellsAhead, member: Uint8Array, score: number): void {
  cells.add(ELEMENT, memberKey(member), scoreBytes(score));
  cells.add(ORDER, orderKey(score, member), EMPTY);
}

export function scoreBytes(score: number): Uint8Array {
  double.setFloat64(0, score === 0 ? 0 : score);
  return doubleBytes.slice();
}

/** The score in the value of an ELEMENT. */
export function scoreOf(value: Uint8Array): number {
  checkStored(value.length === SCORE_BYTES, 'a score of eight bytes');
  doubleBytes.set(value);
  return double.getFloat64(0);
}

/** The element key of a member under the tag ORDER. */
export function orderKey(score: number, member: Uint8Array): Uint8Array {
  const key = new Uint8Array(SCORE_BYTES + member.length);
  double.setFloat64(0, score === 0 ? 0 : score);
  const flip = (doubleBytes[0] as number) < SIGN ? 0 : 0xff;
  key[0] = (doubleBytes[0] as number) ^ (flip | SIGN);
  for (let i = 1; i < SCORE_BYTES; i++) key[i] = (doubleBytes[i] as number) ^ flip;
  key.set(member, SCORE_BYTES);
  return key;
}

/** The members with scores in [least, end). */
export function orderRange(least: number, end: number): TagRange {
  return { lower: orderKey(least, EMPTY), upper: orderKey(end, EMPTY) };
}

/** The member in such a key, as a view. */
export function memberOfOrder(key: Uint8Array): Uint8Array {
  return key.subarray(SCORE_BYTES);
}

/** The score in such a key. */
export function scoreOfOrder(key: Uint8Array): number {
  const flip = (key[0] as number) < SIGN ? 0xff : 0;
  doubleBytes[0] = (key[0] as number) ^ (flip | SIGN);
  for (let i = 1; i < SCORE_BYTES; i++) doubleBytes[i] = (key[i] as number) ^ flip;
  return double.getFloat64(0);
}

/** A score as a bulk string. */
export function scoreBulk(score: number): Uint8Array {
  return Buffer.from(doubleText(score), 'latin1');
}

/** Compares by score, then by member. */
export function compareScored(a: Scored, b: Scored): number {
  return a.score === b.score ? compareBytes(a.member, b.member) : a.score - b.score;
}

/**
 * The sorted set in the key of argument i. Returns undefined if the key does not exist. Throws `Miss`, `CommandError`.
 */
export function sortedSetAt(view: View, args: Args, i: number): SortedSet | undefined {
  const row = typedRowAt(view, args, i, rowType.SORTED_SET);
  return row.live ? new SortedSet(view.elements(row)) : undefined;
}

/**
 * Like `sortedSetAt`, for walks that take more than one tick; nothing may be changed in it. Throws `Miss`,
 * `CommandError`.
 */
export function lastingSortedSetAt(view: View, args: Args, i: number): SortedSet | undefined {
  const elements = lastingElementsAt(view, args, i, rowType.SORTED_SET);
  return elements === undefined ? undefined : new SortedSet(elements);
}

/** The sorted set of a row that is one or missing; a missing one becomes an empty one, which the caller must fill. */
export function sortedSetToFill(view: View, row: Row): SortedSet {
  return new SortedSet(row.live ? view.elements(row) : view.create(row, rowType.SORTED_SET));
}

/**
 * Sets a row to a sorted set of these distinct members, whatever it was; without members it is deleted. Returns their
 * number.
 */
export function storeSortedSet(view: View, row: Row, members: readonly Scored[]): number {
  view.remove(row);
  if (members.length === 0) return 0;
  const set = new SortedSet(view.create(row, rowType.SORTED_SET));
  for (const { member, score } of members) set.add(member, score);
  return members.length;
}
