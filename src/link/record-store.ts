/**
 * Reads and changes the centre's record, and keeps this node's copy of it. A single node stores it like any key of the
 * system database. In a cluster it is one register, so changes through different nodes are serialized.
 *
 * Invariant: the copy only moves forward, unless the restore of a backup has replaced the record. On a single node it is fsynced before anything else sees it.
 */

import { CommandError } from '../commands/errors.ts';
import { NOT_JOINED } from '../commands/errors-cluster.ts';
import { featureError } from '../commands/features.ts';
import { overTicks } from '../commands/sliced.ts';
import { syncStore } from '../engine/store.ts';
import { SYSTEM_DATABASE } from '../keyspace/rows/row-key.ts';
import { rowNameOf } from '../keyspace/rows/row-namer.ts';
import { RESTORING } from '../run/restore/node-restore.ts';
import { untilLoaded } from '../run/search/waiting.ts';
import type { Server } from '../run/server-state.ts';
import { must } from '../util/assert.ts';
import { copyOf, equalBytes, utf8 } from '../util/bytes.ts';
import { type CentreRecord, continues, decodeRecord, encodeRecord, factsOf, newRecord } from './centre-record.ts';
import type { Site, ValueChange } from './site.ts';
import { Emitter } from '../util/emitter.ts';

const KEY = utf8('centre');
export const RECORD_ROW = rowNameOf(SYSTEM_DATABASE, KEY, 0, KEY.length);

/** A change may run more than once. It may throw, and then nothing is changed. */
export type RecordChange = (record: CentreRecord) => CentreRecord;

export class RecordStore {
  /** Undefined until the record has been read, and while the centre has none. */
  known: CentreRecord | undefined = undefined;
  /** Called when `known` has changed. */
  readonly onChange = new Emitter<[record: CentreRecord]>();
  private readonly server: Server;
  private readonly site: Site;
  private loading: Promise<CentreRecord> | undefined = undefined;

  constructor(server: Server, site: Site) {
    this.server = server;
    this.site = site;
  }

  /** Returns this node's copy. If there is none, it reads the record, or creates it. Rejects like `change`. */
  async load(): Promise<CentreRecord> {
    if (this.known !== undefined) return this.known;
    this.loading ??= this.change((record) => record).finally(() => (this.loading = undefined));
    return await this.loading;
  }

  /** Reads the record again. Rejects with a `CommandError` or an `EngineError`. */
  async refresh(): Promise<CentreRecord> {
    if (this.known === undefined) return await this.load();
    if (!this.site.isShared) return this.known;
    const { known } = this;
    return this.adoptStored(await this.site.readShared(RECORD_ROW), known);
  }

  /** Resolves to the record after the change. Rejects with a `CommandError`, an `EngineError`, or what `change` throws. */
  async change(change: RecordChange): Promise<CentreRecord> {
    const { server, site, known } = this;
    if (site.nodes().length === 0) throw new CommandError(NOT_JOINED);
    // A new record would be newer than the one that the backup brings.
    if (server.restore?.isOn === true) throw new CommandError(RESTORING);
    const obstacle = await server.keyspace.features.enable('linked');
    if (obstacle !== undefined) throw featureError('linked', obstacle);
    let failure: { readonly thrown: unknown } | undefined;
    const changeValue: ValueChange = (value) => {
      failure = undefined;
      try {
        const before = value === undefined ? this.firstRecord() : decodeRecord(value);
        const after = change(before);
        if (value !== undefined && equalBytes(encodeRecord(after), value)) return undefined;
        return encodeRecord({ ...after, serial: before.serial + 1 });
      } catch (thrown) {
        failure = { thrown };
        return undefined;
      }
    };
    const value = await (site.isShared ? site.changeShared(RECORD_ROW, changeValue) : this.changeOwn(changeValue));
    if (failure !== undefined) throw failure.thrown;
    return this.adoptStored(value, known);
  }

  /** Takes a value that was read after the copy was `earlier`. Only a restore can have made it older than that. */
  private adoptStored(value: Uint8Array | undefined, earlier: CentreRecord | undefined): CentreRecord {
    if (value !== undefined && earlier !== undefined && !continues(decodeRecord(value), earlier)) this.forget();
    return this.adopt(value && decodeRecord(value));
  }

  /** Drops this node's copy, so that the record is read again. */
  forget(): void {
    this.known = undefined;
    this.server.keyspace.centre.known = undefined;
  }

  private firstRecord(): CentreRecord {
    const { env, config } = this.server;
    const id = Buffer.from(env.random.bytes(4)).readUint32BE() || 1;
    return newRecord(id, config.get('data-centre').replaceAll(/[^\w.-]/g, '-'));
  }

  private async changeOwn(change: ValueChange): Promise<Uint8Array | undefined> {
    const { keyspace, env } = this.server;
    const attempt = (): Uint8Array | undefined => {
      if (this.site.isShared) throw new CommandError('TRYAGAIN other nodes have just joined this one');
      const view = keyspace.newView();
      view.begin(0, env.clock.wallMs());
      const row = view.row(KEY, SYSTEM_DATABASE);
      const before = row.live ? copyOf(view.string(row)) : undefined;
      const after = change(before);
      if (after === undefined) return before;
      view.setString(row, after, 0);
      keyspace.commit(view);
      return after;
    };
    const value = await overTicks(untilLoaded(attempt), Promise.resolve(), env.timers);
    await syncStore(keyspace.store);
    return value;
  }

  /** Takes a value of the record that is known to be chosen, unless the copy is newer. Returns the copy. */
  adopt(record: CentreRecord | undefined): CentreRecord {
    if (record !== undefined && record.serial > (this.known?.serial ?? -1)) {
      this.known = record;
      this.server.keyspace.centre.known = factsOf(record);
      this.onChange.emit(record);
    }
    return must(this.known, 'the centre has a record');
  }
}
