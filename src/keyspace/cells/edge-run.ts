/**
 * The elements next to one end of a tag, in memory: a client that keeps taking the first element of a sorted set (a
 * queue by priority or by time) does not walk past the tombstones of earlier ones each time. Derived; may be dropped
 * at any time.
 *
 * Invariant: every stored element between the end and the last known key is known; with `isWhole`, all elements are.
 * The bytes of keys are never changed.
 */

import { compareBytes, copyOf } from '../../util/bytes.ts';
import type { ElementSteps } from './element-steps.ts';

/** Elements that a walk loads at a time. */
const FILLED = 64;

/** Beyond this many, those furthest from the end are forgotten. */
const MOST = 4 * FILLED;

/** Memory of a key besides its bytes: a typed array each. */
const KEY_OVERHEAD = 150;

export class EdgeRun {
  private readonly reverse: boolean;
  /** From the end on: keys[first, keys.length). */
  private keys: Uint8Array[] = [];
  private first = 0;
  private isWhole = false;
  /** Memory in use, estimated. */
  bytes = 0;

  /** `reverse`: from the greatest key on. */
  constructor(reverse: boolean) {
    this.reverse = reverse;
  }

  /** Whether the first `count` elements are known, or all elements. */
  knows(count: number): boolean {
    return this.isWhole || this.keys.length - this.first >= count;
  }

  /** Calls `visit` with the keys from the end on until it returns false. */
  each(visit: (key: Uint8Array) => boolean): void {
    for (let i = this.first; i < this.keys.length; i++) if (!visit(this.keys[i] as Uint8Array)) return;
  }

  /** Takes the first elements of a walk from the end. Throws `Miss`; nothing has changed then. */
  fill(steps: ElementSteps): void {
    const keys: Uint8Array[] = [];
    let isWhole = false;
    try {
      while (keys.length < FILLED && !isWhole) {
        if (steps.next()) keys.push(copyOf(steps.key));
        else isWhole = true;
      }
    } finally {
      steps.close();
    }
    this.keys = keys;
    this.first = 0;
    this.isWhole = isWhole;
    this.bytes = keys.reduce((sum, key) => sum + key.length + KEY_OVERHEAD, 0);
  }

  /** Follows a change that is now in the store. */
  changed(key: Uint8Array, isThere: boolean): void {
    const { keys } = this;
    const at = this.placeOf(key);
    const isKnown = at < keys.length && compareBytes(keys[at] as Uint8Array, key) === 0;
    if (isThere === isKnown) return;
    this.bytes += (isThere ? 1 : -1) * (key.length + KEY_OVERHEAD);
    if (!isThere) {
      if (at === this.first) this.takeFirst();
      else keys.splice(at, 1);
    } else if (at < keys.length || this.isWhole) this.insert(at, copyOf(key));
    else this.bytes -= key.length + KEY_OVERHEAD;
  }

  private takeFirst(): void {
    const { keys } = this;
    this.first++;
    if (this.first < FILLED && this.first < keys.length) return;
    this.keys = keys.slice(this.first);
    this.first = 0;
  }

  private insert(at: number, key: Uint8Array): void {
    const { keys } = this;
    keys.splice(at, 0, key);
    if (keys.length - this.first <= MOST) return;
    const last = keys.pop() as Uint8Array;
    this.bytes -= last.length + KEY_OVERHEAD;
    this.isWhole = false;
  }

  /** Index of the key, or where it belongs. */
  private placeOf(key: Uint8Array): number {
    const { keys, reverse } = this;
    let low = this.first;
    let high = keys.length;
    // Usually it is the first.
    if (low < high && isUpTo(key, keys[low] as Uint8Array, reverse)) return low;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (isUpTo(key, keys[middle] as Uint8Array, reverse)) high = middle;
      else low = middle + 1;
    }
    return low;
  }
}

/** Whether `a` does not come after `b`. */
function isUpTo(a: Uint8Array, b: Uint8Array, reverse: boolean): boolean {
  const order = compareBytes(a, b);
  return reverse ? order >= 0 : order <= 0;
}
