/**
 * Deletes the entries that stale slots have left. Entries are not grouped by slot, so one sweep reads all of them, for all
 * stale slots at once. An entry is deleted in the tick in which its row is found missing.
 */

import { copyOf } from '../../util/bytes.ts';
import { readU16 } from '../../util/big-endian.ts';
import { lookup } from '../../engine/store.ts';
import { MAX_PASSED, StoredRecords } from '../../keyspace/rows/reading.ts';
import { databaseEnd, databaseOfHead, ORDER_PREFIX, slotOfHead } from '../../keyspace/rows/row-key.ts';
import type { KeyOrder } from '../../keyspace/order/key-order.ts';
import { lookUpSome } from '../../keyspace/order/live-heads.ts';
import { ENTRIES, headOfEntry, PREFIXES, putEntry } from '../../keyspace/order/order-keys.ts';

/** The entries or slots of one step, which takes less than a millisecond. */
const STEP_RECORDS = 512;

/** Awaits `rest` between its steps. Rejects with an `EngineError`. */
export async function sweepStaleSlots(order: KeyOrder, rest: () => Promise<void>): Promise<void> {
  const { stale, store } = order;
  stale.beginSweep();
  for (let from: Uint8Array | undefined = ENTRIES; from !== undefined && stale.count > 0; await rest()) {
    const heads = new Set<Uint8Array>();
    from = await collectStale(order, from, heads);
    await deleteMissing(order, heads);
  }
  while (stale.endSweep(store, STEP_RECORDS)) await rest();
}

/** Adds the head keys of some entries in stale slots to `heads`. Returns where to go on, or undefined at the end. */
async function collectStale(
  order: KeyOrder,
  from: Uint8Array,
  heads: Set<Uint8Array>,
): Promise<Uint8Array | undefined> {
  const { store, state, stale } = order;
  const cursor = store.cursor({ lower: from, upper: PREFIXES, mostPassed: MAX_PASSED });
  try {
    for (let step = cursor.next(), entries = 0; step !== lookup.ABSENT; step = cursor.next()) {
      if (step === lookup.MISS) {
        await cursor.load();
        continue;
      }
      if (++entries > STEP_RECORDS) return copyOf(cursor.key);
      const slot = readU16(cursor.value, 0);
      if (!stale.has(slot)) continue;
      const database = databaseOfHead(cursor.key);
      if (state.counts.total(database) === 0) {
        const batch = store.newBatch();
        order.putFlush(batch, database);
        store.write(batch, true);
        return databaseEnd(ORDER_PREFIX, database);
      }
      heads.add(headOfEntry(cursor.key, slot));
    }
    return undefined;
  } finally {
    cursor.close();
  }
}

async function deleteMissing({ store, state }: KeyOrder, heads: Set<Uint8Array>): Promise<void> {
  if (heads.size === 0) return;
  const batch = store.newBatch();
  for (const key of heads) {
    if (state.counts.inSlot(databaseOfHead(key), slotOfHead(key)) > 0) continue;
    putEntry(batch, key, 0, key.length, false);
    heads.delete(key);
  }
  do {
    const miss = lookUpSome(new StoredRecords(store), state, heads, (key, head) => {
      if (head === undefined) putEntry(batch, key, 0, key.length, false);
    });
    if (batch.count > 0) store.write(batch, true);
    batch.clear();
    await miss?.load();
  } while (heads.size > 0);
}
