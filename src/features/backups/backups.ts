/**
 * This node's steps of a cluster backup (tools/backup/). The tool takes every node through each step:
 *
 * ```
 * hold      pauses client writes; resolves when those in progress have completed
 * take      fixes the store's current content as the backup; it is flushed to tables in the background
 * release   resumes writes. If the pause had already ended, what was taken is unusable
 * read      the tables, in pieces
 * ```
 *
 * Nothing here outlives the tool. Writes are paused only for the time that it specifies, and pinned tables that it
 * stops asking for are released after `LEASE_MS`.
 */

import type { DurableValues } from '../../schema/durable-values.ts';
import type { Policy } from '../../schema/policy.ts';
import type { Topology } from '../../cluster/topology.ts';
import { sleep, type Env, type Timer } from '../../env/env.ts';
import type { RetainedTables, Store } from '../../engine/store.ts';
import { aclDefaultIn } from '../../keyspace/rows/acl-default.ts';
import { CLOCK_CEILING } from '../../keyspace/versions/hlc.ts';
import type { SharedWrites } from '../../dispatch/cluster/shared-rows.ts';
import type { BackupControl } from '../../dispatch/node-services.ts';
import type { Pause } from '../../dispatch/pause.ts';

/** How long tables stay pinned without a request from the backup tool. */
export const LEASE_MS = 60_000;

/** How often to check whether the writes in progress have completed. */
const POLL_MS = 1;

const LAST_BACKUP = 'last-backup';

const NO_WRITES: SharedWrites = { underWay: 0, transactions: 0 };

/** What was so when the tables were taken. */
export interface AtMoment {
  /** Undefined if the node is alone. */
  readonly topology: Topology | undefined;
  /** They are in the topology, if there is one. */
  readonly policies: readonly Policy[];
  readonly mayLackWrites: boolean;
}

interface Taken extends AtMoment {
  readonly tables: Promise<RetainedTables>;
  readonly transactions: number;
  readonly takenMs: number;
  /** The size of the tables; 0 until the memtable is flushed. */
  bytes: number;
  readBytes: number;
  lease: Timer;
}

/** How far the tool has copied one snapshot. It skips the tables that an earlier backup has copied. */
export type BackupProgress = Readonly<Pick<Taken, 'takenMs' | 'bytes' | 'readBytes'>>;

export interface BackupsOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'random' | 'log'>;
  readonly store: Pick<Store, 'retainTables'>;
  readonly pause: Pick<Pause, 'hold' | 'release'>;
  readonly values: DurableValues;
  mayLackWrites(): boolean;
  /** Returns undefined on a standalone node, where each write completes in the tick in which it begins. */
  sharedWrites(): SharedWrites | undefined;
}

export class Backups implements BackupControl {
  private readonly options: BackupsOptions;
  private readonly taken = new Map<string, Taken>();
  private heldSinceUs = 0;
  /** Whether writes are paused. `release` ends the pause, and reports whether it lasted until then. */
  private isHolding = false;
  /** Set from the end of `hold` until writes resume, with what `afterMoment` has put off. */
  private moment: { readonly timer: Timer; readonly waiting: (() => void)[] } | undefined = undefined;

  constructor(options: BackupsOptions) {
    this.options = options;
  }

  get lastMs(): number {
    const known = this.options.values.getValue(LAST_BACKUP);
    return known === undefined ? 0 : Number(Buffer.from(known).toString('latin1'));
  }

  /** All versions in the store are below this stamp. */
  get clockCeiling(): number {
    return Number(Buffer.from(this.options.values.getValue(CLOCK_CEILING) ?? '').toString('latin1'));
  }

  /** Whether the data makes `allkeys` the default of `acl-keyspace-commands`. */
  get keepsRedisRule(): boolean {
    return aclDefaultIn(this.options.values) === 'allkeys';
  }

  async note(momentMs: number): Promise<void> {
    if (momentMs <= this.lastMs) return;
    await this.options.values.setValue(LAST_BACKUP, Buffer.from(String(momentMs), 'latin1'));
    this.options.env.log.info('a backup is complete', { event: 'backup' });
  }

  /**
   * Pauses writes for at most `ms`. Resolves when none is in progress. Returns false, and resumes writes, if that took
   * too long.
   */
  async hold(ms: number): Promise<boolean> {
    const { env, pause } = this.options;
    this.isHolding = true;
    const startUs = env.clock.monotonicUs();
    this.heldSinceUs = startUs;
    pause.hold(ms);
    while (this.shared.underWay > 0) {
      await sleep(env.timers, POLL_MS);
      if (env.clock.monotonicUs() - startUs < ms * 1000) continue;
      pause.release();
      return false;
    }
    this.moment?.timer.cancel();
    this.moment = { timer: env.timers.after(ms, () => this.endMoment()), waiting: this.moment?.waiting ?? [] };
    return true;
  }

  /**
   * Calls `run` now, or once the nodes have taken their tables. A node must not remove a pending write or a hint in
   * between, because the replica to which it has delivered the write may have taken its tables first.
   */
  afterMoment(run: () => void): void {
    if (this.moment === undefined) run();
    else this.moment.waiting.push(run);
  }

  private endMoment(): void {
    const { moment } = this;
    this.moment = undefined;
    moment?.timer.cancel();
    for (const run of moment?.waiting ?? []) run();
  }

  /** Returns the name under which the tables can be had. */
  take(topology: Topology | undefined, policies: readonly Policy[]): string {
    const { env, store } = this.options;
    const name = Buffer.from(env.random.bytes(8)).toString('hex');
    const tables = store.retainTables();
    const mayLackWrites = this.options.mayLackWrites();
    const { transactions } = this.shared;
    const progress = { takenMs: env.clock.wallMs(), bytes: 0, readBytes: 0 };
    const taken = { ...progress, tables, topology, policies, mayLackWrites, transactions, lease: this.lease(name) };
    this.taken.set(name, taken);
    env.log.info('took a snapshot for a backup', { event: 'backup', snapshot: name });
    tables.then(
      ({ placed }) => (taken.bytes = placed.reduce((sum, { table }) => sum + table.bytes, 0)),
      // `tables()` reports the failure to its caller.
      () => undefined,
    );
    return name;
  }

  /**
   * Resumes writes, and returns for how many milliseconds they were paused. Returns undefined if writes or a
   * transaction resumed early, so that the tables taken under this name may contain half of one.
   */
  release(name: string | undefined): number | undefined {
    const { env, pause } = this.options;
    const wasHeld = pause.release() && this.isHolding;
    this.isHolding = false;
    this.endMoment();
    const taken = name === undefined ? undefined : this.taken.get(name);
    const isStill = taken === undefined || taken.transactions === this.shared.transactions;
    return wasHeld && isStill ? (env.clock.monotonicUs() - this.heldSinceUs) / 1000 : undefined;
  }

  /** Rejects if the store could not write them. Returns undefined if there are none, or no longer. */
  async tables(name: string): Promise<RetainedTables | undefined> {
    const taken = this.taken.get(name);
    if (taken === undefined) return undefined;
    // The tool cannot renew its request while it waits for a slow disk.
    taken.lease.cancel();
    try {
      return await taken.tables;
    } finally {
      taken.lease.cancel();
      if (this.taken.get(name) === taken) taken.lease = this.lease(name);
    }
  }

  /** Returns undefined if there is no such backup, or no longer. */
  momentOf(name: string): AtMoment | undefined {
    return this.taken.get(name);
  }

  /** One entry for each snapshot that is pinned. */
  get progress(): readonly BackupProgress[] {
    return [...this.taken.values()];
  }

  countRead(name: string, bytes: number): void {
    const taken = this.taken.get(name);
    if (taken !== undefined) taken.readBytes += bytes;
  }

  letGo(name: string): void {
    const taken = this.taken.get(name);
    if (taken === undefined) return;
    this.taken.delete(name);
    taken.lease.cancel();
    taken.tables.then(
      (tables) => tables.release(),
      () => undefined,
    );
  }

  close(): void {
    this.moment?.timer.cancel();
    for (const name of this.taken.keys()) this.letGo(name);
  }

  private get shared(): SharedWrites {
    return this.options.sharedWrites() ?? NO_WRITES;
  }

  private lease(name: string): Timer {
    return this.options.env.timers.after(LEASE_MS, () => this.letGo(name));
  }
}
