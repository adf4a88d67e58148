/**
 * Queues this node's transactions by row, first come first served, so that they do not run into one another's locks.
 * Locks of other nodes' transactions are discovered at the rows themselves.
 *
 * A transaction that arrives while the last entry in the queue of its rows is still waiting may join that entry. All
 * transactions of an entry run as one batch (transaction-batch.ts). An entry may stay open at the front of the queues,
 * while it locks its rows in advance (transaction-batcher.ts).
 *
 * Invariant: an entry waits only for entries that were opened before it, so there is no deadlock. A transaction does
 * not queue for rows that it discovers later, and an entry at the front never waits again, because it may hold locks.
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

/** A queue entry that transactions may join, until it is closed. */
export interface Gathering<T> extends Ticket {
  readonly rows: readonly RowName[];
  /** The number of transactions that have joined. */
  readonly size: number;
  /** Waits until all earlier entries have left the rows. */
  reachFront(): Promise<void>;
  /** Resolves when the entry has this many transactions, or as many as it can take. */
  fill(size: number): Promise<void>;
  /** Returns the transactions that have joined, and accepts no more. */
  close(): readonly T[];
  /** Waits until all earlier entries have left the rows, and then closes the entry. */
  reach(): Promise<readonly T[]>;
}

class QueueEntry<T> implements Gathering<T> {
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
  private isAtFront = false;
  private awaited: { readonly size: number; readonly filled: () => void } | undefined = undefined;

  constructor(number: number, last: Map<RowName, QueueEntry<T>>) {
    this.number = number;
    this.last = last;
    this.left = new Promise((resolve) => {
      this.end = resolve;
    });
  }

  get size(): number {
    return this.gathered?.length ?? 0;
  }

  /** Adds a transaction on these rows, if the entry can take it. Requires: no later entry is queued for the rows. */
  join(names: readonly RowName[], one: T): boolean {
    const { gathered, awaited } = this;
    if (gathered === undefined || gathered.length >= MAX_GATHERED) return false;
    if (this.rows.length + names.length > MAX_GATHERED_ROWS) return false;
    if (this.isAtFront && names.some((row) => (this.last.get(row) ?? this) !== this)) return false;
    this.queueFor(names);
    if (gathered.push(one) === awaited?.size) awaited.filled();
    return true;
  }

  fill(wanted: number): Promise<void> {
    const size = Math.min(wanted, MAX_GATHERED);
    return new Promise((filled) => {
      if (this.size >= size) filled();
      else this.awaited = { size, filled };
    });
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

  async reachFront(): Promise<void> {
    // The loop also sees the entries that are added to `before` during the wait.
    for (const earlier of this.before) await earlier.left;
    this.before.clear();
    this.isAtFront = true;
  }

  close(): readonly T[] {
    const { gathered = [] } = this;
    this.gathered = undefined;
    return gathered;
  }

  async reach(): Promise<readonly T[]> {
    await this.reachFront();
    return this.close();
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
  gather(names: readonly RowName[], one: T): Gathering<T> | undefined {
    let newest: QueueEntry<T> | undefined;
    for (const row of names) {
      const entry = this.last.get(row);
      if (entry !== undefined && (newest === undefined || entry.number > newest.number)) newest = entry;
    }
    if (newest?.join(names, one) === true) return undefined;
    const entry = this.open(names);
    entry.gathered = [one];
    return entry;
  }

  /** Opens an empty entry directly behind `ticket`. Returns undefined if another entry already waits for one of the rows. */
  reserve(names: readonly RowName[], ticket: Ticket): Gathering<T> | undefined {
    if (names.length === 0 || names.some((row) => this.last.get(row) !== ticket)) return undefined;
    const entry = this.open(names);
    entry.gathered = [];
    return entry;
  }

  private open(names: Iterable<RowName>): QueueEntry<T> {
    const entry = new QueueEntry<T>(this.opened++, this.last);
    entry.queueFor(names);
    return entry;
  }
}
