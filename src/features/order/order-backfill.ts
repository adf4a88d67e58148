/**
 * One step of the backfill of an ordered prefix. It reads some heads from a snapshot, and then writes their entries and
 * its position. The position follows the entries in the log, so it never claims more than a restart finds.
 */

import { compareBytes, concatBytes, copyOf, latin1, pooledCopy } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { lookup } from '../../engine/store.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { MAX_PASSED, StoredRecords } from '../../keyspace/rows/reading.ts';
import {
  databaseEnd,
  databaseOfHead,
  databaseStart,
  headEnd,
  rowEnd,
  slotOfHead,
  SYSTEM_DATABASE,
  escapedPrefix,
  hasPrefix,
} from '../../keyspace/rows/row-key.ts';
import { BUILT, type KeyOrder } from '../../keyspace/order/key-order.ts';
import { liveHead, lookUpSome } from '../../keyspace/order/live-heads.ts';
import { putEntry } from '../../keyspace/order/order-keys.ts';

/** The records that one step reads, which takes less than a millisecond. */
const STEP_RECORDS = 256;

const ROWS_END = databaseStart(SLOT_COUNT, 0);

/** Returns the number of keys that it has added. Rejects with an `EngineError`. */
export async function backfillStep(order: KeyOrder, prefix: ByteText, from: Uint8Array): Promise<number> {
  const { store, state, generation } = order;
  const deleted = (order.deleted = new Set<string>());
  try {
    const { heads, position } = await readHeads(order, escapedPrefix(prefix), from);
    const batch = store.newBatch();
    // The store may have refused a deletion, so only the row itself can tell.
    const unsure = new Set(deleted.size === 0 ? [] : heads.filter((head) => deleted.has(latin1(head))));
    for (const head of heads) if (!unsure.has(head)) putEntry(batch, head, 0, head.length, true);
    while (order.generation === generation) {
      const miss = lookUpSome(new StoredRecords(store), state, unsure, (key, head) => {
        if (head !== undefined) putEntry(batch, key, 0, key.length, true);
      });
      if (batch.count > 0) store.write(batch);
      batch.clear();
      if (unsure.size === 0) {
        order.advance(prefix, position);
        break;
      }
      await miss?.load();
    }
    return heads.length;
  } finally {
    order.deleted = undefined;
  }
}

async function readHeads(
  { store, state }: KeyOrder,
  prefix: Uint8Array,
  from: Uint8Array,
): Promise<{ heads: Uint8Array[]; position: Uint8Array }> {
  const heads: Uint8Array[] = [];
  const cursor = store.cursor({ lower: from, upper: ROWS_END, mostPassed: MAX_PASSED, headersOnly: true });
  try {
    let target: Uint8Array | undefined;
    for (let records = 0; ;) {
      const step = target === undefined ? cursor.next() : cursor.seek(target);
      if (step === lookup.ABSENT) return { heads, position: BUILT };
      if (step === lookup.MISS) {
        await cursor.load();
        continue;
      }
      const { key } = cursor;
      if (++records > STEP_RECORDS) return { heads, position: copyOf(key) };
      target = nextPossibleHead(key, prefix);
      if (target === undefined && liveHead(state, key, cursor.value) !== undefined) heads.push(pooledCopy(key));
    }
  } finally {
    cursor.close();
  }
}

/** Returns where to look for the next head with the prefix, or undefined if `key` is one. */
function nextPossibleHead(key: Uint8Array, prefix: Uint8Array): Uint8Array | undefined {
  const slot = slotOfHead(key);
  const database = databaseOfHead(key);
  if (database === SYSTEM_DATABASE) return databaseEnd(slot, database);
  const end = headEnd(key);
  if (hasPrefix(key, end, prefix)) return end === key.length ? undefined : rowEnd(key.subarray(0, end));
  const first = concatBytes(databaseStart(slot, database), prefix);
  return compareBytes(key, first) < 0 ? first : databaseEnd(slot, database);
}
