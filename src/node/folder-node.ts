/**
 * A node without listeners, which imports data into a directory or exports it.
 *
 * An import of Redis files into a new directory is built in `DIR/incoming` (engine/open.ts), and no node starts on DIR
 * while that exists. So an interrupted import is noticed and starts over.
 */

import { join } from 'node:path';
import { Config } from '../config/config.ts';
import type { ManifestStore } from '../engine/manifest/manifest.ts';
import { isWalName } from '../engine/log/wal.ts';
import { isCopyName } from '../engine/manifest/copy.ts';
import { UNFINISHED_COPY } from '../engine/open.ts';
import { tableNumber } from '../engine/table/format.ts';
import { type Disk, type Env, removeTree } from '../env/env.ts';
import { NO_MACHINE } from '../dispatch/machine.ts';
import { Node } from './node.ts';

export interface FolderParts {
  readonly env: Env;
  readonly openManifest: (directory: string) => ManifestStore;
}

/** The highest number of databases that a server can be configured with. */
const DATABASES = 255;

/** Opens the data in a directory, which is created if necessary. */
export function openFolder({ env, openManifest }: FolderParts, directory: string): Promise<Node> {
  env.disk.makeDirectory(directory);
  const args = ['--port', '0', '--dir', directory, '--databases', String(DATABASES), '--appendfsync', 'no'];
  return Node.start({
    env,
    config: Config.load(env.disk, { args }),
    version: '0',
    machine: NO_MACHINE,
    openManifest,
    onFatal(error) {
      throw error;
    },
    onShutdown: () => {},
  });
}

/** Returns whether a directory holds the data of a node, an unfinished import, or neither. */
export function stateOfFolder(disk: Disk, directory: string): 'empty' | 'unfinished' | 'data' {
  const names = disk.exists(directory) ? disk.list(directory) : [];
  if (names.includes(UNFINISHED_COPY)) return 'unfinished';
  return names.some(isData) ? 'data' : 'empty';
}

function isData(name: string): boolean {
  return name.startsWith('manifest') || isCopyName(name) || isWalName(name) || tableNumber(name) !== undefined;
}

/** Creates and returns the scratch directory for an import, after removing the remains of an earlier one. */
export function beginFolder(disk: Disk, directory: string): string {
  const scratch = join(directory, UNFINISHED_COPY);
  disk.makeDirectory(scratch);
  // An interrupted `finishFolder` may have moved some files already.
  for (const name of disk.list(directory).filter(isData)) disk.unlink(join(directory, name));
  removeTree(disk, scratch);
  disk.makeDirectory(scratch);
  disk.syncDirectory(directory);
  return scratch;
}

/** Makes a finished import the data of the directory. Requires: its node is closed. */
export function finishFolder(disk: Disk, directory: string): void {
  const scratch = join(directory, UNFINISHED_COPY);
  const names = disk.list(scratch).filter(isData);
  for (const name of names) disk.rename(join(scratch, name), join(directory, name));
  disk.syncDirectory(directory);
  removeTree(disk, scratch);
  disk.syncDirectory(directory);
}
