/**
 * Walks that combine other walks over elements in the order of their keys, forwards. After a `Miss` they may be
 * stepped again: an element that was read but not shown is kept.
 */

import { compareBytes, EMPTY } from '../../util/bytes.ts';
import { type Elements, ELEMENT } from '../../keyspace/cells/elements.ts';
import type { ElementSteps } from '../../keyspace/cells/element-steps.ts';
import { Rest } from './collection-steps.ts';

/** Elements skipped in one step of a sliced walk before it asks for a rest: less than a millisecond. */
export const MAX_PASSED = 500;

/** Up to this length a loop compares two keys sooner than a call of native code does. */
const LOOPED_KEY_BYTES = 128;

function compareKeys(a: Uint8Array, b: Uint8Array): number {
  return a.length <= LOOPED_KEY_BYTES ? compareBytes(a, b) : Buffer.compare(a, b);
}

/** Tests whether elements are in a set. They must be asked for in ascending order. */
interface Membership {
  /** Throws `Miss`; may then be called again. */
  has(key: Uint8Array): boolean;
  close(): void;
}

/** Tests membership by look-ups. */
export class LookedUp implements Membership {
  private readonly set: Elements;

  constructor(set: Elements) {
    this.set = set;
  }

  has(key: Uint8Array): boolean {
    return this.set.has(ELEMENT, key);
  }

  close(): void {}
}

/** Tests membership by walking over the set. Throws `Rest` after skipping `mostPassed` elements. */
export class SideBySide implements Membership {
  private readonly steps: ElementSteps;
  private readonly mostPassed: number;
  private passed = 0;
  /** Whether the walk is at an element. */
  private stands = false;
  private ended = false;

  constructor(set: Elements, mostPassed = Infinity) {
    this.steps = set.walk(ELEMENT);
    this.mostPassed = mostPassed;
  }

  /** Value of the element that was asked for last, and exists. */
  get value(): Uint8Array {
    return this.steps.value;
  }

  has(key: Uint8Array): boolean {
    const { steps } = this;
    while (!this.ended) {
      if (this.stands) {
        const order = compareKeys(steps.key, key);
        if (order >= 0) return order === 0;
      }
      if (++this.passed > this.mostPassed) {
        this.passed = 0;
        throw new Rest();
      }
      this.stands = steps.next();
      this.ended = !this.stands;
    }
    return false;
  }

  close(): void {
    this.steps.close();
  }
}

/** The elements that are in all of these sets, or in none. Throws `Rest` after skipping `mostPassed` others. */
export class MembershipSteps implements ElementSteps {
  private readonly from: ElementSteps;
  private readonly memberships: readonly Membership[];
  private readonly wanted: boolean;
  private readonly mostPassed: number;
  private passed = 0;
  /** The next element was read but not tested yet. */
  private ahead = false;
  /** The sets whose test that element has passed. */
  private tested = 0;
  key: Uint8Array = EMPTY;
  value: Uint8Array = EMPTY;

  constructor(from: ElementSteps, memberships: readonly Membership[], wanted: boolean, mostPassed = Infinity) {
    this.from = from;
    this.memberships = memberships;
    this.wanted = wanted;
    this.mostPassed = mostPassed;
  }

  next(): boolean {
    const { from, memberships, wanted } = this;
    for (;;) {
      if (!this.ahead) {
        if (!from.next()) return false;
        this.key = from.key;
        this.ahead = true;
        this.tested = 0;
      }
      while (memberships[this.tested]?.has(this.key) === wanted) this.tested++;
      this.ahead = false;
      if (this.tested === memberships.length) {
        this.value = from.value;
        return true;
      }
      if (++this.passed > this.mostPassed) {
        this.passed = 0;
        throw new Rest();
      }
    }
  }

  close(): void {
    this.from.close();
    for (const membership of this.memberships) membership.close();
  }
}

/** The elements of both walks; for equal keys those of the first. */
export class UnionSteps implements ElementSteps {
  private readonly a: ElementSteps;
  private readonly b: ElementSteps;
  private aAhead = false;
  private bAhead = false;
  private aEnded = false;
  private bEnded = false;
  key: Uint8Array = EMPTY;
  value: Uint8Array = EMPTY;

  constructor(a: ElementSteps, b: ElementSteps) {
    this.a = a;
    this.b = b;
  }

  next(): boolean {
    const { a, b } = this;
    if (!this.aAhead && !this.aEnded) {
      this.aAhead = a.next();
      this.aEnded = !this.aAhead;
    }
    if (!this.bAhead && !this.bEnded) {
      this.bAhead = b.next();
      this.bEnded = !this.bAhead;
    }
    if (!this.aAhead && !this.bAhead) return false;
    const order = !this.aAhead ? 1 : !this.bAhead ? -1 : compareKeys(a.key, b.key);
    const shown = order <= 0 ? a : b;
    this.key = shown.key;
    this.value = shown.value;
    if (order <= 0) this.aAhead = false;
    if (order >= 0) this.bAhead = false;
    return true;
  }

  close(): void {
    this.a.close();
    this.b.close();
  }
}
