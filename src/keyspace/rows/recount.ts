/**
 * Recounts the rows at the first start after a repair that has lost records.
 *
 * Commits keep the counts and the expiry index exact because they know the old head. Once records are lost, or older
 * ones have reappeared, both are wrong. Scans would skip a row in a slot whose count is 0, and a row without an index
 * entry would never be swept. So any code that loses records sets `RECOUNT` in the manifest.
 */

import { lookup, type Store } from '../../engine/store.ts';
import { indexRow } from './deadline-index.ts';
import { Head, isAbsentType, readHead } from './head.ts';
import type { Keyspace } from './keyspace.ts';
import type { KeyspaceState } from './keyspace-state.ts';
import { databaseOfHead, EXPIRY_PREFIX, headEnd, slotOfHead, SYSTEM_DATABASE } from './row-key.ts';

/** The name of a value in the manifest. If that value is not empty, the rows must be recounted. */
export const RECOUNT = 'recount';

/** Entries of the expiry index written at a time. */
const BATCH_ENTRIES = 1_000;

export interface Recounted {
  readonly rows: number;
  /** True if the result is durable, so that `RECOUNT` may be cleared. False if the store refused writes. */
  readonly isDurable: boolean;
}

/** Requires: there are no concurrent writes. Rejects with `corruption` while an SSTable is damaged. */
export async function recountRows(store: Store, state: KeyspaceState, keyspace: Keyspace): Promise<Recounted> {
  const { counts } = state;
  counts.reset();
  const head = new Head();
  const batch = store.newBatch();
  let rows = 0;
  let isDurable = true;
  const write = (): void => {
    if (store.refusal === undefined) store.write(batch);
    else isDurable = false;
    batch.clear();
  };
  const cursor = store.cursor({ upper: Uint8Array.of(EXPIRY_PREFIX >> 8, EXPIRY_PREFIX & 0xff), headersOnly: true });
  try {
    for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
      if (step === lookup.MISS) {
        await cursor.load();
        continue;
      }
      const { key, value } = cursor;
      if (headEnd(key) !== key.length) continue;
      readHead(head, value, 0, value.length);
      const database = databaseOfHead(key);
      const slot = slotOfHead(key);
      if (database === SYSTEM_DATABASE && !state.countsAll) continue;
      if (isAbsentType(head.type) || keyspace.isFlushed(database, slot, head.stamp, head.actor)) continue;
      counts.add(database, slot, 1);
      rows++;
      if (head.expiresAtMs !== 0) counts.expiring.note(database, 0, head.expiresAtMs);
      indexRow(batch, state.firstDue, key, key.length, undefined, head);
      if (batch.count >= BATCH_ENTRIES) write();
    }
  } finally {
    cursor.close();
  }
  state.putCounts(batch);
  write();
  if (isDurable) await store.flush();
  return { rows, isDurable };
}
