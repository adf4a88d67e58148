/** What compaction is told about rows each time it begins: see row-filter.ts. */

import type { KeyspaceState } from './keyspace-state.ts';
import type { RowFilterState } from './row-filter.ts';

/**
 * With one copy of the data every deleted head may be purged as soon as nothing older lies below it. Shared rows keep
 * theirs: a copy that missed the deletion would bring the row back (DESIGN.md, section 8).
 */
export function rowFilterState(state: KeyspaceState, isShared: boolean): RowFilterState {
  return {
    flushMarks: state.durableFlushMarks(),
    slotMarks: state.durableSlotMarks(),
    floor: isShared ? 0 : Number.MAX_SAFE_INTEGER,
  };
}
