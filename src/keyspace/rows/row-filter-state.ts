/** The state that the compaction filter (row-filter.ts) gets at the start of each compaction. */

import type { KeyspaceState } from './keyspace-state.ts';
import type { RowFilterState } from './row-filter.ts';

/**
 * A standalone node may drop a tombstone as soon as no older record lies below it. In a cluster compaction keeps
 * tombstones, because a replica that missed the deletion would bring the row back (docs/design/purge.md).
 */
export function rowFilterState(state: KeyspaceState, isShared: boolean): RowFilterState {
  return {
    flushMarks: state.durableFlushMarks(),
    slotMarks: state.durableSlotMarks(),
    floor: isShared ? 0 : Number.MAX_SAFE_INTEGER,
  };
}
