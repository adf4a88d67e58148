/** What an attempt of a transaction asks of row-locking.ts: its rows in their order, its lock and its deadline. */

import { pushAll } from '../../util/arrays.ts';
import { forEachInSlices } from '../../util/in-slices.ts';
import type { RowMark } from '../../keyspace/rows/row.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';
import type { LockingDeps, Wanted } from './row-locking.ts';
import type { TransactionRun } from './transaction-run.ts';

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

/** Copies the rows of a transaction in several ticks. */
export async function copiedRows(
  deps: Pick<LockingDeps, 'sleep'>,
  rows: Wanted['marks'],
): Promise<Map<RowName, readonly RowMark[]>> {
  const copy = new Map<RowName, readonly RowMark[]>();
  await forEachInSlices(
    rows,
    () => deps.sleep(0),
    ([row, marks]) => copy.set(row, marks),
  );
  // The caller goes on to queue for all rows, which must happen in one tick.
  await deps.sleep(0);
  return copy;
}

/** Sorts names in several ticks. They begin with their slot, so they fall into buckets of about equal size. */
export async function sortedNames(deps: Pick<LockingDeps, 'sleep'>, names: Iterable<RowName>): Promise<RowName[]> {
  const rest = (): Promise<void> => deps.sleep(0);
  const buckets = Array.from({ length: 256 }, (): RowName[] => []);
  const sorted: RowName[] = [];
  await rest();
  await forEachInSlices(names, rest, (name) => (buckets[name.charCodeAt(0)] as RowName[]).push(name));
  for (const bucket of buckets) if (bucket.length > 0) await rest().then(() => pushAll(sorted, bucket.sort()));
  return sorted;
}
