/** Runs `kvorum check`, `kvorum dump` and `kvorum repair` on the real disk, with the directory locked. */

import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { LmdbManifest } from '../engine/manifest/lmdb.ts';
import { DirectoryInUse, isWritable, lockDirectory, refuseIfUsed } from '../env/lock.ts';
import { createNodeEnv } from '../env/node-env.ts';
import { type Disk, type Env, silentLog } from '../env/env.ts';
import { noProgress, terminalProgress } from '../tools/progress.ts';
import { exitCode, runTool } from '../tools/run-tool.ts';
import { shardDirectory, storedShards } from '../tools/stored-shards.ts';

const MANIFEST = 'manifest.mdb';

/** Returns the exit code of `kvorum <argv>`. */
export async function runToolHere(argv: readonly string[]): Promise<number> {
  const env = createNodeEnv({ log: silentLog });
  const { disk, clock } = env;
  const given = argv.slice(1).find((word) => !word.startsWith('--'));
  const directory = given === undefined ? undefined : resolve(given);
  const words = argv.map((word) => (word === given && directory !== undefined ? directory : word));
  const parts = {
    disk,
    openManifest: (where: string) => LmdbManifest.open(disk, where),
    print: (line: string) => console.log(line),
    progress: process.stderr.isTTY ? terminalProgress() : noProgress,
  };
  if (directory === undefined || !disk.exists(directory)) return runTool(words, parts, clock.wallMs());
  for (const index of storedShards(disk, directory)) {
    console.error(`this covers only the first shard; run it on ${shardDirectory(directory, index)} too`);
  }
  const mayWrite = isWritable(directory);
  if (!mayWrite && words[0] === 'repair') {
    console.log(`${directory} is not writable: running kvorum check instead of a repair`);
    words[0] = 'check';
  }
  try {
    const lock = mayWrite ? await lockDirectory(directory) : await refuseIfUsed(directory);
    try {
      if (words[0] === 'repair') return await runTool(words, parts, clock.wallMs());
      return await withCopiedManifest(env, directory, (copy) => {
        const print = (line: string): void => parts.print(line.replaceAll(copy, directory));
        return runTool(words, { ...parts, print, openManifest: () => parts.openManifest(copy) }, clock.wallMs());
      });
    } finally {
      lock?.release();
    }
  } catch (error) {
    if (!(error instanceof DirectoryInUse)) throw error;
    console.error(`kvorum: ${error.message}`);
    return exitCode.PROBLEMS;
  }
}

/** LMDB writes beside a manifest that it only reads, so it gets a copy. */
async function withCopiedManifest<T>(
  { disk, random }: Env,
  directory: string,
  run: (copy: string) => Promise<T>,
): Promise<T> {
  const copy = join(tmpdir(), `kvorum-${Buffer.from(random.bytes(6)).toString('hex')}`);
  disk.makeDirectory(copy);
  try {
    if (disk.exists(join(directory, MANIFEST))) copyFile(disk, join(directory, MANIFEST), join(copy, MANIFEST));
    return await run(copy);
  } finally {
    for (const name of disk.list(copy)) disk.unlink(join(copy, name));
    disk.removeDirectory(copy);
  }
}

function copyFile(disk: Disk, from: string, to: string): void {
  const source = disk.open(from, 'read');
  const target = disk.open(to, 'create');
  const bytes = new Uint8Array(source.size());
  source.readSync(bytes, 0);
  target.writeSync(bytes, 0);
  source.close();
  target.close();
}
