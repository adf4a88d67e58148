/** What an attempt of a transaction asks of row-locking.ts: its rows in their order, its lock and its deadline. */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';
import type { LockingDeps, Wanted } from './row-locking.ts';
import type { TransactionRun } from './transaction-run.ts';

export const SORTED_AT_ONCE = 4_096;

const IGNORE = (): void => undefined;

export class WantedLocks implements Wanted {
  readonly lock: RowLock;
  readonly marks: Wanted['marks'];
  readonly locked: Wanted['locked'];
  readonly lacked: Wanted['lacked'];
  readonly isLeased: Wanted['isLeased'];
  private readonly transaction: TransactionRun;

  constructor(lock: RowLock, transaction: TransactionRun) {
    this.lock = lock;
    this.marks = transaction.rows;
    this.locked = transaction.locked ?? IGNORE;
    this.lacked = transaction.lacked;
    this.isLeased = transaction.isLeased;
    this.transaction = transaction;
  }

  get deadlineMs(): number {
    return deadlineOf(this.transaction);
  }
}

export function deadlineOf({ deadlineMs, inParts }: TransactionRun): number {
  return inParts === undefined ? deadlineMs : Math.max(deadlineMs, inParts.deadlineMs);
}

/** Sorts names in several ticks. They begin with their slot, so they fall into buckets of about equal size. */
export async function sortedNames(deps: Pick<LockingDeps, 'sleep'>, names: Iterable<RowName>): Promise<RowName[]> {
  const buckets = Array.from({ length: 256 }, (): RowName[] => []);
  await deps.sleep(0);
  for (const name of names) (buckets[name.charCodeAt(0)] as RowName[]).push(name);
  for (const bucket of buckets) if (bucket.length > 0) await deps.sleep(0).then(() => bucket.sort());
  return buckets.flat();
}
