/** Reads the first keys of a range of the store, for sweepers. */

import { copyOf } from '../../util/bytes.ts';
import { type CursorOptions, lookup, type Store } from '../../engine/store.ts';

/** Tombstones skipped per tick, which takes about a millisecond. */
const MAX_PASSED = 10_000;

/** Returns copies of up to `most` keys, in order. Waits for blocks that are not in memory. Throws `EngineError`. */
export async function firstKeys(store: Store, range: CursorOptions, most: number): Promise<Uint8Array[]> {
  const keys: Uint8Array[] = [];
  const cursor = store.cursor({ mostPassed: MAX_PASSED, ...range, headersOnly: true });
  try {
    while (keys.length < most) {
      const step = cursor.next();
      if (step === lookup.MISS) await cursor.load();
      else if (step === lookup.ABSENT) break;
      else keys.push(copyOf(cursor.key));
    }
  } finally {
    cursor.close();
  }
  return keys;
}
