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
import { UNFINISHED_COPY } from '../../engine/open.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { CLOCK_CEILING } from '../../keyspace/versions/hlc.ts';
import { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { FEATURES_VALUE } from '../../engine/manifest/manifest.ts';
import { ACL_DEFAULT } from '../../keyspace/rows/acl-default.ts';
import { encodeFeatures } from '../../keyspace/rows/features.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { RESTORED_POLICIES } from '../../repl/topology/topology-join.ts';
import { dataFiles } from '../tool.ts';
import { aclDefaultOf, type BackupList, bytesOfList, policiesOf } from './backup-list.ts';
import { BackupRows } from './backup-rows.ts';
import type { RowSink } from './merge-rows.ts';
import { type BackupPlace, TABLES } from './place.ts';
import { openNewStore, type RestoreParts } from './restore-parts.ts';
import { RestoredRows } from './restored-rows.ts';
import { systemValues } from './system-values.ts';

export interface Restored {
  readonly rows: number;
  readonly bytes: number;
  readonly systemValues: ReadonlyMap<RowName, Uint8Array>;
}

interface Selection {
  /** Gets each head key, and says whether its row is restored. */
  readonly isWanted: (key: Uint8Array) => boolean;
  /** The rows of the system database whose values the caller needs. */
  readonly systemRows: readonly RowName[];
}

const EVERYTHING: Selection = { isWanted: () => true, systemRows: [] };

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
  async run(selection: Selection = EVERYTHING): Promise<Restored> {
    const { disk } = this.parts;
    disk.makeDirectory(this.data);
    disk.syncDirectory(this.target);
    try {
      const backup = new BackupRows(this.parts, this.place, this.list, this.tables);
      const restored = await this.merge(backup, selection).finally(() => backup.close());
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

  private async merge(backup: BackupRows, { isWanted, systemRows }: Selection): Promise<Restored> {
    const { env, progress } = this.parts;
    const values = await systemValues(backup, systemRows);
    const state = new KeyspaceState();
    const engine = await openNewStore(this.parts, this.data, state);
    try {
      await state.load(engine);
      const features = this.list.nodes.flatMap((node) => node.features ?? []);
      if (features.length > 0) await engine.setValue(FEATURES_VALUE, encodeFeatures(features));
      const rows = new RestoredRows(engine, state, env.timers, () => backup.databases);
      const total = bytesOfList(this.list);
      progress.begin('merging', total);
      let done = 0;
      const sink: RowSink = { copy: (source) => (isWanted(source.key as Uint8Array) ? rows.copy(source) : undefined) };
      await backup.read({ from: 0, end: SLOT_COUNT }, sink, (slot) => {
        progress.advance(((slot - done) * total) / SLOT_COUNT);
        done = slot;
      });
      await rows.rest();
      await engine.flush();
      await engine.setValue(ACL_DEFAULT, utf8(aclDefaultOf(this.list)));
      await engine.setValue(CLOCK_CEILING, utf8(String(backup.newestStamp)));
      const policies = policiesOf(this.list);
      if (policies.length > 0) await engine.setValue(RESTORED_POLICIES, utf8(JSON.stringify(policies)));
      return { rows: rows.rows, bytes: rows.bytes, systemValues: values };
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
