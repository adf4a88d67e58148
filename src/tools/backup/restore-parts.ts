/** What both kinds of restore use: their dependencies, new stores, and the stores of the former nodes. */

import { Engine } from '../../engine/engine.ts';
import { type Env, silentLog } from '../../env/env.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import type { ToolParts } from '../tool.ts';
import type { BackupList } from './backup-list.ts';
import type { RowSource } from './row-source.ts';

/** Memory for the tables of all nodes: rows are read in their order, so little is read twice. */
const CACHE_BYTES = 256 << 20;
const LEAST_CACHE_BYTES = 8 << 20;

const ROW_THREAD = import.meta.url.replace(/tools\/backup\/restore-parts(\.\w+)$/, 'keyspace/rows/row-thread$1');

export interface RestoreParts extends ToolParts {
  readonly env: Omit<Env, 'log' | 'network'>;
}

/** Opens a store that nobody relies on until it is flushed. The caller loads `state` from it. */
export function openNewStore(
  { env, openManifest }: RestoreParts,
  directory: string,
  state: KeyspaceState,
): Promise<Engine> {
  return Engine.open({
    ...env,
    log: silentLog,
    directory,
    openManifest,
    hooks: state.hooks,
    rules: { moduleUrl: ROW_THREAD },
    options: { fsync: 'no' },
  });
}

/** The memory for the blocks of one node's tables, and again for their indexes. */
export function cacheBytesOf({ nodes }: BackupList): number {
  return Math.max(LEAST_CACHE_BYTES, CACHE_BYTES / 2 / nodes.length);
}

export async function closeAll(sources: readonly RowSource[]): Promise<void> {
  for (const source of sources) {
    source.close();
    await source.store.close();
  }
}

/** By the place of each database its number for clients, if the backup is of a node that was alone (SWAPDB). */
export function databasesOf([only, ...others]: readonly RowSource[]): Uint8Array | undefined {
  if (only === undefined || others.length > 0) return undefined;
  const numbers = new Uint8Array(256);
  for (const [logical, physical] of only.state.databases.entries()) numbers[physical] = logical;
  return numbers;
}
