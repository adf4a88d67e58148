/**
 * Caches the keys at one end of a tag. A client that keeps popping the first element of a sorted set, as a priority
 * queue does, then need not scan the tombstones of earlier pops each time. It may be dropped at any time.
 *
 * Invariants: every stored key between the end and the last cached key is cached. With `isWhole`, all keys are. The
 * bytes of a cached key never change.
 */

import { compareBytes, copyOf } from '../../util/bytes.ts';
import type { ElementSteps } from './element-steps.ts';

/** The number of keys that one scan loads. */
const FILLED = 64;

/** Beyond this many, those furthest from the end are forgotten. */
const MOST = 4 * FILLED;

/** Memory of a key besides its bytes: a typed array each. */
const KEY_OVERHEAD = 150;

export class EdgeRun {
  private readonly reverse: boolean;
  /** keys[first, keys.length) are the cached keys, starting at the collection's end. */
  private keys: Uint8Array[] = [];
  private first = 0;
  private isWhole = false;
  /** Memory in use, estimated. */
  bytes = 0;

  /** With `reverse`, it caches the upper end, starting at the greatest key. */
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

  /**
   * Replaces the cached keys with the first ones of a scan from the end. Throws `Miss`, and has changed nothing then.
   */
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

  /** Applies a committed change. */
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
