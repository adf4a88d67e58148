/** Reads one record, waiting for the disk if necessary. */

import { Found, lookup, type Store } from '../../engine/store.ts';

/** Returns a copy of the value of `key`, or undefined if there is none. */
export async function readNow(store: Store, key: Uint8Array): Promise<Uint8Array | undefined> {
  const found = new Found();
  for (;;) {
    const outcome = store.get(key, key.length, found);
    if (outcome === lookup.FOUND) return found.bytes.slice(found.start, found.end);
    if (outcome === lookup.ABSENT) return undefined;
    await store.fetch(key);
  }
}
