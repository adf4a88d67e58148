/** Makes sure that a write can be found in its key's lineage. */

import { isLinkedType } from '../../keyspace/rows/head.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import { isDeletedState, modifiedState } from '../../keyspace/state/row-state.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';

/**
 * Sets the state's modification version to `ballot` if the handler has not done so. Consumer group commands leave a
 * stream's modification version unchanged, so that WATCH ignores them. But the search for the outcome of a write
 * goes by that version. It would miss such a command, which could then be applied twice.
 */
export function traceable(state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
  if (state === undefined || isDeletedState(state) || equalVersions(modifiedOf(state), ballot)) return state;
  // In a linked row only the link's bookkeeping leaves the version unchanged, and that is safe to repeat.
  return isLinkedType(state[1] as number) ? state : modifiedState(state, ballot);
}
