/** Finds cells that no head refers to. None may remain once the collector has done its work. */

import { lookup, type Store } from '../../src/engine/store.ts';
import { EXPIRY_PREFIX, headEnd } from '../../src/keyspace/rows/row-key.ts';

const GENERATION_BYTES = 8;

/** Returns the number of such cells for each row that has any, by the row's head key. */
export async function strayCellsOf(store: Pick<Store, 'cursor'>): Promise<Map<string, number>> {
  const upper = Uint8Array.of(EXPIRY_PREFIX >> 8, EXPIRY_PREFIX & 0xff);
  const cursor = store.cursor({ lower: Uint8Array.of(0), upper });
  const stray = new Map<string, number>();
  let head = { row: '', value: Buffer.alloc(0) };
  try {
    for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
      if (step === lookup.MISS) {
        await cursor.load();
        continue;
      }
      const key = Buffer.from(cursor.key);
      const end = headEnd(key);
      const row = key.toString('latin1', 0, end);
      if (end === key.length) head = { row, value: Buffer.from(cursor.value) };
      else if (key.length > end + 1 + GENERATION_BYTES) {
        const generation = key.subarray(end + 1, end + 1 + GENERATION_BYTES);
        if (head.row !== row || !head.value.includes(generation)) stray.set(row, (stray.get(row) ?? 0) + 1);
      }
    }
  } finally {
    cursor.close();
  }
  return stray;
}
