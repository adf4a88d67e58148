/** Resolves in the background the locks of two-phase commit that other requests have run into. */

import type { RowName } from '../keyspace/rows/row-name.ts';
import type { RowLock } from '../keyspace/state/row-lock.ts';
import type { LockWaiters } from '../repl/transactions/lock-waiters.ts';
import type { Transactions } from '../repl/transactions/transaction.ts';

const TIMEOUT_MS = 2_000;

export class MetLocks {
  private readonly protocol: Transactions;
  private readonly waiters: LockWaiters;
  private readonly nowMs: () => number;
  /** The rows whose locks hold up transactions under a lease of this node. */
  private readonly watched = new Set<RowName>();

  constructor(protocol: Transactions, waiters: LockWaiters, nowMs: () => number) {
    this.protocol = protocol;
    this.waiters = waiters;
    this.nowMs = nowMs;
    waiters.onOldLock.listen((row, lock) => void this.endIfLeftOver(row, lock));
  }

  end(row: RowName, lock: RowLock): Promise<unknown> {
    return this.protocol.resolveLock(row, lock, this.nowMs() + TIMEOUT_MS);
  }

  /** Waits for the lock as a write would, and resolves it if that is in vain. */
  async watch(row: RowName, lock: RowLock): Promise<void> {
    if (this.watched.has(row)) return;
    this.watched.add(row);
    try {
      if (!(await this.waiters.wait(row, 'transaction', TIMEOUT_MS, lock))) await this.end(row, lock);
    } finally {
      this.watched.delete(row);
    }
  }

  /** Unlike `end`, this never aborts a transaction that is still running. */
  private async endIfLeftOver(row: RowName, lock: RowLock): Promise<void> {
    const deadlineMs = this.nowMs() + TIMEOUT_MS;
    // The caller may be in the middle of a write.
    await Promise.resolve();
    const decision = await this.protocol.decisionOf(lock, deadlineMs);
    if (typeof decision === 'object') await this.protocol.resolveLock(row, lock, deadlineMs);
  }
}
