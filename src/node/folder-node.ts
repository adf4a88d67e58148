/**
 * A node that serves nobody, for data that is brought into a directory or out of it.
 *
 * What Redis has written is brought into a new directory by way of `DIR/incoming` (engine/open.ts): as long as that is
 * there, no node starts on DIR. So an import that was cut short is noticed, and begins anew.
 */

import { join } from 'node:path';
import { Config } from '../config/config.ts';
import type { ManifestStore } from '../engine/manifest/manifest.ts';
import { isWalName } from '../engine/log/wal.ts';
import { UNFINISHED_COPY } from '../engine/open.ts';
import { tableNumber } from '../engine/table/format.ts';
import { type Disk, type Env, removeTree } from '../env/env.ts';
import { NO_MACHINE } from '../run/machine.ts';
import { Node } from './node.ts';

export interface FolderParts {
  readonly env: Env;
  readonly openManifest: (directory: string) => ManifestStore;
}

/** More than any server has; keys of higher ones cannot be reached anyway. */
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

/** Whether a directory has data of a node, or an unfinished import. */
export function stateOfFolder(disk: Disk, directory: string): 'empty' | 'unfinished' | 'data' {
  const names = disk.exists(directory) ? disk.list(directory) : [];
  if (names.includes(UNFINISHED_COPY)) return 'unfinished';
  return names.some(isData) ? 'data' : 'empty';
}

/** The manifest has copies: engine/manifest/copy.ts. */
const MANIFESTS = /^(?:manifest|table-list-|named-values-)/;

function isData(name: string): boolean {
  return MANIFESTS.test(name) || isWalName(name) || tableNumber(name) !== undefined;
}

/** Where an import into this directory is made. What is left of an earlier one is removed. */
export function beginFolder(disk: Disk, directory: string): string {
  const scratch = join(directory, UNFINISHED_COPY);
  disk.makeDirectory(scratch);
  // Some of it may have been moved already.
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
