/** What FLUSHALL and FLUSHDB know of secondary indexes: where their definitions are stored (search/service/catalog.ts). */

import { isCorruption } from '../../engine/engine-error.ts';
import { SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { utf8 } from '../../util/bytes.ts';

/** The key of the system database that holds the definitions. */
export const CATALOG_KEY: Uint8Array = utf8('indexes');

/**
 * Drops all indexes along with a flush, as Redis does. A cluster does that once the flush is complete
 * (routing/scans/cluster-keyspace.ts). Throws `Miss`.
 */
export function dropIndexes(view: View): void {
  if (view.isGiven || !view.keyspace.features.isOn('search')) return;
  try {
    view.remove(view.row(CATALOG_KEY, SYSTEM_DATABASE));
  } catch (thrown) {
    // A flush must work despite a damaged SSTable.
    if (!isCorruption(thrown)) throw thrown;
  }
}
