/** Reading a record at once or, if it is not in memory, from disk. */

import { Found, lookup, type Store } from '../../engine/store.ts';

/** A copy of the value of `key`, read from disk if need be. */
export async function readNow(store: Store, key: Uint8Array): Promise<Uint8Array | undefined> {
  const found = new Found();
  for (;;) {
    const outcome = store.get(key, key.length, found);
    if (outcome === lookup.FOUND) return found.bytes.slice(found.start, found.end);
    if (outcome === lookup.ABSENT) return undefined;
    await store.fetch(key);
  }
}
