/** The collections that this replica has lately packed for readers at other nodes, who tend to ask for them again. */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import type { ReplicaRows } from '../replica/replica-rows.ts';

/** A larger collection is sent as a reference, and the proposer fetches the elements that it needs. */
const MAX_WHOLE_BYTES = 16 * 1024;
const MAX_ROWS = 128;

export class PackedRows {
  private readonly known = new Map<RowName, { readonly version: Version; readonly state: Uint8Array | undefined }>();

  /** Like `ReplicaRows.readToSend`. Requires: `row` was looked up last. */
  read(rows: ReplicaRows, row: RowName): boolean {
    const { known } = this;
    const earlier = known.get(row);
    if (earlier !== undefined && equalVersions(earlier.version, rows.held)) {
      rows.stateRead = earlier.state;
      return true;
    }
    if (!rows.readToSend(MAX_WHOLE_BYTES)) return false;
    if (known.size >= MAX_ROWS) known.clear();
    if (rows.isInCells) known.set(row, { version: rows.held, state: rows.stateRead });
    return true;
  }
}
