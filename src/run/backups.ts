/**
 * This node's part in a backup of the cluster (tools/backup/). The tool asks every node for the same, in turns:
 *
 * ```
 * hold      clients' writes wait; settles when those that had begun are over
 * take      what the store has now is what the backup will have; it becomes tables while the node goes on
 * release   writes go on. False: not all was still for the whole time, and what was taken is of no use
 * read      the tables, in pieces
 * ```
 *
 * Nothing here outlives the tool: writes are held for the time that it names, and tables that nobody asks for are let
 * go after `LEASE_MS`.
 */

import type { DurableValues } from '../cluster/durable-values.ts';
import type { Topology } from '../cluster/topology.ts';
import { sleep, type Env, type Timer } from '../env/env.ts';
import type { RetainedTables, Store } from '../engine/store.ts';
import { CLOCK_CEILING } from '../keyspace/versions/hlc.ts';
import type { Pause } from './pause.ts';

/** For how long tables are kept for somebody who says nothing. */
export const LEASE_MS = 60_000;

/** How often is checked whether the writes under way are over. */
const POLL_MS = 1;

const LAST_BACKUP = 'last-backup';

/** Writes of this node's clients to rows shared with other nodes. */
export interface SharedWrites {
  /** Those that have begun and are not over. */
  readonly underWay: number;
  /** Transactions since the start. */
  readonly transactions: number;
}

const NO_WRITES: SharedWrites = { underWay: 0, transactions: 0 };

/** What was so when the tables were taken. */
export interface AtMoment {
  /** undefined: the node is alone. */
  readonly topology: Topology | undefined;
  readonly mayLackWrites: boolean;
}

interface Taken extends AtMoment {
  readonly tables: Promise<RetainedTables>;
  readonly transactions: number;
  lease: Timer;
}

export interface BackupsOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'random'>;
  readonly store: Pick<Store, 'retainTables'>;
  readonly pause: Pick<Pause, 'hold' | 'release'>;
  readonly values: DurableValues;
  /** undefined: all rows are this node's own, and each of its writes is over in the turn in which it begins. */
  sharedWrites(): SharedWrites | undefined;
}

export class Backups {
  /** This node may have forgotten acknowledged writes, and has not got all of them back yet (recovery/slot-recovery.ts). */
  mayLackWrites = false;
  private readonly options: BackupsOptions;
  private readonly taken = new Map<string, Taken>();
  private heldSinceUs = 0;
  /** Whether writes are held; it ends with `release`, which tells whether that was in time. */
  private isHolding = false;

  constructor(options: BackupsOptions) {
    this.options = options;
  }

  /** The moment of the newest good backup that this node was told of, in ms since 1970; 0: none. */
  get lastMs(): number {
    const known = this.options.values.getValue(LAST_BACKUP);
    return known === undefined ? 0 : Number(Buffer.from(known).toString('latin1'));
  }

  /** All versions in the store are below this stamp. */
  get clockCeiling(): number {
    return Number(Buffer.from(this.options.values.getValue(CLOCK_CEILING) ?? '').toString('latin1'));
  }

  async note(momentMs: number): Promise<void> {
    if (momentMs <= this.lastMs) return;
    await this.options.values.setValue(LAST_BACKUP, Buffer.from(String(momentMs), 'latin1'));
  }

  /** Holds writes for `ms` at most. Settles when none is under way; false: that took too long, and they go on. */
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
    return true;
  }

  /** Returns the name under which the tables can be had. */
  take(topology: Topology | undefined): string {
    const { env, store } = this.options;
    const name = Buffer.from(env.random.bytes(8)).toString('hex');
    const tables = store.retainTables();
    // Whoever asks for them learns of it.
    tables.catch(() => undefined);
    const { mayLackWrites } = this;
    const { transactions } = this.shared;
    this.taken.set(name, { tables, topology, mayLackWrites, transactions, lease: this.lease(name) });
    return name;
  }

  /**
   * Lets writes go on. Returns for how many milliseconds they were held; undefined: they, or a transaction, have gone on
   * before, so what was taken under this name may have half of one.
   */
  release(name: string | undefined): number | undefined {
    const { env, pause } = this.options;
    const wasHeld = pause.release() && this.isHolding;
    this.isHolding = false;
    const taken = name === undefined ? undefined : this.taken.get(name);
    const isStill = taken === undefined || taken.transactions === this.shared.transactions;
    return wasHeld && isStill ? (env.clock.monotonicUs() - this.heldSinceUs) / 1000 : undefined;
  }

  /** Rejects if the store could not write them; undefined: there are none, or no longer. */
  async tables(name: string): Promise<RetainedTables | undefined> {
    const taken = this.taken.get(name);
    if (taken === undefined) return undefined;
    // Nobody can ask for them again while the disk is slow to write them.
    taken.lease.cancel();
    try {
      return await taken.tables;
    } finally {
      taken.lease.cancel();
      if (this.taken.get(name) === taken) taken.lease = this.lease(name);
    }
  }

  /** undefined: as for `tables`. */
  momentOf(name: string): AtMoment | undefined {
    return this.taken.get(name);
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
    for (const name of this.taken.keys()) this.letGo(name);
  }

  private get shared(): SharedWrites {
    return this.options.sharedWrites() ?? NO_WRITES;
  }

  private lease(name: string): Timer {
    return this.options.env.timers.after(LEASE_MS, () => this.letGo(name));
  }
}
