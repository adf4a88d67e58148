/**
 * Finds elements by their rank in key order. Small and packed collections are simply scanned. Large ones in cells use
 * cached ranks (element-ranks.ts).
 */

import { compareBytes } from '../../util/bytes.ts';
import { CellElements } from './element-cells.ts';
import { countSteps, type Start } from './element-ranks.ts';
import type { Elements } from './elements.ts';
import type { TagRange } from './element-steps.ts';
import { type Ranks, shiftedRanks, shiftOf } from './shifted-ranks.ts';

/** Up to this many elements, a scan is as fast as cached ranks. */
const WALKED_ELEMENTS = 256;

/** Counts the elements of a tag in a range. `total` is the number of all elements of the tag. Throws `Miss`. */
export function countIn(elements: Elements, tag: number, range: TagRange, total: number): number {
  const ranks = ranksOf(elements, tag, total);
  if (ranks === undefined) return countSteps(elements.walk(tag, range));
  const { lower, upper } = range;
  if (lower !== undefined && upper !== undefined && compareBytes(lower, upper) >= 0) return 0;
  const before = lower === undefined ? 0 : ranks.rankOf(lower);
  const end = upper === undefined ? total : ranks.rankOf(upper);
  return end - before;
}

/**
 * Returns where to start a scan so that it begins with the element at `place`. Requires: 0 ≤ place < total. Throws
 * `Miss`.
 */
export function startAt(
  elements: Elements,
  tag: number,
  { place, total, reverse }: { place: number; total: number; reverse: boolean },
): Start {
  const skip = reverse ? total - 1 - place : place;
  const ranks = skip > WALKED_ELEMENTS ? ranksOf(elements, tag, total) : undefined;
  return ranks === undefined ? { range: { reverse }, skip } : ranks.startAt(place, reverse);
}

/**
 * Returns undefined if a scan is just as good, or if the view has dropped a range, whose keys are not known. Throws `Miss`
 * while the ranks are being computed.
 */
export function ranksOf(elements: Elements, tag: number, total: number): Ranks | undefined {
  const { base, staged, dropped } = elements;
  if (!(base instanceof CellElements) || total <= WALKED_ELEMENTS) return undefined;
  if (dropped.some((range) => range.tag === tag)) return undefined;
  const shifts = staged.filter((each) => each.tag === tag).map((each) => ({ key: each.key, by: shiftOf(each) }));
  return shiftedRanks(shifts, total, (stored) => base.ranks(tag, stored));
}
