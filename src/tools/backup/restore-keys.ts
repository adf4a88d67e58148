/**
 * `kvorum restore --prefix`: brings some keys of a backup back into a server that has other data. They are restored into
 * a temporary directory, and written from there with ordinary commands, as by `kvorum import`.
 */

import { removeTree } from '../../env/env.ts';
import { databaseOfHead, escapedPrefix, hasPrefix, SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import { COMMON } from '../../rdb/format.ts';
import type { SavedIndex } from '../../rdb/redisearch.ts';
import { indexName } from '../../migration/index-words.ts';
import type { LocalRow } from '../../migration/local-rows.ts';
import { remoteIndexNames } from '../../migration/remote-indexes.ts';
import { RemoteError, RemoteServer } from '../../migration/remote-server.ts';
import { RowCommands } from '../../migration/row-commands.ts';
import { rowsOf } from '../../migration/row-parts.ts';
import type { RowCounts } from '../../migration/row-sink.ts';
import { CATALOG_ROW, indexesOver } from '../../migration/stored-definitions.ts';
import { concatBytes, equalBytes, latin1 } from '../../util/bytes.ts';
import { addressIn } from '../address.ts';
import { counted } from '../tool.ts';
import { refuseMissingTables } from './backup-list.ts';
import { firstToAnswer } from './cluster-backup.ts';
import { temporaryDirectory } from './open-place.ts';
import { ClusterRestore } from './restore-cluster.ts';
import {
  type BackupChoice,
  type ClusterToolParts,
  type ClusterWords,
  failIfKeysLeftOut,
  inBackup,
} from './run-cluster-backup.ts';

export interface KeyRestoreWords extends ClusterWords {
  readonly source: string;
  readonly choice: BackupChoice;
  readonly prefix: Uint8Array;
  /** What takes the place of the prefix. */
  readonly newPrefix: Uint8Array;
  /** The default is all of them. */
  readonly database: number | undefined;
  /** By default each key returns to its own database. */
  readonly intoDatabase: number | undefined;
  readonly replaces: boolean;
  /** Whether the indexes over these keys are created if the server lacks them. Otherwise they are only listed. */
  readonly createsIndexes: boolean;
}

export interface KeyRestoreParts extends ClusterToolParts {
  /** Calls `take` for each key in a data directory. */
  readonly eachRow: (directory: string, take: (row: LocalRow) => Promise<void>) => Promise<void>;
}

/** Rejects with an error for the operator, also if only some keys were not written. */
export async function restoreKeys(words: KeyRestoreWords, parts: KeyRestoreParts): Promise<void> {
  const { first } = await firstToAnswer({ ...words, parts: parts.env });
  first.close();
  const directory = temporaryDirectory(parts);
  const prefix = escapedPrefix(latin1(words.prefix));
  const isWanted = (key: Uint8Array): boolean =>
    databaseOfHead(key) !== SYSTEM_DATABASE && hasPrefix(key, key.length, prefix);
  let indexes: SavedIndex[] = [];
  try {
    const restored = await inBackup(words.source, words.choice, parts, async ({ place, name, list }) => {
      await refuseMissingTables(place, name, list);
      parts.disk.makeDirectory(directory);
      const systemRows = returnsToIndexes(words) ? [CATALOG_ROW] : [];
      const { systemValues } = await new ClusterRestore(parts, place, list, directory).run({ isWanted, systemRows });
      indexes = indexesOver(latin1(words.prefix), systemValues.get(CATALOG_ROW));
    });
    const { written, kept, leftOut } = await sendKeys({ directory, indexes }, first.address, words, parts);
    parts.print(`${counted(written, 'key')} written to ${first.address}`);
    if (leftOut > 0) throw new Error(`${counted(leftOut, 'item')} could not be restored, or only in part: see above`);
    if (kept > 0) throw new Error(`${counted(kept, 'key')} already existed and did not change: see --replace`);
    failIfKeysLeftOut(restored);
  } finally {
    removeTree(parts.disk, directory);
  }
}

/** Whether keys return to their old names in database 0, the only one with indexes. */
function returnsToIndexes({ prefix, newPrefix, database = 0, intoDatabase = 0 }: KeyRestoreWords): boolean {
  return database === 0 && intoDatabase === 0 && equalBytes(prefix, newPrefix);
}

async function sendKeys(
  { directory, indexes }: { readonly directory: string; readonly indexes: readonly SavedIndex[] },
  address: string,
  words: KeyRestoreWords,
  parts: KeyRestoreParts,
): Promise<RowCounts> {
  const { env, print } = parts;
  const { prefix, newPrefix, database, intoDatabase, replaces } = words;
  const { tls, ...login } = words.login;
  const server = await RemoteServer.connect(env.network, { ...addressIn(address), ...login, ...(tls && { tls }) });
  try {
    await server.allowReordering();
    const sink = new RowCommands({ stream: server, env, options: { replaces, tell: print }, format: () => COMMON });
    await parts.eachRow(directory, async (row) => {
      if (database !== undefined && row.database !== database) return;
      const key = concatBytes(newPrefix, row.key.subarray(prefix.length));
      for (const part of rowsOf({ ...row, key, database: intoDatabase ?? row.database }))
        await (row.siblings === undefined ? sink.row(part) : sink.siblings(part, row.siblings));
    });
    await sink.drain();
    try {
      const present = indexes.length === 0 ? [] : await remoteIndexNames((name = '') => server.call(name));
      for (const index of indexes.filter(({ name }) => !present.includes(name))) {
        if (words.createsIndexes) await sink.index(index);
        else print(`the server lacks ${indexName(index.name)} of the backup: see --indexes`);
      }
    } catch (error) {
      if (words.createsIndexes || !(error instanceof RemoteError)) throw error;
      print(`the search indexes were not compared: ${error.message}`);
    }
    return sink.counts;
  } finally {
    server.close();
  }
}
