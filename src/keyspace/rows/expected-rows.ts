/** Tells the store which rows are about to be looked up, so that their memory is fetched in parallel. */

import type { Store } from '../../engine/store.ts';
import { maxHeadLength, writeHeadKeyOf } from './row-key.ts';

/** A row with a longer key is looked up without this. */
const MAX_HEAD_BYTES = 256;

/** Ranges of one buffer. */
export interface Ranges {
  readonly bytes: Uint8Array;
  readonly count: number;
  readonly starts: ArrayLike<number>;
  readonly ends: ArrayLike<number>;
}

export class ExpectedRows {
  private readonly store: Pick<Store, 'expect' | 'touchExpected'>;
  private readonly head = new Uint8Array(MAX_HEAD_BYTES);

  constructor(store: ExpectedRows['store']) {
    this.store = store;
  }

  /** The rows of these keys in a physical database: all of them, or every `step`th from `first` on. */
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
