/** Reads single rows of a backup's system database, which a restore needs before it comes to their slots. */

import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { copyOf, latin1 } from '../../util/bytes.ts';
import type { BackupRows } from './backup-rows.ts';
import { type RowSource, stringOf } from './row-source.ts';

/** Returns the values of those rows that the backup has. */
export async function systemValues(backup: BackupRows, rows: readonly RowName[]): Promise<Map<RowName, Uint8Array>> {
  const values = new Map<RowName, Uint8Array>();
  const copy = async (source: RowSource): Promise<void> => {
    const key = source.key as Uint8Array;
    if (rows.includes(latin1(key))) values.set(latin1(key), copyOf(await stringOf(source, key, source.head)));
  };
  await backup.readAhead(new Set(rows.map(slotOfRow).sort((a, b) => a - b)), { copy });
  return values;
}
