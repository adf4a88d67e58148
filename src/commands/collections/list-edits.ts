/**
 * Adds and removes elements inside a list. With the feature `list-gaps`, a removal leaves a gap, and a new element gets
 * a key between those of its neighbours. Without it, the elements on the shorter side move.
 *
 * If no key is left between two neighbours, the elements around them are spread out evenly. The more elements that takes,
 * the more room they must get, so an insertion moves a logarithmic number on average (Dietz and Sleator, "Two algorithms
 * for maintaining order in a list", 1987).
 */

import { keyAfter } from '../../keyspace/cells/elements.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { mayUseFeature } from '../features.ts';
import { keyOfLabel, labelOf, LABELS_PER_POSITION } from './list-keys.ts';
import type { List, Listed, Match } from './list-row.ts';

/** Moving so many elements is no reason to switch the feature on, which ends the way back to earlier releases. */
const FEW_MOVES = 128;

/** A change of a list, which is made either in place or by writing the list anew. Its methods may throw `Miss`. */
export interface ListEdit {
  /** Whether `inPlace` would write more than so many elements. */
  exceeds(list: List, most: number): boolean;
  inPlace(list: List): void;
  /** Whether the element at an old index is removed. The indexes must ascend from call to call. */
  isLeftOut(index: number): boolean;
  /** What to insert before the element at an old index, or, at the length, at the end. */
  before(index: number): Uint8Array | undefined;
}

/** Whether an edit leaves the other elements where they are, if it would otherwise move so many. Throws `Miss`. */
function leavesGaps(view: View, list: List, moves: number): boolean {
  if (moves === 0 || (moves <= FEW_MOVES && !list.isInCells)) return false;
  if (list.layout.edits > 0 || view.keyspace.features.isOn('list-gaps')) return true;
  return moves > FEW_MOVES && mayUseFeature(view, 'list-gaps');
}

/** Requires: at least one match; their indexes ascend. */
export function removal(view: View, matches: readonly Match[]): ListEdit {
  const { length: count } = matches;
  const [first, last] = [(matches[0] as Match).index, (matches.at(-1) as Match).index];
  const movesIn = ({ length }: List): number => Math.min(last + 1, length - first) - count;
  let next = 0;
  return {
    exceeds: (list, most) => count + (leavesGaps(view, list, movesIn(list)) ? 0 : movesIn(list)) > most,
    inPlace(list) {
      if (leavesGaps(view, list, movesIn(list))) {
        list.removeInside(matches);
        return;
      }
      const gone = new Set(matches.map(({ index }) => index));
      const [start, end] = last + 1 < list.length - first ? [0, last + 1] : [first, list.length];
      const kept = end - start === count ? [] : list.copy(start, end).filter((_, i) => !gone.has(start + i));
      list.replaceEnd(start === 0 ? 'head' : 'tail', end - start, kept);
    },
    isLeftOut: (index) => index === matches[next]?.index && ++next > 0,
    before: () => undefined,
  };
}

export function insertion(view: View, pivot: Match, isAfter: boolean, value: Uint8Array): ListEdit {
  const place = isAfter ? { index: pivot.index + 1, key: keyAfter(pivot.key) } : pivot;
  const { index } = place;
  const movesIn = ({ length }: List): number => Math.min(index, length - index);
  const roomIn = (list: List, most: number): Room | undefined =>
    leavesGaps(view, list, movesIn(list)) ? roomAt(list, place, most) : undefined;
  return {
    exceeds: (list, most) => movesIn(list) > most && roomIn(list, most) === undefined,
    inPlace(list) {
      const room = roomIn(list, Infinity);
      if (room !== undefined) spread(list, room, index, value);
      else if (index < list.length / 2) list.replaceEnd('head', index, [...list.copy(0, index), value]);
      else list.replaceEnd('tail', list.length - index, [value, ...list.copy(index, list.length)]);
    },
    isLeftOut: () => false,
    before: (at) => (at === index ? value : undefined),
  };
}

/** The elements on both sides of a place that must move, in order, and the labels of the nearest ones that stay. */
interface Room {
  readonly moved: readonly Listed[];
  readonly lower: bigint;
  readonly upper: bigint;
}

/**
 * `place` has the index of the new element, and a key above those before it. Returns undefined if the room would reach an
 * end of the list, or have more than `most` elements. Throws `Miss`.
 */
function roomAt(list: List, place: Match, most: number): Room | undefined {
  const limit = Math.min(place.index - 1, list.length - place.index - 1, most / 2);
  for (let reach = 0; reach <= limit; reach = 2 * reach || 1) {
    const [before, after] = [list.beside(place.key, 'head', reach + 1), list.beside(place.key, 'tail', reach + 1)];
    // A list that is read over several ticks may have expired meanwhile.
    if (before.length + after.length < 2 * (reach + 1)) return undefined;
    const [lower, upper] = [labelOf((before.pop() as Listed).key), labelOf((after.pop() as Listed).key)];
    if (upper - lower >= BigInt((2 * reach + 2) * leastStep(reach)))
      return { moved: [...before.reverse(), ...after], lower, upper };
  }
  return undefined;
}

/** The least difference between neighbouring labels after a spread of `reach` elements on each side. */
function leastStep(reach: number): number {
  return Math.max(1, Math.ceil(8 * Math.sqrt(reach)));
}

function spread(list: List, { moved, lower, upper }: Room, index: number, value: Uint8Array): void {
  const reach = moved.length / 2;
  const values = moved.map((each) => each.value).toSpliced(reach, 0, value);
  const parts = BigInt(values.length + 1);
  // Whole positions are preferred, because they can become part of a run again.
  const isRoomy = upper - lower >= parts * LABELS_PER_POSITION;
  const added = values.map((each, i) => {
    const label = lower + ((upper - lower) * BigInt(i + 1)) / parts;
    return { key: keyOfLabel(isRoomy ? label - (label % LABELS_PER_POSITION) : label), value: each };
  });
  list.replaceInside(index - reach, moved, added);
}
