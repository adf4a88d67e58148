/**
 * Finds values that are too large to replicate, because they are stored in one record that would not fit into a bus
 * message: JSON documents, and strings that an earlier release has written. (Collections and strings in pieces are
 * copied in parts, so they have no such limit.) A standalone node lets no other node join while it has such a value.
 */

import { textOf } from '../../util/bytes.ts';
import { lookup, type Store } from '../../engine/store.ts';
import { tickEnd, type Env } from '../../env/env.ts';
import { hasElements, Head, readHead, rowType } from '../../keyspace/rows/head.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import {
  databaseOfHead,
  EXPIRY_PREFIX,
  headEnd,
  keyOfHead,
  slotOfHead,
  SYSTEM_DATABASE,
} from '../../keyspace/rows/row-key.ts';

/** The number of records scanned in one tick of the event loop, which takes about a millisecond. */
const CELLS_IN_TICK = 2_000;

export interface LargeRow {
  readonly database: number;
  /** The key, decoded as UTF-8. */
  readonly key: string;
  /** The size of the row's records, including deleted ones that have not been collected yet. */
  readonly bytes: number;
}

/**
 * Returns the first live value that is stored in a single record and exceeds `maxBytes`, or undefined if there is none.
 * A value that grows during the scan may be missed. Rejects with an `EngineError` if a read fails.
 */
export async function findLargeRow(
  deps: { readonly store: Store; readonly timers: Env['timers']; readonly keyspace: Pick<Keyspace, 'isFlushed'> },
  maxBytes: number,
): Promise<LargeRow | undefined> {
  const { store, timers, keyspace } = deps;
  const head = new Head();
  const cursor = store.cursor({ upper: Uint8Array.of(EXPIRY_PREFIX >> 8, EXPIRY_PREFIX & 0xff), headersOnly: true });
  let bytes = 0;
  let isLive = false;
  try {
    for (let count = 1; ; count++) {
      const step = cursor.next();
      if (step === lookup.ABSENT) return undefined;
      if (step === lookup.MISS) await cursor.load();
      else {
        const { key, value } = cursor;
        const end = headEnd(key);
        if (end === key.length) {
          readHead(head, value, 0, value.length);
          const database = databaseOfHead(key);
          const isFlushed = keyspace.isFlushed(database, slotOfHead(key), head.stamp, head.actor);
          isLive =
            head.type !== rowType.DELETED && !hasElements(head.type) && database !== SYSTEM_DATABASE && !isFlushed;
          bytes = 0;
        }
        bytes += key.length - end + cursor.valueLength;
        if (isLive && bytes > maxBytes) {
          return { database: databaseOfHead(key), key: textOf(keyOfHead(key.subarray(0, end))), bytes };
        }
      }
      if (count % CELLS_IN_TICK === 0) await tickEnd(timers);
    }
  } finally {
    cursor.close();
  }
}
