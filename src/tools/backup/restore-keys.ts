/**
 * `kvorum restore --prefix`: brings some keys of a backup back into a server that has other data. They are restored into
 * a temporary directory, and written from there with ordinary commands, as by `kvorum import`.
 */

import { removeTree } from '../../env/env.ts';
import { databaseOfHead, escapedPrefix, hasPrefix, SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import { COMMON } from '../../rdb/format.ts';
import type { LocalRow } from '../../transfer/local-rows.ts';
import { RemoteServer } from '../../transfer/remote-server.ts';
import { RowCommands } from '../../transfer/row-commands.ts';
import { rowsOf } from '../../transfer/row-parts.ts';
import type { RowCounts } from '../../transfer/row-sink.ts';
import { concatBytes, latin1 } from '../../util/bytes.ts';
import { addressIn } from '../address.ts';
import { counted } from '../tool.ts';
import { refuseMissingTables } from './backup-list.ts';
import { firstToAnswer } from './cluster-backup.ts';
import { temporaryDirectory } from './open-place.ts';
import { ClusterRestore } from './restore-cluster.ts';
import { type BackupChoice, type ClusterToolParts, type ClusterWords, inBackup } from './run-cluster-backup.ts';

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
  try {
    await inBackup(words.source, words.choice, parts, async ({ place, name, list }) => {
      await refuseMissingTables(place, name, list);
      parts.disk.makeDirectory(directory);
      await new ClusterRestore(parts, place, list, directory).run(isWanted);
    });
    const { written, kept, leftOut } = await sendKeys(directory, first.address, words, parts);
    parts.print(`${counted(written, 'key')} written to ${first.address}`);
    if (leftOut > 0) throw new Error(`the server has refused ${counted(leftOut, 'key')}: see above`);
    if (kept > 0) throw new Error(`${counted(kept, 'key')} already existed and did not change: see --replace`);
  } finally {
    removeTree(parts.disk, directory);
  }
}

async function sendKeys(
  directory: string,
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
      for (const part of rowsOf({ ...row, key, database: intoDatabase ?? row.database })) await sink.row(part);
    });
    await sink.drain();
    return sink.counts;
  } finally {
    server.close();
  }
}
