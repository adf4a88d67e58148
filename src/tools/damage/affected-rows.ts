/**
 * Names the rows that a salvage has changed, or may have changed. The key of a lost value is known. Of a lost block only
 * the range of keys is known, so a row in it is in doubt if the block may have had a newer record of it.
 *
 * The WAL and the flush markers are not read, so a row that was written or flushed since may be named without need.
 */

import { SLOT_COUNT } from '../../schema/slot.ts';
import { Reference } from '../../engine/blob/reference.ts';
import { kind } from '../../engine/log/record.ts';
import { Version } from '../../engine/manifest/version.ts';
import type { BlockCursor } from '../../engine/table/block-reader.ts';
import { hashKey, mayContain } from '../../engine/table/bloom-filter.ts';
import { Head, headFlag, isAbsentType, readHead } from '../../keyspace/rows/head.ts';
import { DATABASES_KEY, FLUSH_KEY } from '../../keyspace/rows/keyspace-state.ts';
import { CELL_ELEMENT, elementKey, headEnd, readStamp, rowEnd, slotOfHead } from '../../keyspace/rows/row-key.ts';
import { slotMarkKey } from '../../keyspace/state/slot-marks.ts';
import { compareBytes, copyOf, equalBytes, latin1 } from '../../util/bytes.ts';
import { isAt, lowestOf, type RunOptions, withRuns } from '../table-runs.ts';

/** A table has lost records in [lower, upper). */
export interface LostRange {
  readonly lower: Uint8Array;
  readonly upper: Uint8Array;
  /** Whether only values are lost, whose records are in `Losses.values`. */
  readonly areKeysKnown: boolean;
  readonly maxSequence: number;
  /** The table's Bloom filter, if it is readable. */
  readonly filter: Uint8Array | undefined;
}

export interface Losses {
  readonly ranges: LostRange[];
  /** The records that have become tombstones, by `recordName`. */
  readonly values: Set<string>;
}

/** `lost`: the value or one of its elements is gone. `doubtful`: the value or an element may be an older one, or missing. */
export type Fate = 'lost' | 'doubtful';

export function recordName(key: Uint8Array, sequence: number): string {
  return `${sequence} ${latin1(key)}`;
}

/** Calls `visit` once with the head key of each affected row, in order. `store.version` has the salvaged tables. */
export function visitAffectedRows(
  store: RunOptions,
  losses: Losses,
  visit: (row: Uint8Array, fate: Fate) => void,
): void {
  const ahead = losses.ranges
    .filter(({ areKeysKnown }) => !areKeysKnown)
    .sort((a, b) => compareBytes(b.lower, a.lower));
  let reached: LostRange[] = [];
  const rangesAt = (row: Uint8Array): LostRange[] => {
    for (let next = ahead.at(-1); next && compareBytes(next.lower, rowEnd(row)) < 0; next = ahead.at(-1)) {
      reached.push(next);
      ahead.pop();
    }
    reached = reached.filter(({ upper }) => compareBytes(row, upper) < 0);
    return reached;
  };
  const head = new Head();
  /** The row of `head`, if it exists and has not been named. */
  let row: Uint8Array | undefined;
  visitNewestRecords({ ...store, version: tablesAround(store.version, losses) }, (key, record) => {
    const isLost = record.kind === kind.DELETE && losses.values.has(recordName(key, record.sequence));
    if (headEnd(key) !== key.length) {
      if (!isLost || row === undefined || !isElementOf(row, head, key)) return;
      visit(row, 'lost');
      row = undefined;
      return;
    }
    row = undefined;
    if (isLost) visit(key, 'lost');
    else if (!readLiveHead(head, record)) return;
    else if (rangesAt(key).some((range) => mayAffect(range, key, head, record.sequence))) visit(key, 'doubtful');
    else row = key;
  });
}

/** Whether a FLUSHDB, FLUSHALL or SWAPDB may be undone. These commands write a marker instead of the rows. */
export function mayHaveLostMarkers({ ranges }: Losses): boolean {
  const markers = [FLUSH_KEY, DATABASES_KEY, ...Array.from({ length: SLOT_COUNT }, (_, slot) => slotMarkKey(slot))];
  const local = ranges.filter(({ upper, areKeysKnown }) => !areKeysKnown && slotOfHead(upper) >= SLOT_COUNT);
  return local.some((range) => markers.some((key) => mayHaveHad(range, key)));
}

function mayHaveHad({ lower, upper, filter }: LostRange, key: Uint8Array): boolean {
  if (compareBytes(key, lower) < 0 || compareBytes(key, upper) >= 0) return false;
  return filter === undefined || mayContain(filter, hashKey(key, 0, key.length));
}

/** Requires: the range overlaps the row's records. `sequence` is that of the head. */
function mayAffect(range: LostRange, row: Uint8Array, { flags }: Head, sequence: number): boolean {
  if ((flags & headFlag.CELLS) !== 0) return true;
  if ((flags & headFlag.APART) !== 0 && mayHaveHad(range, elementKey(row, row.length))) return true;
  return sequence <= range.maxSequence && mayHaveHad(range, row);
}

/** Whether the row's present value includes this record, which may also be left over from an earlier value. */
function isElementOf(row: Uint8Array, { flags, generation }: Head, key: Uint8Array): boolean {
  if (!equalBytes(row, key.subarray(0, headEnd(key)))) return false;
  if (key[row.length] !== CELL_ELEMENT) return (flags & headFlag.APART) !== 0;
  return (flags & headFlag.CELLS) !== 0 && readStamp(key, row.length + 1) === generation;
}

/** Returns false if the row does not exist. */
function readLiveHead(head: Head, { kind: recordKind, block, valueStart, valueEnd }: BlockCursor): boolean {
  if (recordKind === kind.DELETE) return false;
  const start = recordKind === kind.REFERENCE ? new Reference().read(block, valueStart).headerStart : valueStart;
  readHead(head, block, start, valueEnd);
  return !isAbsentType(head.type);
}

/** Returns the tables that overlap a lost range, or the row in which it begins. */
function tablesAround(version: Version, { ranges }: Losses): Version {
  const around = new Set(
    ranges.flatMap(({ lower, upper }) =>
      version.levels.flatMap((_, level) => version.overlapping(level, lower.subarray(0, headEnd(lower)), upper)),
    ),
  );
  return Version.of(version.placed().filter(({ table }) => around.has(table)));
}

/** Visits the newest record of each key that belongs to a row, unless a range tombstone covers it. */
function visitNewestRecords(store: RunOptions, visit: (key: Uint8Array, record: BlockCursor) => void): void {
  const tombstones = store.version
    .placed()
    .map(({ table }) => table.rangeTombstones)
    .filter(({ count }) => count > 0);
  withRuns(store, (all) => {
    for (let runs = all; runs.length > 0;) {
      const { cursor } = lowestOf(runs);
      const key = copyOf(cursor.keyBytes.subarray(cursor.keyStart, cursor.keyEnd));
      if (slotOfHead(key) >= SLOT_COUNT) return;
      const isCovered = tombstones.some(
        (each) => each.coveringSequence(key, 0, key.length, Infinity) > cursor.sequence,
      );
      if (!isCovered) visit(key, cursor);
      runs = runs.filter((run) => {
        while (isAt(run, key)) if (!run.next()) return false;
        return true;
      });
    }
  });
}
