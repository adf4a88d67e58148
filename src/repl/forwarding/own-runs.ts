/**
 * Records the runs of a write that this node proposes itself. A run is one execution of the command's handler, so a
 * write that is retried has several. If another node has written the key in the meantime, the register cannot report
 * whether one of the runs took effect. This node then looks for the runs' modification versions in the key's recent
 * history, its lineage (outcome-finder.ts).
 */

import { isDeletedState } from '../../keyspace/state/row-state.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';

/** One execution of a write's handler that has changed the key. `earlier` edges to the previous such execution. */
export interface OwnRun<T> {
  readonly register: RowName;
  /** If `register` is the journal of a lease, this is one of the keys that the run has changed under that lease. */
  readonly coveredRow?: RowName;
  readonly modified: Version;
  /**
   * False if the run has left the row's modification version unchanged. Such a run cannot be found in the key's
   * history.
   */
  readonly isTraceable: boolean;
  readonly result: T;
  readonly earlier: OwnRun<T> | undefined;
}

/**
 * Returns the list `runs` with a new run added, which has turned the state `before` into `after`. If the newest run in
 * the list has the same ballot, the new run replaces it.
 */
export function withRun<T>(
  runs: OwnRun<T> | undefined,
  run: { row: RowName; ballot: Version; before: Uint8Array | undefined; after: Uint8Array | undefined; result: T },
): OwnRun<T> | undefined {
  const { row, ballot, before, after, result } = run;
  const earlier = runs !== undefined && equalVersions(runs.modified, ballot) ? runs.earlier : runs;
  if (after === before) return earlier;
  const isTraceable = equalVersions(modifiedOf(after), ballot);
  // A row is deleted without a new modification version only when it has expired. That deletion is safe to repeat, so
  // the run need not be recorded.
  if (!isTraceable && after !== undefined && isDeletedState(after)) return earlier;
  return { register: row, modified: ballot, isTraceable, result, earlier };
}

/** Converts the linked list of a write's executions into an array, newest first. */
export function listOfRuns<T>(runs: OwnRun<T> | undefined): OwnRun<T>[] {
  const list: OwnRun<T>[] = [];
  for (let run = runs; run !== undefined; run = run.earlier) list.push(run);
  return list;
}
