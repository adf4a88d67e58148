/**
 * Ends the transactions that were in progress when a node of the former cluster died: a backup has the locks on their
 * rows, and what was decided (keyspace/state/row-lock.ts). What was committed is written, and every lock removed.
 */

import { lookup, type Store } from '../../engine/store.ts';
import { HeldRows } from '../../repl/owner/held-rows.ts';
import { OwnerRows } from '../../repl/owner/owner-rows.ts';
import { decodeRowState, encodeRowState, isLockedState, lockOfState } from '../../keyspace/state/row-state.ts';
import { wholeState } from '../../keyspace/state/row-whole.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import { PromiseTable } from '../../repl/register/promise-table.ts';
import { type Version, ZERO_VERSION, compareVersions } from '../../keyspace/versions/version.ts';
import { ELEMENT_HEADER, Head, headFlag, readHead, rowType } from '../../keyspace/rows/head.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { readNow } from '../../keyspace/rows/read-now.ts';
import { elementKey } from '../../keyspace/rows/row-key.ts';
import { applyRowOp, type Decision, decisionAt } from '../../repl/transactions/row-op.ts';
import { transactionRecordRow, type RowLock } from '../../keyspace/state/row-lock.ts';
import { printable } from '../tool.ts';
import type { RowSource } from './row-source.ts';

export class LockEnding {
  private readonly sources: readonly RowSource[];
  private readonly store: Store;
  private readonly rows: OwnerRows;
  private stamp: number;

  /** `stamp`: above all versions in the backup. */
  constructor(options: { sources: readonly RowSource[]; store: Store; state: KeyspaceState; stamp: number }) {
    const { store, state } = options;
    this.sources = options.sources;
    this.store = store;
    this.stamp = options.stamp;
    const remembered = new HeldRows(store, new PromiseTable({ promisedBefore: ZERO_VERSION }).rows);
    this.rows = new OwnerRows({ store, state, remembered, newGeneration: () => this.nextStamp() });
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
    // Others may have used the store's memory meanwhile.
    if (!read()) return false;
    const ballot: Version = { stamp: this.nextStamp(), actor: lock.id.actor };
    const whole = (state: Uint8Array): Uint8Array => wholeState(store, row, state);
    const { state } = applyRowOp({ kind: 'apply', lock, write }, rows.stateRead, ballot, 0, whole);
    rows.apply(ballot, state === undefined ? undefined : decodeRowState(state));
    return true;
  }

  /** What the newest copy of the transaction's lane says. Whatever is not decided never happened. */
  private async decisionOf(lock: RowLock): Promise<Decision> {
    const row = transactionRecordRow(lock);
    const key = Buffer.from(row, 'latin1');
    let newest: { readonly source: RowSource; readonly head: Head } | undefined;
    for (const source of this.sources) {
      const bytes = source.owns(slotOfRow(row)) ? await readNow(source.store, key) : undefined;
      if (bytes === undefined) continue;
      const head = new Head();
      readHead(head, bytes, 0, bytes.length);
      if (newest === undefined || compareVersions(head, newest.head) > 0) newest = { source, head };
    }
    if (newest === undefined || newest.head.type === rowType.DELETED) return { kind: 'aborted' };
    const { source, head } = newest;
    let value = (head.bytes as Uint8Array).subarray(head.valueStart, head.valueEnd);
    if ((head.flags & headFlag.APART) !== 0) {
      const element = await readNow(source.store, elementKey(key, key.length));
      if (element === undefined) throw new Error(`the transaction record ${printable(key)} is missing from the backup`);
      value = element.subarray(ELEMENT_HEADER);
    }
    const modified = { stamp: head.modifiedStamp, actor: head.modifiedActor };
    const decision = decisionAt(encodeRowState({ type: head.type, expiresAtMs: 0, modified, value }), lock);
    return typeof decision === 'string' ? { kind: 'aborted' } : decision;
  }

  private nextStamp(): number {
    return ++this.stamp;
  }
}
