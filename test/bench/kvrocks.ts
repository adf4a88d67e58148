/** Apache Kvrocks, a Redis server on RocksDB, as a peer in benchmarks. conda-forge has it as the package `kvrocks`. */

import { spawnSync } from 'node:child_process';

import { type ServerProcess, type StartOptions, startServer } from '../support/server-process.ts';

const PROGRAM = process.env['KVROCKS'] ?? 'kvrocks';

export const KVROCKS_HELP =
  'Kvrocks is the program in $KVROCKS, or kvrocks on the PATH. It is left out if it is missing.';

export function hasKvrocks(): boolean {
  return spawnSync(PROGRAM, ['--version']).error === undefined;
}

/** With its default settings it logs every write and does not wait for an fsync, like `appendfsync everysec`. */
export function startKvrocks(options: StartOptions = {}): Promise<ServerProcess> {
  return startServer(PROGRAM, [], options);
}
