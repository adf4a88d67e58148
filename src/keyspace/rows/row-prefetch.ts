/** Announces upcoming lookups to the store, so that their cache misses overlap. */

import type { Store } from '../../engine/store.ts';
import { maxHeadLength, writeHeadKeyOf } from './row-key.ts';

/** Rows with longer head keys are not announced. */
const MAX_HEAD_BYTES = 256;

/** Ranges of one buffer. */
export interface Ranges {
  readonly bytes: Uint8Array;
  readonly count: number;
  readonly starts: ArrayLike<number>;
  readonly ends: ArrayLike<number>;
}

export class RowPrefetch {
  private readonly store: Pick<Store, 'expect' | 'touchExpected'>;
  private readonly head = new Uint8Array(MAX_HEAD_BYTES);

  constructor(store: RowPrefetch['store']) {
    this.store = store;
  }

  /** Announces the rows of these keys in a physical database: every `step`th key, starting at `first`. */
  expect(database: number, keys: Ranges, first = 0, step = 1): void {
    const { head, store } = this;
    const { bytes, count, starts, ends } = keys;
    for (let i = first; i < count; i += step) {
      const start = starts[i] as number;
      const end = ends[i] as number;
      if (maxHeadLength(end - start) > MAX_HEAD_BYTES) continue;
      store.expect(head, writeHeadKeyOf(head, 0, database, bytes, start, end));
    }
    store.touchExpected();
  }
}
