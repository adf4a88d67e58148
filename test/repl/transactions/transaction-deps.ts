/** What tests of transactions run in. */

import { rowType } from '../../../src/keyspace/rows/head.ts';
import type { RowName } from '../../../src/keyspace/rows/row-name.ts';
import type { RowLock } from '../../../src/keyspace/state/row-lock.ts';
import { applyRowOp, type RowOp, type RowOpResult } from '../../../src/repl/transactions/row-op.ts';
import { encodeRowState } from '../../../src/keyspace/state/row-state.ts';
import type { TransactionDeps } from '../../../src/repl/transactions/transaction.ts';
import { ZERO_VERSION, type Version } from '../../../src/keyspace/versions/version.ts';

export const ROW: RowName = '\0\x01\0a\0';
export const OTHER: RowName = '\0\x02\0b\0';

export function stateOf(text: string): Uint8Array {
  const modified = { stamp: 5, actor: 1 };
  return encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified, value: Buffer.from(text) });
}

/** Registers that are always reachable, and whatever the test wants to happen before a step. */
export class World implements TransactionDeps {
  readonly rows = new Map<RowName, { version: Version; state: Uint8Array | undefined }>();
  timeMs = 1000;
  stamp = 100;
  slept = 0;
  before: (step: string, row: RowName) => void = () => {};

  async change(
    row: RowName,
    op: RowOp,
  ): Promise<{ kind: 'done'; reply: RowOpResult; version: Version } | { kind: 'uncertain' }> {
    this.before(op.kind, row);
    return { kind: 'done', reply: this.apply(row, op), version: { stamp: this.stamp, actor: 9 } };
  }

  apply(row: RowName, op: RowOp): RowOpResult {
    const version = { stamp: ++this.stamp, actor: 9 };
    const { state, result } = applyRowOp(op, this.rows.get(row)?.state, version, this.timeMs);
    this.rows.set(row, { version, state });
    return result;
  }

  async read(
    row: RowName,
  ): Promise<{ kind: 'done'; version: Version; state: Uint8Array | undefined } | { kind: 'no-quorum' }> {
    this.before('read', row);
    return { kind: 'done', ...(this.rows.get(row) ?? { version: ZERO_VERSION, state: undefined }) };
  }

  hasCopy(row: RowName): boolean {
    return this.copyOf(row) !== undefined;
  }

  copyOf: TransactionDeps['copyOf'] = () => undefined;
  isGone: (lock: RowLock) => boolean = () => false;

  nowMs(): number {
    return this.timeMs;
  }

  stampMs(): number {
    return this.wallMs();
  }

  wallMs(): number {
    return this.timeMs;
  }

  random(): number {
    return 0.5;
  }

  /** A long wait ends when nothing else goes on any more. */
  async sleep(ms: number): Promise<void> {
    if (++this.slept > 10_000) await new Promise(() => undefined);
    if (ms >= 50) for (let i = 0; i < 200; i++) await new Promise((resolve) => setImmediate(resolve));
    else this.timeMs += ms;
  }

  newId(): Version {
    return { stamp: ++this.stamp, actor: 9 };
  }

  homeSlot(): number {
    return 7;
  }
}

export const lockOf = (stamp: number, deadlineMs = 1e9): RowLock => ({
  id: { stamp, actor: 3 },
  slot: 7,
  lane: 0,
  deadlineMs,
});
