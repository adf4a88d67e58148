/**
 * Queues this node's transactions by row, first come first served, so that they do not run into one another's locks.
 * Locks of other nodes' transactions are discovered at the rows themselves.
 *
 * A transaction that arrives while the last entry in the queue of its rows is still waiting may join that entry. All
 * transactions of an entry run as one batch (transaction-batch.ts).
 *
 * Invariant: an entry waits only for entries that were opened before it, so there is no deadlock. A transaction does
 * not queue for rows that it discovers later.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';

/**
 * The maximum number of transactions, and of rows, in one queue entry. An entry's transactions run as one batch, and a
 * larger batch would run for too long.
 */
const MAX_GATHERED = 128;
const MAX_GATHERED_ROWS = 2048;

/** A transaction's place at the front of this node's queues for its rows. Later transactions wait until it leaves. */
export interface Ticket {
  /** Lets the next transactions work on the rows. */
  leave(): void;
  /** Extends the ticket to further rows, except those that other transactions are using or waiting for. */
  add(names: Iterable<RowName>): void;
}

class QueueEntry<T> implements Ticket {
  readonly number: number;
  readonly rows: RowName[] = [];
  /** The queue entries directly ahead of this one, which must leave their rows before this entry may run. */
  readonly before = new Set<QueueEntry<T>>();
  /**
   * The transactions that share this queue entry. It is undefined if the entry does not accept further transactions.
   */
  gathered: T[] | undefined = undefined;
  readonly left: Promise<void>;
  private readonly last: Map<RowName, QueueEntry<T>>;
  private end = (): void => undefined;

  constructor(number: number, last: Map<RowName, QueueEntry<T>>) {
    this.number = number;
    this.last = last;
    this.left = new Promise((resolve) => {
      this.end = resolve;
    });
  }

  mayJoin(rows: number): boolean {
    const { gathered } = this;
    return gathered !== undefined && gathered.length < MAX_GATHERED && this.rows.length + rows <= MAX_GATHERED_ROWS;
  }

  /** Appends this entry to the queues of these rows. Requires: no entry that was opened later is queued for them. */
  queueFor(names: Iterable<RowName>): void {
    for (const row of names) {
      const earlier = this.last.get(row);
      if (earlier === this) continue;
      if (earlier !== undefined) this.before.add(earlier);
      this.last.set(row, this);
      this.rows.push(row);
    }
  }

  add(names: Iterable<RowName>): void {
    for (const row of names) if (!this.last.has(row)) this.queueFor([row]);
  }

  leave(): void {
    for (const row of this.rows) if (this.last.get(row) === this) this.last.delete(row);
    this.end();
  }

  /**
   * Waits until all entries in `before` have left their rows, including entries that are added to `before` during the
   * wait. Returns the transactions that share this entry.
   */
  async reach(): Promise<readonly T[]> {
    for (const earlier of this.before) await earlier.left;
    this.before.clear();
    const { gathered = [] } = this;
    this.gathered = undefined;
    return gathered;
  }
}

export class RowQueue<T> {
  /** The last entry in each row's queue. */
  private readonly last = new Map<RowName, QueueEntry<T>>();
  private opened = 0;

  /** Whether no transaction is using or waiting for any of these rows. */
  isFree(names: Iterable<RowName>): boolean {
    for (const row of names) if (this.last.has(row)) return false;
    return true;
  }

  /** Waits until all earlier transactions have left the rows. Returns undefined if `tooLate` resolves first. */
  async enter(names: Iterable<RowName>, tooLate: () => Promise<void>): Promise<Ticket | undefined> {
    const entry = this.open(names);
    if (entry.before.size === 0) return entry;
    const reached = entry.reach();
    if (await Promise.race([reached.then(() => true), tooLate().then(() => false)])) return entry;
    // The caller has timed out, but its entry stays queued until the earlier entries have left. Later entries wait only
    // for this entry, and would otherwise overtake the earlier ones.
    void reached.then(() => entry.leave());
    return undefined;
  }

  /**
   * Queues the transaction `one` for these rows. If the newest entry for any of the rows can take another transaction,
   * `one` joins that entry and the result is undefined. Otherwise the result is a new entry. The caller must then await
   * the new entry's `reach`, and run all transactions that it returns.
   */
  gather(names: readonly RowName[], one: T): (Ticket & { reach(): Promise<readonly T[]> }) | undefined {
    let newest: QueueEntry<T> | undefined;
    for (const row of names) {
      const entry = this.last.get(row);
      if (entry !== undefined && (newest === undefined || entry.number > newest.number)) newest = entry;
    }
    if (newest?.mayJoin(names.length) === true) {
      newest.gathered?.push(one);
      newest.queueFor(names);
      return undefined;
    }
    const entry = this.open(names);
    entry.gathered = [one];
    return entry;
  }

  private open(names: Iterable<RowName>): QueueEntry<T> {
    const entry = new QueueEntry<T>(this.opened++, this.last);
    entry.queueFor(names);
    return entry;
  }
}
