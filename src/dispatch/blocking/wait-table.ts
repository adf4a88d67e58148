/**
 * Which waiters wait for which rows, and which rows are to be tried because they have changed. Pure: it knows neither
 * clients nor time, and only says whose turn it is.
 *
 * Invariants:
 * - The waiters of a row are in order of arrival, whatever else they wait for.
 * - A changed row with waiters is `ready` until `nextReady` has taken it, so no wake-up is lost. A row is ready only
 *   once however often it changes; the one that changed first is taken first.
 * - A held row is not taken, since it is being tried already. After its release it is taken if it has changed
 *   meanwhile.
 * - Rows without waiters are not remembered.
 */

export class WaitTable<W> {
  private readonly byRow = new Map<string, Set<W>>();
  private readonly rowsOf = new Map<W, readonly string[]>();
  /** In the order in which they became ready. */
  private readonly ready = new Set<string>();
  private readonly held = new Set<string>();

  /** Number of waiters. */
  get count(): number {
    return this.rowsOf.size;
  }

  /** Number of rows with waiters. */
  get rowCount(): number {
    return this.byRow.size;
  }

  get hasHeldRows(): boolean {
    return this.held.size > 0;
  }

  waits(waiter: W): boolean {
    return this.rowsOf.has(waiter);
  }

  has(row: string): boolean {
    return this.byRow.has(row);
  }

  /** The rows with waiters. */
  rows(): IterableIterator<string> {
    return this.byRow.keys();
  }

  /** Every waiter, in order of arrival. */
  waiters(): IterableIterator<W> {
    return this.rowsOf.keys();
  }

  /** Adds a waiter at the end of the queues of its rows. Requires: it is not waiting yet. */
  add(waiter: W, rows: readonly string[]): void {
    const distinct = [...new Set(rows)];
    this.rowsOf.set(waiter, distinct);
    for (const row of distinct) {
      const queue = this.byRow.get(row);
      if (queue === undefined) this.byRow.set(row, new Set([waiter]));
      else queue.add(waiter);
    }
  }

  /** Returns true if it was waiting. */
  remove(waiter: W): boolean {
    const rows = this.rowsOf.get(waiter);
    if (rows === undefined) return false;
    this.rowsOf.delete(waiter);
    for (const row of rows) {
      const queue = this.byRow.get(row) as Set<W>;
      queue.delete(waiter);
      if (queue.size > 0) continue;
      this.byRow.delete(row);
      this.ready.delete(row);
    }
    return true;
  }

  /** Rows have new names: `rowsOf` returns those of each waiter. Every row becomes ready. */
  rename(rowsOf: (waiter: W) => readonly string[]): void {
    const waiters = [...this.rowsOf.keys()];
    for (const waiter of waiters) this.remove(waiter);
    for (const waiter of waiters) this.add(waiter, rowsOf(waiter));
    for (const row of this.byRow.keys()) this.ready.add(row);
  }

  /** The row has changed. */
  changed(row: string): void {
    if (this.byRow.has(row)) this.ready.add(row);
  }

  /** Takes the next row to try. Returns undefined if none is ready, or all that are ready are held. */
  nextReady(): string | undefined {
    for (const row of this.ready) {
      if (this.held.has(row)) continue;
      this.ready.delete(row);
      return row;
    }
    return undefined;
  }

  /** The waiters of the row in order; it may change during the iteration. */
  waitersOf(row: string): Iterable<W> {
    return this.byRow.get(row) ?? [];
  }

  /** Trying the row takes time: it is not taken again until it is released. */
  hold(row: string): void {
    this.held.add(row);
  }

  release(row: string): void {
    this.held.delete(row);
  }
}
