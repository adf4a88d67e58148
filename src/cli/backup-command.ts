/** Runs `kvorum backup` and `kvorum restore` on the real disk and network. */

import { tmpdir } from 'node:os';
import { LmdbManifest } from '../engine/manifest/lmdb.ts';
import { bucketOf } from '../env/s3/bucket.ts';
import { lockDirectory } from '../env/lock.ts';
import { createNodeEnv } from '../env/node-env.ts';
import { abortOnStopSignals } from '../env/stop-signals.ts';
import { silentLog } from '../env/env.ts';
import { eachFolderRow } from '../node/redis-export.ts';
import { noProgress, terminalProgress } from '../tools/progress.ts';
import { runBackup } from '../tools/run-backup.ts';
import { secretSources } from '../env/secrets.ts';

/** Returns the exit code of `kvorum <argv>`. */
export function runBackupHere(argv: readonly string[]): Promise<number> {
  const env = createNodeEnv({ log: silentLog });
  const { disk } = env;
  const openManifest = (directory: string): LmdbManifest => LmdbManifest.open(disk, directory);
  return runBackup(argv, {
    disk,
    env,
    openManifest,
    eachRow: (directory, take) => eachFolderRow({ env, openManifest }, directory, take),
    catchSignals() {
      const ended = new AbortController();
      abortOnStopSignals(['SIGINT', 'SIGTERM'], ended);
      return ended.signal;
    },
    print: (line) => console.log(line),
    printError: (line) => console.error(line),
    progress: process.stderr.isTTY ? terminalProgress() : noProgress,
    isTerminal: process.stderr.isTTY,
    lock: lockDirectory,
    openBucket: (bucket, folder) => bucketOf(process.env, bucket, folder),
    secrets: secretSources,
    temporary: tmpdir(),
    password: process.env['KVORUM_AUTH'],
  });
}
