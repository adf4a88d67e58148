/**
 * Makes one data directory of a backup of a cluster. A new node starts on it, alone or as the founder of a cluster that
 * others join.
 *
 * ```
 * DIR/incoming/data      the new store, until it is complete; then its files move up, the manifest last
 * DIR/incoming/tables    tables that had to be fetched
 * ```
 *
 * As long as there is no manifest in DIR no node starts on it, and `incoming` says why.
 */

import { dirname } from 'node:path';
import { utf8 } from '../../util/bytes.ts';
import { Engine } from '../../engine/engine.ts';
import { UNFINISHED_COPY } from '../../engine/open.ts';
import { TableStore } from '../../engine/table-store.ts';
import { type Env, silentLog } from '../../env/env.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { CLOCK_CEILING } from '../../keyspace/versions/hlc.ts';
import { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { FEATURES_VALUE } from '../../engine/manifest/manifest.ts';
import { encodeFeatures } from '../../keyspace/rows/features.ts';
import { RESTORED_POLICIES } from '../../repl/topology/topology-join.ts';
import { dataFiles, type ToolParts } from '../tool.ts';
import {
  type BackupList,
  bytesOfList,
  clockCeilingOf,
  type ListedNode,
  ownershipOf,
  placedOf,
  topologyOf,
} from './backup-list.ts';
import { mergeRows } from './merge-rows.ts';
import { type BackupPlace, TABLES } from './place.ts';
import { RestoredRows } from './restored-rows.ts';
import { RowSource } from './row-source.ts';
import { LockEnding } from './settle-locks.ts';
import { TableFiles } from './table-files.ts';

/** Memory for the tables of all nodes: rows are read in their order, so little is read twice. */
const CACHE_BYTES = 256 << 20;
const LEAST_CACHE_BYTES = 8 << 20;

const ROW_THREAD = import.meta.url.replace(/tools\/backup\/restore-cluster(\.\w+)$/, 'keyspace/rows/row-thread$1');

export interface RestoreParts extends ToolParts {
  readonly env: Omit<Env, 'log' | 'network'>;
}

export interface Restored {
  readonly rows: number;
  readonly bytes: number;
}

export class ClusterRestore {
  private readonly parts: RestoreParts;
  private readonly place: BackupPlace;
  private readonly list: BackupList;
  private readonly target: string;

  /** `target`: an existing directory without anybody's data. */
  constructor(parts: RestoreParts, place: BackupPlace, list: BackupList, target: string) {
    this.parts = parts;
    this.place = place;
    this.list = list;
    this.target = target;
  }

  /** Rejects with an error for the operator; then nothing remains in `target`. */
  async run(): Promise<Restored> {
    const { disk } = this.parts;
    disk.makeDirectory(this.data);
    disk.makeDirectory(this.tables);
    disk.syncDirectory(this.target);
    const sources: RowSource[] = [];
    try {
      let restored: Restored;
      try {
        for (const node of this.list.nodes) sources.push(await this.open(node));
        restored = await this.merge(sources);
      } finally {
        await closeAll(sources);
      }
      this.moveUp();
      return restored;
    } catch (error) {
      this.removeIncoming();
      throw error;
    }
  }

  private get incoming(): string {
    return `${this.target}/${UNFINISHED_COPY}`;
  }

  private get data(): string {
    return `${this.incoming}/data`;
  }

  private get tables(): string {
    return `${this.incoming}/${TABLES}`;
  }

  /** The rows of one node. */
  private async open({ node, tables }: ListedNode): Promise<RowSource> {
    const { disk, timers } = this.parts.env;
    const files = new TableFiles(disk);
    const placed = tables.map(placedOf);
    for (const [i, { file }] of tables.entries()) {
      const path = await this.place.fetch(`${TABLES}/${file}`, `${this.tables}/${file}`);
      files.add((placed[i] as (typeof placed)[number]).table.number, path);
    }
    const cacheBytes = cacheBytesOf(this.list);
    const store = new TableStore({ disk: files, directory: files.directory, timers, placed, cacheBytes });
    return RowSource.open(store, ownershipOf(this.list, node));
  }

  private async merge(sources: readonly RowSource[]): Promise<Restored> {
    const { env, progress } = this.parts;
    const state = new KeyspaceState();
    const engine = await openNewStore(this.parts, this.data, state);
    try {
      await state.load(engine);
      const features = this.list.nodes.flatMap((node) => node.features ?? []);
      if (features.length > 0) await engine.setValue(FEATURES_VALUE, encodeFeatures(features));
      const rows = new RestoredRows(engine, state, env.timers, databasesOf(sources));
      const total = bytesOfList(this.list);
      progress.begin('merging', total);
      let done = 0;
      const locked = await mergeRows(sources, rows, (slot) => {
        progress.advance(((slot - done) * total) / SLOT_COUNT);
        done = slot;
      });
      const stamp = clockCeilingOf(this.list);
      const locks = new LockEnding({ sources, store: engine, state, stamp, rest: () => rows.rest() });
      for (const row of locked) await locks.end(row);
      await rows.rest();
      await engine.flush();
      await engine.setValue(CLOCK_CEILING, utf8(String(locks.newest)));
      const policies = topologyOf(this.list)?.policies ?? [];
      if (policies.length > 0) await engine.setValue(RESTORED_POLICIES, utf8(JSON.stringify(policies)));
      return { rows: rows.rows, bytes: rows.bytes };
    } finally {
      progress.end();
      await engine.close();
    }
  }

  private moveUp(): void {
    const { disk } = this.parts;
    const { data, target } = this;
    const { manifests } = dataFiles(disk, data);
    const others = disk.list(data).filter((name) => !manifests.includes(name));
    for (const names of [others, manifests]) {
      for (const name of names) disk.rename(`${data}/${name}`, `${target}/${name}`);
      disk.syncDirectory(target);
    }
    this.removeIncoming();
    disk.syncDirectory(dirname(target));
  }

  private removeIncoming(): void {
    const { disk } = this.parts;
    for (const directory of [this.data, this.tables]) {
      for (const name of disk.exists(directory) ? disk.list(directory) : []) disk.unlink(`${directory}/${name}`);
      if (disk.exists(directory)) disk.removeDirectory(directory);
    }
    disk.removeDirectory(this.incoming);
    disk.syncDirectory(this.target);
  }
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
