/** The ranks of a collection that differs by a few elements from one whose ranks are known. */

import { compareBytes } from '../../util/bytes.ts';
import type { Start } from './element-ranks.ts';
import type { StagedElement } from './elements.ts';

/** The ranks of the elements of one tag. Both methods throw `Miss`. */
export interface Ranks {
  /** Returns the number of elements before `key`. */
  rankOf(key: Uint8Array): number;
  /** Returns where to start a scan so that it begins with the element at `place`, which must exist. */
  startAt(place: number, reverse: boolean): Start;
}

/** `by` is 1 for an added element, -1 for a removed one, and 0 for a replaced one. */
export interface Shift {
  readonly key: Uint8Array;
  readonly by: number;
}

export function shiftOf({ value, stored }: StagedElement): number {
  return Number(value !== undefined) - Number(stored);
}

/**
 * Returns the ranks after the shifts, which leave `total` elements. `ranksOf` gets the number of elements before the
 * shifts, and returns their ranks if it can.
 */
export function shiftedRanks(
  shifts: readonly Shift[],
  total: number,
  ranksOf: (total: number) => Ranks | undefined,
): Ranks | undefined {
  const sumOf = (counts: (shift: Shift) => boolean): number =>
    shifts.reduce((sum, shift) => (counts(shift) ? sum + shift.by : sum), 0);
  const baseTotal = total - sumOf(() => true);
  const base = ranksOf(baseTotal);
  if (base === undefined || shifts.length === 0) return base;
  return {
    rankOf: (bound) => base.rankOf(bound) + sumOf(({ key }) => compareBytes(key, bound) < 0),
    startAt(place, reverse) {
      const wanted = reverse ? total - 1 - place : place;
      // The scan starts so early that it cannot miss the element, even if all added elements come before it.
      const early = wanted - sumOf(({ by }) => by > 0);
      if (early <= 0) return { range: { reverse }, skip: wanted };
      const { range, skip } = base.startAt(reverse ? baseTotal - 1 - early : early, reverse);
      const bound = reverse ? range.upper : range.lower;
      const shift = bound === undefined ? 0 : sumOf(({ key }) => compareBytes(key, bound) < 0 !== reverse);
      return { range, skip: wanted - (early - skip + shift) };
    },
  };
}
