/**
 * Streams whose last id is being read for an `XREAD BLOCK … $`. That takes a round trip, and an XADD that overtook the read would
 * count as an old entry. So writes to such a key that arrive at this node meanwhile wait for the read, and take effect after the
 * XREAD, as they do on a single server.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';

export class StartingPoints {
  private readonly reads = new Map<RowName, Set<Promise<unknown>>>();

  get isEmpty(): boolean {
    return this.reads.size === 0;
  }

  /** Returns the result of `reading`; until then writes to these rows wait. */
  async during<T>(rows: readonly RowName[], reading: Promise<T>): Promise<T> {
    const { reads } = this;
    for (const row of rows) reads.set(row, (reads.get(row) ?? new Set()).add(reading));
    try {
      return await reading;
    } finally {
      for (const row of rows) {
        reads.get(row)?.delete(reading);
        if (reads.get(row)?.size === 0) reads.delete(row);
      }
    }
  }

  /** Settles when the reads of these rows that are in progress now have ended. Returns undefined if there are none. */
  whenRead(rows: readonly RowName[]): Promise<void> | undefined {
    const reads = rows.flatMap((row) => [...(this.reads.get(row) ?? [])]);
    return reads.length === 0 ? undefined : Promise.allSettled(reads).then(() => undefined);
  }
}
