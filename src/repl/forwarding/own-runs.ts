/**
 * Records the runs of a write that this node proposes itself. If another node has written the key in the meantime, the
 * register cannot report their outcome. Their modification versions are then looked for in the lineage
 * (outcome-finder.ts).
 */

import { isDeletedState } from '../../keyspace/state/row-state.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';

/** A run that has changed the key, linked to the runs before it. */
export interface OwnRun<T> {
  readonly register: RowName;
  /** If the register is the journal of a lease, a key that the run has changed. */
  readonly coveredRow?: RowName;
  readonly modified: Version;
  /** False if the run has kept the row's modification version, so that the lineage does not show it. */
  readonly isTraceable: boolean;
  readonly result: T;
  readonly earlier: OwnRun<T> | undefined;
}

/** Adds a run that has turned the state `before` into `after`. It replaces the last run if that had the same ballot. */
export function withRun<T>(
  runs: OwnRun<T> | undefined,
  run: { row: RowName; ballot: Version; before: Uint8Array | undefined; after: Uint8Array | undefined; result: T },
): OwnRun<T> | undefined {
  const { row, ballot, before, after, result } = run;
  const earlier = runs !== undefined && equalVersions(runs.modified, ballot) ? runs.earlier : runs;
  if (after === before) return earlier;
  const isTraceable = equalVersions(modifiedOf(after), ballot);
  // Only the removal of an expired row deletes it without a new version, and that may be repeated.
  if (!isTraceable && after !== undefined && isDeletedState(after)) return earlier;
  return { register: row, modified: ballot, isTraceable, result, earlier };
}

/** The runs, the newest first. */
export function listOfRuns<T>(runs: OwnRun<T> | undefined): OwnRun<T>[] {
  const list: OwnRun<T>[] = [];
  for (let run = runs; run !== undefined; run = run.earlier) list.push(run);
  return list;
}
