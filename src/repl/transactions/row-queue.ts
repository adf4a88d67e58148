/**
 * Lets the transactions of this node at their rows one after another, in the order in which they came. That spares
 * them each other's locks; locks of other nodes are met at the rows themselves.
 *
 * Those that wait may gather: who comes when the last in the queue of its rows still waits takes the same place, and they
 * run together (transaction-batch.ts).
 *
 * Invariant: a place waits only for places that were opened before it, so no two wait for each other. For rows that a
 * transaction learns of later it does not wait.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';

/** Transactions that may gather in one place, and rows that they may name: more would run for too long at once. */
const MAX_GATHERED = 128;
const MAX_GATHERED_ROWS = 2048;

/** A transaction's turn at its rows. */
export interface Ticket {
  /** Lets the next ones at the rows. */
  leave(): void;
  /** Others that come now wait for these rows too, unless somebody is at them already. */
  add(names: Iterable<RowName>): void;
}

class Place<T> implements Ticket {
  readonly number: number;
  readonly rows: RowName[] = [];
  /** Places that must be left first. */
  readonly before = new Set<Place<T>>();
  /** Those that have gathered here; undefined: nobody may join. */
  gathered: T[] | undefined = undefined;
  readonly left: Promise<void>;
  private readonly last: Map<RowName, Place<T>>;
  private end = (): void => undefined;

  constructor(number: number, last: Map<RowName, Place<T>>) {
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

  /** Requires: nobody waits at these rows who came later. */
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

  /** Waits for all before it, also for those that come to be there meanwhile; returns who has gathered. */
  async reach(): Promise<readonly T[]> {
    for (const earlier of this.before) await earlier.left;
    this.before.clear();
    const { gathered = [] } = this;
    this.gathered = undefined;
    return gathered;
  }
}

export class RowQueue<T> {
  /** By row, the last place in its queue. */
  private readonly last = new Map<RowName, Place<T>>();
  private opened = 0;

  /** Whether nobody is at these rows. */
  isFree(names: Iterable<RowName>): boolean {
    for (const row of names) if (this.last.has(row)) return false;
    return true;
  }

  /** Waits until everybody before it has left; undefined: `tooLate` settled first. */
  async enter(names: Iterable<RowName>, tooLate: () => Promise<void>): Promise<Ticket | undefined> {
    const place = this.open(names);
    if (place.before.size === 0) return place;
    const reached = place.reach();
    if (await Promise.race([reached.then(() => true), tooLate().then(() => false)])) return place;
    // Those behind it still wait for those before it.
    void reached.then(() => place.leave());
    return undefined;
  }

  /**
   * Joins those that wait for any of these rows, if it may. Else it opens a place, which is returned once: the caller has to
   * wait for its turn, and to run all who have gathered by then.
   */
  gather(names: readonly RowName[], one: T): (Ticket & { reach(): Promise<readonly T[]> }) | undefined {
    let newest: Place<T> | undefined;
    for (const row of names) {
      const place = this.last.get(row);
      if (place !== undefined && (newest === undefined || place.number > newest.number)) newest = place;
    }
    if (newest?.mayJoin(names.length) === true) {
      newest.gathered?.push(one);
      newest.queueFor(names);
      return undefined;
    }
    const place = this.open(names);
    place.gathered = [one];
    return place;
  }

  private open(names: Iterable<RowName>): Place<T> {
    const place = new Place<T>(this.opened++, this.last);
    place.queueFor(names);
    return place;
  }
}
