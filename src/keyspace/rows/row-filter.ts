/**
 * The compaction filter, which decides which records may be dropped. The engine runs it in its compaction thread.
 *
 * - A record at or below the flush marker of its database, or below that of its slot, is dropped.
 * - A tombstone at or below `floor` is dropped at the bottommost level, where no older record can lie below it. On a
 *   standalone node `floor` is above every stamp. In a cluster it is 0, and repl/purge/purge.ts removes tombstones once
 *   all replicas have them.
 */

import { headFlag, rowType } from './head.ts';
import { databaseOfHead, EXPIRY_PREFIX, headEnd, readStamp, slotOfHead, SYSTEM_DATABASE } from './row-key.ts';

/** Sent to the thread with each compaction. */
export interface RowFilterState {
  /** The flush marker (a stamp) of each of the 256 physical databases. */
  readonly flushMarks: Float64Array;
  /** In a cluster, by database (255: all): for each slot the stamp below which its rows were flushed. */
  readonly slotMarks?: ReadonlyMap<number, Float64Array>;
  /** Tombstones with a stamp up to this one may be dropped. */
  readonly floor: number;
}

export type RowFilter = (key: Uint8Array, value: Uint8Array, bottommost: boolean) => 'keep' | 'drop';

export function createFilter(state: RowFilterState): RowFilter {
  const every = state.slotMarks?.get(SYSTEM_DATABASE);
  const single = Array.from({ length: SYSTEM_DATABASE }, (_, database) => state.slotMarks?.get(database));
  return (key, value, bottommost) => {
    if (slotOfHead(key) >= EXPIRY_PREFIX) return 'keep';
    const database = databaseOfHead(key);
    if (database === SYSTEM_DATABASE) return 'keep';
    const isHead = headEnd(key) === key.length;
    const stamp = readStamp(value, isHead ? 3 : 0);
    if (stamp <= (state.flushMarks[database] as number)) return 'drop';
    if (every !== undefined && stamp < (every[slotOfHead(key)] as number)) return 'drop';
    const marks = single[database];
    if (marks !== undefined && stamp < (marks[slotOfHead(key)] as number)) return 'drop';
    const dead = isHead && value[1] === rowType.DELETED && ((value[2] as number) & headFlag.EXPIRES) === 0;
    return dead && bottommost && stamp <= state.floor ? 'drop' : 'keep';
  };
}
