/** Walks over the keys of an ordered prefix (keyspace/order/), for KV.RANGE, KEYS and SCAN. */

import { MAX_PAGE_KEYS, type OrderedQuery } from '../../keyspace/order/key-range.ts';
import type { RowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { Pacer } from '../../util/budget.ts';
import { bytesOf } from '../../util/bytes.ts';
import type { Sliced } from '../sliced.ts';

/** Bounds are sent to the replicas, so a range with longer ones goes slot by slot. */
const MAX_BOUNDS_BYTES = 256 * 1024;

export interface OrderedWalk extends OrderedQuery {
  /** Roughly how many keys the caller wants. */
  readonly wanted: number;
  /** The walk stops after about this many entries, even if none of their keys exists. */
  readonly mostEntries: number;
}

/**
 * Calls `visit` for each key until it returns false. The result names the key after which the walk has stopped, unless
 * it has reached the end. Returns undefined if the range is not ordered. That may turn out after some visits, and the
 * caller then starts over slot by slot.
 */
export function* walkInOrder(
  view: View,
  walk: OrderedWalk,
  visit: (key: Uint8Array, type: RowType) => boolean,
): Sliced<{ readonly last: ByteText | undefined } | undefined> {
  const { from, to = '' } = walk.range;
  if (from.length + to.length > MAX_BOUNDS_BYTES) return undefined;
  const pages = view.keysInOrder(walk);
  if (pages === undefined) return undefined;
  const pacer = new Pacer();
  try {
    for (let count = walk.wanted, entries = 0; ; count *= 2) {
      count = Math.min(count, MAX_PAGE_KEYS);
      const page = yield* pages.next(count);
      if (page === undefined) return undefined;
      for (const { key, type } of page.keys) {
        if (pacer.isDue) yield* pacer.rest(undefined);
        if (!visit(bytesOf(key), type)) return { last: key };
      }
      entries += count;
      if (page.last === undefined || entries >= walk.mostEntries) return page;
      yield* pacer.rest(undefined);
    }
  } finally {
    pages.close();
  }
}
