/**
 * Finds the values that locked rows have at one moment, from the records of their transactions. It writes nothing.
 *
 * A decision is final, so the undecided records are read again until a pass finds no further commit. The start of that
 * pass is the moment. The caller must then confirm that the rows are unchanged, since a record is reused once its
 * transaction has been applied.
 */

import { INSTALLED, type RowLock } from '../../keyspace/state/row-lock.ts';
import { isLockedState, lockOfState, unlockedState } from '../../keyspace/state/row-state.ts';
import { isUploaded } from '../../keyspace/state/row-upload.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { Decision } from '../transactions/row-op.ts';
import { writtenState } from '../transactions/row-rebase.ts';
import type { BatchRow } from '../batch/batch-row.ts';

/** Reads a transaction's record at quorum. Resolves to undefined if that fails. */
export type ReadDecision = (lock: RowLock) => Promise<Decision | 'undecided' | undefined>;

interface Holder {
  readonly lock: RowLock;
  /** Its rows, with their locked states. */
  readonly rows: Map<BatchRow, Uint8Array>;
}

export class LockedValues {
  private readonly read: ReadDecision;
  private readonly undecided = new Map<string, Holder>();

  constructor(read: ReadDecision) {
    this.read = read;
  }

  /**
   * Replaces the locked states among these rows by their present values, and updates those of earlier calls. A row whose
   * value cannot be found becomes invalid. Returns undefined if there is nothing to wait for.
   */
  resolve(rows: readonly BatchRow[]): Promise<void> | undefined {
    for (const row of rows) {
      const { before } = row;
      if (!row.isValid || !isLockedState(before)) continue;
      const lock = lockOfState(before);
      const name = `${lock.id.stamp} ${lock.id.actor}`;
      row.wasLocked = true;
      row.state = row.before = unlockedState(before);
      if (lock.deadlineMs === INSTALLED) continue;
      if (!this.undecided.has(name)) this.undecided.set(name, { lock, rows: new Map() });
      this.undecided.get(name)?.rows.set(row, before);
    }
    return this.undecided.size === 0 ? undefined : this.readUntilSteady();
  }

  private async readUntilSteady(): Promise<void> {
    const commits = await Promise.all(Array.from(this.undecided, ([name, holder]) => this.readOne(name, holder)));
    if (commits.includes(true)) await this.readUntilSteady();
  }

  /** Resolves to true if the transaction has committed. */
  private async readOne(name: string, { lock, rows }: Holder): Promise<boolean> {
    const decision = await this.read(lock);
    if (decision === 'undecided') return false;
    this.undecided.delete(name);
    if (decision?.kind === 'aborted') return false;
    for (const [row, locked] of rows) {
      const write = decision?.writes.get(row.row);
      if (decision === undefined || isUploaded(write, lock)) row.isValid = false;
      else if (decision.writes.has(row.row))
        row.state = row.before = write && writtenState(locked, write, row.version as Version, (state) => state);
    }
    return true;
  }
}
