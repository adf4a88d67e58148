/**
 * This node's steps of restoring a backup into a running cluster (tools/backup/restore-online.ts).
 *
 * A restore is one Paxos round for all keys at once, in which every replica takes part. BEGIN is its PREPARE: the node
 * reports a ballot above everything that it has seen. LOAD is its ACCEPT: the rows arrive under the highest ballot of all
 * nodes. So they win over the tombstones, flush markers and hints of the cluster's earlier life, and no node has to be
 * wiped.
 *
 * ```
 * idle ── begin ──▶ loading ── finish ──▶ restored
 *   ▲                  │  load, noteLoaded
 *   └───── cancel ─────┘
 * ```
 *
 * Invariants:
 * - While it is loading, the node refuses commands on keys, and votes on no key. A quorum of replicas that still lack a
 *   row could otherwise confirm its absence under a higher ballot. Without votes no slot can move either.
 * - The state is durable, so a restarted node is still loading. A slot counts as loaded only once its rows are fsynced.
 * - Loading begins only on a node without keys, and finishes only when all slots are loaded.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { retryMs } from '../../background/retry.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { NOT_JOINED } from '../../commands/errors-cluster.ts';
import { CommandError } from '../../commands/errors.ts';
import { syncStore } from '../../engine/store.ts';
import { type Env, sleep, monotonicMs } from '../../env/env.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { PartLoader } from '../../repl/moves/part-loader.ts';
import type { Replica } from '../../repl/replica/replica.ts';
import { type SlotRange, slotCount, slotRanges } from '../../repl/replica/slot-list.ts';
import { textOf, utf8 } from '../../util/bytes.ts';
import { WritePace } from '../../dispatch/write-pace.ts';

/** The name of the durable value with the `RestoreRecord`, as JSON. It is empty or absent on an idle node. */
const RESTORE_VALUE = 'restore';

/** The clock of a node runs ahead by up to six seconds after a restart. A larger difference takes a lead to overcome. */
const MAX_CLOCK_WAIT_MS = 10_000;

/** How long the members may take to agree on a lead. */
const LEAD_WAIT_MS = 2_000;

export interface RestoreRecord {
  readonly state: 'loading' | 'restored';
  readonly backup: string;
  /** A version above all that this node had stored or promised when it began. */
  readonly ballot: Version;
  /** The slots of which this node has all the rows that it is to store, which are none if it is not their replica. */
  readonly loaded: readonly SlotRange[];
}

export interface NodeRestoreOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly keyspace: Keyspace;
  readonly hlc: Hlc;
  /** Asks the cluster for a lead that takes its stamps past this one. */
  require(stamp: number): void;
  readonly values: DurableValues;
  readonly view: Pick<ClusterView, 'topology' | 'self'>;
  readonly replica: Pick<Replica, 'recall' | 'loader' | 'journals' | 'isThere' | 'isUndecided'>;
  /** Reads users, functions and the other system rows again. Resolves to false if it should be called again later. */
  reload(): Promise<boolean>;
  /** Is awaited before the node records that loading has begun or ended. */
  noteLoading(isLoading: boolean): Promise<void>;
}

/** The methods throw or reject with a `CommandError` or an `EngineError`. */
export class NodeRestore {
  /** Whether clients are refused. That lasts a little longer than loading, until the restored users are in force. */
  isOn = false;
  record: RestoreRecord | undefined = undefined;
  private readonly options: NodeRestoreOptions;
  private readonly pace: WritePace;
  /** By client id. */
  private readonly loaders = new Map<number, PartLoader>();
  /** The last change of the record. Each waits for the previous one, because several tools may work at once. */
  private changing: Promise<unknown> = Promise.resolve();
  private readonly life = new Lifetime();

  constructor(options: NodeRestoreOptions) {
    const { env, keyspace, values } = options;
    this.options = options;
    this.pace = new WritePace(keyspace.store, env.timers);
    const stored = textOf(values.getValue(RESTORE_VALUE) ?? new Uint8Array(0));
    if (stored !== '') this.record = JSON.parse(stored) as RestoreRecord;
    if (this.record?.state !== 'loading') return;
    this.suspend(true);
    env.log.warn('a restore is unfinished; clients are refused until kvorum restore is repeated or cancelled', {
      backup: this.record.backup,
    });
  }

  /** The slots of which this node is a replica. */
  get slots(): SlotRange[] {
    const { topology, self } = this.options.view;
    return slotRanges(
      (topology?.slots ?? []).flatMap(({ replicas }, slot) => (replicas.current.includes(self) ? slot : [])),
    );
  }

  /** The number of keys that this node stores, in all databases. */
  get keys(): number {
    const { counts } = this.options.keyspace.state;
    return counts.databases.reduce((sum, database) => sum + counts.total(database), 0);
  }

  /** `clockCeiling` is above the timestamps in the backup. Values such as siblings contain some, which must be past. */
  begin(backup: string, clockCeiling: number): Promise<void> {
    return this.inTurn(async () => {
      if (this.record?.state === 'loading') {
        this.loading(backup);
        return;
      }
      const { env, keyspace, replica } = this.options;
      await this.observe(clockCeiling, 'the nodes that made the backup');
      // This only reads the journals from disk, because no entry is as old as -1.
      await replica.journals.stillness([{ from: 0, end: SLOT_COUNT }], -1);
      this.checkReady();
      const ballot = keyspace.newVersion(env.clock.wallMs());
      this.suspend(true);
      try {
        await this.store({ state: 'loading', backup, ballot, loaded: [] });
      } catch (error) {
        this.suspend(false);
        throw error;
      }
      env.log.info('began to restore a backup; clients are refused until that is finished', {
        event: 'backup',
        backup,
      });
    });
  }

  /** Stores rows whose versions have the timestamp `stamp`. They are in the format of repl/moves/bulk-part.ts. */
  async load(backup: string, clientId: number, stamp: number, entries: Uint8Array): Promise<void> {
    if (stamp < this.loading(backup).ballot.stamp) throw new CommandError('ERR the rows are older than this restore');
    await this.observe(stamp, 'another member');
    await this.pace.rest();
    let loader = this.loaders.get(clientId);
    if (loader === undefined) {
      const { keyspace, replica } = this.options;
      loader = new PartLoader({ keyspace, replica, checkSlot: (slot) => this.checkSlot(backup, slot) });
      this.loaders.set(clientId, loader);
    }
    try {
      if (!(await loader.store(entries))) throw new CommandError('ERR the restore has ended for this connection');
    } catch (error) {
      loader.end();
      if (error instanceof DamagedError) throw new CommandError(`ERR the rows are malformed: ${error.message}`);
      throw error;
    }
  }

  /** Records that all rows of these slots have been sent. */
  noteLoaded(backup: string, range: SlotRange): Promise<void> {
    return this.inTurn(async () => {
      const record = this.loading(backup);
      const isLoaded = new Uint8Array(SLOT_COUNT);
      for (const { from, end } of [...record.loaded, range]) isLoaded.fill(1, from, end);
      await syncStore(this.options.keyspace.store);
      await this.store({ ...record, loaded: slotRanges([...isLoaded.keys()].filter((slot) => isLoaded[slot] === 1)) });
    });
  }

  /** Resolves when this node serves clients, for which a majority of the other nodes must have finished too. */
  async finish(backup: string): Promise<void> {
    const { env, replica } = this.options;
    await this.inTurn(async () => {
      if (this.record?.state === 'restored' && this.record.backup === backup) return;
      const record = this.loading(backup);
      const missing = SLOT_COUNT - slotCount(record.loaded);
      if (missing > 0) throw new CommandError(`ERR ${missing} slots have not been loaded yet`);
      await this.store({ ...record, state: 'restored' });
      this.closeLoaders();
      replica.recall.isSuspended = false;
      env.log.info('restored a backup', { event: 'backup', backup });
    });
    while (this.isOn && !this.life.isOver && !(await this.options.reload())) await sleep(env.timers, retryMs.STEP);
    if (this.record?.state !== 'loading') this.isOn = false;
  }

  /** Gives up the restore. The rows that have been loaded remain. */
  cancel(): Promise<void> {
    return this.inTurn(async () => {
      if (this.record?.state !== 'loading') return;
      const { backup } = this.record;
      await this.store(undefined);
      this.closeLoaders();
      this.suspend(false);
      this.options.env.log.info('cancelled the restore of a backup', { event: 'backup', backup });
    });
  }

  close(): void {
    this.life.end();
  }

  /** Returns the record, or throws unless this node is loading that backup. */
  loading(backup: string): RestoreRecord {
    const { record } = this;
    if (record?.state !== 'loading') throw new CommandError('ERR no restore is in progress on this node');
    if (record.backup !== backup) throw new CommandError(`ERR backup ${record.backup} is being restored`);
    return record;
  }

  private checkReady(): void {
    const { keyspace, view, replica } = this.options;
    if (view.topology === undefined || view.self === 0) throw new CommandError(NOT_JOINED);
    if (this.keys > 0) {
      throw new CommandError('ERR the node has keys, and a backup can only be restored into an empty cluster');
    }
    if (keyspace.state.databases.some((physical, logical) => physical !== logical)) {
      throw new CommandError('ERR SWAPDB has exchanged databases of this node: exchange them back');
    }
    if ((keyspace.centre.known?.peers.length ?? 0) > 0)
      throw new CommandError('ERR the cluster has links to other centres');
    // A move that has already listed the empty slots would not copy their restored rows.
    if (view.topology.slots.some(({ replicas }) => replicas.incoming.length > 0))
      throw new CommandError('TRYAGAIN slots are moving');
    if (replica.isUndecided || replica.recall.recoveringSlots > 0)
      throw new CommandError('TRYAGAIN the node is recovering');
    if (replica.journals.opened.length > 0) throw new CommandError('TRYAGAIN clients are running transactions');
  }

  private checkSlot(backup: string, slot: number): void {
    this.loading(backup);
    if (!this.options.replica.isThere(slot)) throw new CommandError(`ERR this node does not store slot ${slot}`);
  }

  /** Waits until this node's clock has passed a timestamp. */
  private async observe(stamp: number, whose: string): Promise<void> {
    const { env, hlc } = this.options;
    const untilMs = monotonicMs(env.clock) + LEAD_WAIT_MS;
    while (!hlc.observe(stamp)) {
      this.options.require(stamp);
      const behindMs = -hlc.ageMs(stamp);
      if (behindMs > MAX_CLOCK_WAIT_MS && monotonicMs(env.clock) > untilMs) {
        throw new CommandError(`ERR this node's clock is ${Math.round(behindMs / 1000)} s behind that of ${whose}`);
      }
      if (this.life.isOver) throw new CommandError('ERR the node is shutting down');
      await sleep(env.timers, retryMs.STEP);
    }
  }

  private suspend(isSuspended: boolean): void {
    this.isOn = isSuspended;
    this.options.replica.recall.isSuspended = isSuspended;
  }

  private closeLoaders(): void {
    for (const loader of this.loaders.values()) loader.end();
    this.loaders.clear();
  }

  private async store(record: RestoreRecord | undefined): Promise<void> {
    if (record?.state !== this.record?.state) await this.options.noteLoading(record?.state === 'loading');
    await this.options.values.setValue(RESTORE_VALUE, utf8(record === undefined ? '' : JSON.stringify(record)));
    this.record = record;
  }

  private inTurn(change: () => Promise<void>): Promise<void> {
    const changed = this.changing.then(change);
    this.changing = changed.catch(() => undefined);
    return changed;
  }
}
