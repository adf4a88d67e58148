/** Finds the tables of a level whose first keys lie under range tombstones, without visiting the other tables. */

import { compareBytes } from '../../util/bytes.ts';
import type { Level } from '../manifest/level.ts';
import type { RangeTombstones, TombstoneFragment } from '../table/range-tombstones.ts';

/** The tables [from, to) begin within the fragment. */
export interface CoveredSpan {
  readonly from: number;
  readonly to: number;
  readonly fragment: TombstoneFragment;
}

/** A table may have thousands of tombstones, and most levels stay the same from one pick to the next. */
const known = new WeakMap<Level, WeakMap<RangeTombstones, readonly CoveredSpan[]>>();

/** Requires: the tables are in key order. */
export function coveredSpans(tables: Level, tombstones: RangeTombstones): readonly CoveredSpan[] {
  const ofLevel = known.get(tables) ?? new WeakMap<RangeTombstones, readonly CoveredSpan[]>();
  const spans = ofLevel.get(tombstones) ?? findSpans(tables, tombstones);
  known.set(tables, ofLevel.set(tombstones, spans));
  return spans;
}

function findSpans(tables: Level, { fragments }: RangeTombstones): CoveredSpan[] {
  const spans: CoveredSpan[] = [];
  let next = tables.get(0);
  for (const fragment of fragments) {
    if (next === undefined) break;
    if (compareBytes(fragment.end, next.lower) <= 0) continue;
    const from = tables.firstFrom(fragment.start);
    const to = tables.firstFrom(fragment.end);
    if (from < to) spans.push({ from, to, fragment });
    next = tables.get(to);
  }
  return spans;
}
