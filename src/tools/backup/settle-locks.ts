/**
 * Ends the transactions that were in progress when a node of the former cluster died: a backup has the locks on their
 * rows, and what was decided (keyspace/state/row-lock.ts). What was committed is written, and every lock removed.
 */

import { lookup, type Store } from '../../engine/store.ts';
import { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { CellElements } from '../../keyspace/cells/element-cells.ts';
import { copyCells } from '../../keyspace/cells/long-change.ts';
import { isUploaded } from '../../keyspace/state/row-upload.ts';
import { storedUploads } from '../../repl/replica/uploads.ts';
import { EMPTY } from '../../util/bytes.ts';
import { HeldRows } from '../../repl/replica/held-rows.ts';
import { ReplicaRows } from '../../repl/replica/replica-rows.ts';
import { decodeRowState, isLockedState, lockOfState, unlockedState } from '../../keyspace/state/row-state.ts';
import { wholeState } from '../../keyspace/state/row-whole.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { PromiseTable } from '../../repl/register/promise-table.ts';
import { type Version, ZERO_VERSION, equalVersions } from '../../keyspace/versions/version.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { applyRowOp, type Decision, decisionAt } from '../../repl/transactions/row-op.ts';
import { INSTALLED, transactionRecordRow, type RowLock } from '../../keyspace/state/row-lock.ts';
import { printable } from '../tool.ts';
import { newestString, type RowSource } from './row-source.ts';

export class LockEnding {
  private readonly sources: readonly RowSource[];
  private readonly store: Store;
  private readonly rows: ReplicaRows;
  private readonly rest: () => Promise<void>;
  private stamp: number;

  /** `stamp` is above all versions in the backup. `rest` waits until the store can take more writes. */
  constructor(options: {
    sources: readonly RowSource[];
    store: Store;
    state: KeyspaceState;
    stamp: number;
    rest: () => Promise<void>;
  }) {
    const { store, state } = options;
    this.sources = options.sources;
    this.store = store;
    this.stamp = options.stamp;
    this.rest = options.rest;
    const remembered = new HeldRows(store, new PromiseTable({ promisedBefore: ZERO_VERSION }).rows);
    this.rows = new ReplicaRows({ store, state, remembered, newGeneration: () => this.nextStamp() });
  }

  /** The highest stamp that was used. */
  get newest(): number {
    return this.stamp;
  }

  /** Ends the lock on a row, which was written to the store with it. */
  async end(row: RowName): Promise<void> {
    for (;;) {
      try {
        if (await this.tryToEnd(row)) return;
        await this.rows.fetch(row);
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        await thrown.load();
      }
    }
  }

  /** Returns false if something is to be fetched. */
  private async tryToEnd(row: RowName): Promise<boolean> {
    const { rows, store } = this;
    const read = (): boolean => rows.lookUpWhole(row) !== lookup.MISS && rows.readHere();
    if (!read()) return false;
    const locked = rows.stateRead;
    if (!isLockedState(locked)) return true;
    const lock = lockOfState(locked);
    const decision = await this.decisionOf(lock);
    const writes = decision.kind === 'committed' ? decision.writes : undefined;
    const write = writes?.has(row) === true ? { state: writes.get(row) } : undefined;
    const isUpload = isUploaded(write?.state, lock);
    const generation = isUpload && lock.deadlineMs !== INSTALLED ? await this.copyUpload(row, lock) : undefined;
    // Others may have used the store's memory meanwhile.
    if (!read()) return false;
    const ballot: Version = { stamp: this.nextStamp(), actor: lock.id.actor };
    const whole = (state: Uint8Array): Uint8Array => wholeState(store, row, state);
    const applied = applyRowOp({ kind: 'apply', lock, write }, rows.stateRead, ballot, 0, whole).state;
    // An uploaded value is written with its lock.
    const state = isUpload ? unlockedState(applied as Uint8Array) : applied;
    const from = generation === undefined ? undefined : { generation };
    rows.apply(ballot, state === undefined ? undefined : decodeRowState(state), undefined, from);
    return true;
  }

  /** Copies the value that the lock's transaction has uploaded for the row, and returns the generation of its cells. */
  private async copyUpload(row: RowName, { id }: RowLock): Promise<number> {
    const head = Buffer.from(row, 'latin1');
    for (const { store } of this.sources) {
      const upload = (await storedUploads(store)).find((each) => each.row === row && equalVersions(each.id, id));
      if (upload === undefined) continue;
      const stored = new CellElements(store, head, head.length, upload.generation, () => {});
      const cells = new CellsAhead({ store: this.store, head, generation: this.nextStamp(), actor: id.actor });
      for (const loaded of copyCells(stored.everyStep(), EMPTY, cells)) {
        cells.endSlice();
        await (loaded ?? this.rest());
      }
      cells.write();
      return cells.generation;
    }
    throw new Error(`the value that a transaction has written to ${printable(head)} is missing from the backup`);
  }

  /** What the newest copy of the transaction's lane says. Whatever is not decided never happened. */
  private async decisionOf(lock: RowLock): Promise<Decision> {
    const record = await newestString(this.sources, transactionRecordRow(lock));
    if (record === undefined) return { kind: 'aborted' };
    const decision = decisionAt(record, lock);
    return typeof decision === 'string' ? { kind: 'aborted' } : decision;
  }

  private nextStamp(): number {
    return ++this.stamp;
  }
}
