/**
 * Computes the figures of FT.INFO. Clients derive new key names from the number of documents, right after FT.CREATE too.
 * So it includes the keys that the backfill has not reached, unless there are too many to scan for every call.
 */

import { SLOT_COUNT } from '../../cluster/slot.ts';
import { IndexingFailure } from '../../search/document.ts';
import { readTerms } from './index-writer.ts';
import type { FiguresRequest, IndexFigures } from './local-search.ts';
import type { Sliced } from './reading.ts';
import type { Read } from './row-document.ts';
import { total } from './slot-totals.ts';
import { type SearchedStore, SnapshotSearch } from './snapshot-search.ts';
import type { StoredIndex } from './stored-index.ts';
import { termsKind } from './terms-record.ts';

const MAX_SCANNED_KEYS = 10_000;

export function* findFigures(
  searched: SearchedStore,
  index: StoredIndex | undefined,
  request: FiguresRequest,
): Sliced<IndexFigures> {
  const snapshot = new SnapshotSearch(searched, index, request.definition, request);
  const { coverage, reading } = snapshot;
  const figures = { documents: 0, failures: 0, entries: 0, slots: 0, builtSlots: 0, lastFailure: index?.lastFailure };
  const count = (read: Read): void => {
    if (read instanceof IndexingFailure) figures.failures++;
    else if (read !== undefined) figures.documents++;
  };
  try {
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      if (coverage.isAsked(slot)) figures.slots++;
      if (index === undefined || !coverage.usesEntries(slot)) continue;
      figures.builtSlots++;
      figures.documents += index.totals.of(slot, total.DOCUMENTS);
      figures.failures += index.totals.of(slot, total.FAILURES);
      figures.entries += index.totals.of(slot, total.ENTRIES);
    }
    if (index !== undefined) {
      const pending = coverage.rechecked();
      yield* snapshot.visitKeys(pending, (key, slot) => {
        const kind = readTerms(reading, index, slot, key)?.[0];
        if (kind === termsKind.DOCUMENT) figures.documents--;
        if (kind === termsKind.FAILURE) figures.failures--;
        return true;
      });
      yield* snapshot.visitKeys(pending, (key) => {
        count(snapshot.read(key));
        return true;
      });
    }
    let scanned = 0;
    yield* snapshot.scanRows((_key, _slot, read) => {
      count(read);
      return ++scanned < MAX_SCANNED_KEYS;
    });
    return figures;
  } finally {
    snapshot.close();
  }
}
