/**
 * Reads and changes the centre's record, and keeps this node's copy of it. The record is a shared value (dispatch/shared/).
 * The copy here may be ahead of that value's, because the rounds of the links also carry the record.
 *
 * Invariant: the copy only moves forward, unless the restore of a backup has replaced the record. On a single node it is fsynced before anything else sees it.
 */

import { RESTORING } from '../commands/errors-server.ts';
import { CommandError } from '../commands/errors.ts';
import { NOT_JOINED } from '../commands/errors-cluster.ts';
import { enableFeature } from '../commands/features.ts';
import type { Server } from '../dispatch/server-state.ts';
import { must } from '../util/assert.ts';
import { equalBytes } from '../util/bytes.ts';
import { type CentreRecord, continues, decodeRecord, encodeRecord, factsOf, newRecord } from './centre-record.ts';
import type { Site } from './site.ts';
import { Emitter } from '../util/emitter.ts';
import { slotOfRow } from '../keyspace/rows/row-name.ts';
import type { SharedValue } from '../dispatch/shared/shared-value.ts';

const UNREAD_LINKS = "NOQUORUM too few replicas of the record of this centre's links could be reached in time";

/** A change may run more than once. It may throw, and then nothing is changed. */
export type RecordChange = (record: CentreRecord) => CentreRecord;

export class RecordStore {
  /** Undefined until the record has been read, and while the centre has none. */
  known: CentreRecord | undefined = undefined;
  /** Called when `known` has changed. */
  readonly onChange = new Emitter<[record: CentreRecord]>();
  private readonly value: SharedValue<CentreRecord | undefined>;
  private readonly server: Server;
  private readonly site: Site;
  private loading: Promise<CentreRecord> | undefined = undefined;

  constructor(server: Server, site: Site) {
    this.server = server;
    this.site = site;
    this.value = server.shared.define<CentreRecord | undefined>({
      name: 'centre',
      encode: (record) => record && encodeRecord(record),
      decode: (bytes) => bytes && decodeRecord(bytes),
      isAnnounced: false,
      isPolled: () => false,
      unreadError: UNREAD_LINKS,
    });
  }

  get slot(): number {
    return slotOfRow(this.value.row);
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
    return this.adoptStored(await this.value.read(), known);
  }

  /** Resolves to the record after the change. Rejects with a `CommandError`, an `EngineError`, or what `change` throws. */
  async change(change: RecordChange): Promise<CentreRecord> {
    const { server, site, known } = this;
    if (site.nodes().length === 0) throw new CommandError(NOT_JOINED);
    // The change would be refused, so the feature stays off.
    if (server.restore?.isOn === true) throw new CommandError(RESTORING);
    await enableFeature(server.keyspace.features, 'linked');
    const value = await this.value.change((stored) => {
      const before = stored ?? this.firstRecord();
      const after = change(before);
      if (stored !== undefined && equalBytes(encodeRecord(after), encodeRecord(stored))) return stored;
      return { ...after, serial: before.serial + 1 };
    });
    return this.adoptStored(value, known);
  }

  /** Takes a value that was read after the copy was `earlier`. Only a restore can have made it older than that. */
  private adoptStored(value: CentreRecord | undefined, earlier: CentreRecord | undefined): CentreRecord {
    if (value !== undefined && earlier !== undefined && !continues(value, earlier)) this.forget();
    return this.adopt(value);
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
