/**
 * Removes the rows whose head has outlived its separately stored value in a repair. Such a row cannot be read, so it
 * would stop every restore, export and slot move that meets it. A replica fetches it again like any row that it has lost.
 */

import { lookup, type Store } from '../../engine/store.ts';
import { equalBytes } from '../../util/bytes.ts';
import { ELEMENT_HEADER, Head, headFlag, readHead } from './head.ts';
import { databaseOfHead, databaseStart, elementKey, EXPIRY_PREFIX, headEnd, SYSTEM_DATABASE } from './row-key.ts';

/** Returns their number. Requires: there are no concurrent writes, and the rows are counted afterwards. */
export async function removeRowsWithLostValues(store: Store): Promise<number> {
  const head = new Head();
  let removed = 0;
  const remove = (valueKey: Uint8Array): void => {
    if (store.refusal !== undefined) return;
    const batch = store.newBatch();
    batch.delete(valueKey.subarray(0, -1));
    batch.delete(valueKey);
    store.write(batch);
    removed++;
  };
  /** The key of the value of `head`, which must be the next record. */
  let awaited: Uint8Array | undefined;
  const cursor = store.cursor({ upper: databaseStart(EXPIRY_PREFIX, 0).subarray(0, 2), headersOnly: true });
  try {
    for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
      if (step === lookup.MISS) {
        await cursor.load();
        continue;
      }
      const { key, value, valueLength } = cursor;
      const isIntact =
        awaited === undefined || (equalBytes(key, awaited) && valueLength === ELEMENT_HEADER + head.apartLength);
      const lost = isIntact ? undefined : awaited;
      awaited = undefined;
      // Losing the record of the users must stay an error, since a server without it may let anybody in.
      if (headEnd(key) === key.length && databaseOfHead(key) !== SYSTEM_DATABASE) {
        readHead(head, value, 0, value.length);
        // A lock belongs to a transaction, which still has to be decided.
        if ((head.flags & headFlag.APART) !== 0 && head.lock === undefined) awaited = elementKey(key, key.length);
      }
      if (lost !== undefined) remove(lost);
    }
  } finally {
    cursor.close();
  }
  if (awaited !== undefined) remove(awaited);
  return removed;
}
