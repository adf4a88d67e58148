/** Reads that make many lookups and scans in one collection, and must see it as it was at one moment. */

import { CellElements } from '../../keyspace/cells/element-cells.ts';
import { Elements } from '../../keyspace/cells/elements.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { copyOf } from '../../util/bytes.ts';
import type { Sliced } from '../sliced.ts';

export type SlicedRead<T> = (elements: Elements) => Sliced<T>;

/** Runs the read on a snapshot, which is taken in the first slice. Requires: row.live. */
export function* readSnapshot<T>(view: View, row: Row, read: SlicedRead<T>): Sliced<T> {
  const elements = view.lastingElements(row);
  const { base, count, meta, dropped } = elements;
  if (!(base instanceof CellElements)) return yield* read(elements);
  const staged = elements.staged.map((change) => ({ ...change }));
  const snapshot = base.snapshot();
  try {
    return yield* read(new Elements(row, base.detached(snapshot), count, copyOf(meta), { staged, dropped }));
  } finally {
    snapshot.release();
  }
}

/**
 * Runs the read within this tick. After a `Miss` it continues only to fill the cache, because the handler would
 * otherwise restart for every block. Requires: row.live.
 */
export function readAtOnce<T>(view: View, row: Row, read: SlicedRead<T>): T {
  const elements = view.elements(row);
  const reader = elements.base instanceof CellElements ? elements.readerOn(elements.base.detached()) : elements;
  const slices = read(reader);
  for (;;) {
    const step = slices.next();
    elements.shadowed = reader.shadowed;
    if (step.done === true) return step.value;
    const wait = step.value;
    if (wait === undefined) continue;
    const loaded = fillCache(slices, wait, view.keyspace.cells.rest);
    // `load` may never be called; see `inOneGo`.
    loaded.catch(() => undefined);
    throw new Miss(() => loaded);
  }
}

async function fillCache(slices: Sliced<unknown>, missed: Promise<void>, rest: () => Promise<void>): Promise<void> {
  try {
    await missed;
    try {
      for (let step = slices.next(); step.done !== true; step = slices.next()) await (step.value ?? rest());
    } catch {
      // The collection may have changed under the read. The handler meets any real fault when it runs again.
    }
  } finally {
    slices.return(undefined);
  }
}

/** Repeats a lookup until it does not throw `Miss`. */
export function* whenLoaded<T>(lookUp: () => T): Sliced<T> {
  for (;;) {
    try {
      return lookUp();
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      yield thrown.load();
    }
  }
}
