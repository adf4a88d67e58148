/** Tells the operator which keys a repair has affected. */

import { databaseOfHead, keyOfHead, SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import { utf8 } from '../../util/bytes.ts';
import type { RunOptions } from '../table-runs.ts';
import { counted, LOST_DIRECTORY, printable, unusedLostPath } from '../tool.ts';
import { type Losses, mayHaveLostMarkers, visitAffectedRows } from './affected-rows.ts';

/** The file has all keys. */
const PRINTED_KEYS = 20;

const FATES = { lost: 'lost, wholly or in part', doubtful: 'may have an older value' };

export const LOST_MARKERS = 'a FLUSHDB, FLUSHALL or SWAPDB may be undone, so that older keys reappear';

export function rowText(row: Uint8Array): string {
  const database = databaseOfHead(row);
  const name = printable(keyOfHead(row), Infinity);
  return database === SYSTEM_DATABASE ? `the server's own record ${name}` : `database ${database}, key ${name}`;
}

/** Prints the first affected keys, and lists all in a durable file. `store.version` has the salvaged tables. */
export function reportLosses(store: RunOptions, losses: Losses, print: (line: string) => void): void {
  const { disk, directory } = store;
  const path = unusedLostPath(disk, directory, 'keys.txt');
  const file = disk.open(path, 'create');
  let [keys, bytes] = [0, 0];
  const note = (line: string): void => {
    if (keys < PRINTED_KEYS) print(line);
    const text = utf8(`${line}\n`);
    file.writeSync(text, bytes);
    bytes += text.length;
  };
  try {
    if (mayHaveLostMarkers(losses)) note(`warning: ${LOST_MARKERS}`);
    visitAffectedRows(store, losses, (row, fate) => {
      note(`${FATES[fate]}: ${rowText(row)}`);
      keys++;
    });
    file.syncSync();
  } finally {
    file.close();
  }
  disk.syncDirectory(`${directory}/${LOST_DIRECTORY}`);
  disk.syncDirectory(directory);
  print(`${path} lists ${counted(keys, 'affected key')}`);
  if (keys > 0) print('unless other replicas have these keys, check them, and write them anew or delete them');
  if (losses.ranges.some(({ areKeysKnown }) => !areKeysKnown))
    print('warning: keys that were only in the lost blocks are gone, and cannot be named');
}
