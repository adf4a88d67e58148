/**
 * Periodic work of a node: deletes expired rows and the garbage of large collections and linked rows, persists the clock's ceiling ahead
 * of use, and samples rates.
 */

import { EngineError } from '../engine/engine-error.ts';
import { tickEnd, type Timer } from '../env/env.ts';
import type { Server } from '../run/server-state.ts';
import type { Hlc } from '../keyspace/versions/hlc.ts';

/** A higher `hz` has no effect, as in Redis. */
const MAX_HZ = 500;

/** A sweep that has run this long stops until the next timer interval, so that clients come first. */
const SWEEP_BUDGET_US = 25_000;

export interface Background {
  /**
   * Allows sweeps. Call it once it is known whether the node is in a cluster: a member that expired a stale local row
   * on its own would give the deletion a new version, which would win over everything written while it was down.
   */
  beginSweeps(): void;
  /** Resolves when the running sweep, if any, has ended. */
  stop(): Promise<void>;
}

export interface BackgroundOptions {
  readonly server: Server;
  readonly hlc: Hlc;
  /**
   * In a cluster, deletes expired rows through their registers and resolves to true if more are due. Returns undefined
   * on a standalone node.
   */
  sweepShared(): Promise<boolean> | undefined;
  /** Whether rows are replicated to other nodes. */
  isShared(): boolean;
  /** Whether the users and the index catalog are known to be current, so that they need not be read again. */
  areSystemKeysConfirmed(): boolean;
}

export function startBackground(options: BackgroundOptions): Background {
  return new Ticker(options);
}

class Ticker implements Background {
  private readonly server: Server;
  private readonly hlc: Hlc;
  private readonly sweepShared: () => Promise<boolean> | undefined;
  private readonly mayWrite: () => boolean;
  private readonly areSystemKeysConfirmed: () => boolean;
  private timer: Timer | undefined = undefined;
  private sweep: Promise<void> | undefined = undefined;
  private maySweep = false;
  private stopped = false;
  private lastFailure = '';

  constructor(options: BackgroundOptions) {
    const { server } = options;
    this.server = server;
    this.hlc = options.hlc;
    this.sweepShared = () => options.sweepShared();
    this.areSystemKeysConfirmed = () => options.areSystemKeysConfirmed();
    this.mayWrite = () => !options.isShared() && !server.busy.isOn && !server.following.isOn;
    server.config.follow('hz', (hz) => {
      this.timer?.cancel();
      if (!this.stopped) this.timer = server.env.timers.every(1000 / Math.min(hz, MAX_HZ), () => this.tick());
    });
  }

  beginSweeps(): void {
    this.maySweep = true;
  }

  async stop(): Promise<void> {
    this.stopped = true;
    this.timer?.cancel();
    await this.sweep;
  }

  private tick(): void {
    const { server } = this;
    const nowUs = server.env.clock.monotonicUs();
    server.opsRate.sample(server.commandsRun, nowUs);
    server.inputRate.sample(server.front.bytesIn, nowUs);
    server.outputRate.sample(server.front.bytesOut, nowUs);
    if (this.stopped || server.keyspace.store.refusal !== undefined) return;
    this.hlc.keepAhead();
    if (!this.areSystemKeysConfirmed()) {
      void server.rows?.followUsers();
      // Before sweeps are allowed, it is not known whether this node's own copy of the catalog counts.
      if (this.maySweep) server.search.catalog.refreshIfDue();
    }
    if (!this.maySweep || !server.sweepsExpired) return;
    if (this.sweep !== undefined || server.pause.mode !== 'none' || server.busy.isOn) return;
    this.sweep = this.sweepExpired(nowUs)
      .catch((error: unknown) => this.noteFailure(error))
      .finally(() => {
        this.sweep = undefined;
      });
  }

  /** Logs each reason once. A failure is harmless: readers treat expired rows as absent, and the next sweep retries. */
  private noteFailure(error: unknown): void {
    if (!(error instanceof EngineError)) throw error;
    if (error.message === this.lastFailure) return;
    this.lastFailure = error.message;
    this.server.env.log.warn('failed to delete expired keys', { reason: error.message });
  }

  private async sweepExpired(startUs: number): Promise<void> {
    const { clock, timers } = this.server.env;
    const { keyspace } = this.server;
    while (!this.stopped && !this.server.busy.isOn && keyspace.store.refusal === undefined) {
      const beganUs = clock.monotonicUs();
      const shared = this.server.following.isOn ? Promise.resolve(false) : this.sweepShared();
      const mayBeMore = await (shared ?? keyspace.sweepExpired(clock.wallMs(), this.mayWrite));
      const mayBeMoreFields = shared === undefined && (await keyspace.sweepFields(clock.wallMs(), this.mayWrite));
      keyspace.sweptUs += clock.monotonicUs() - beganUs;
      const mayBeMoreCuts = await this.server.linkedRows.sweeper.sweep();
      if (!mayBeMore && !mayBeMoreFields && !mayBeMoreCuts && !(await keyspace.collectGarbage())) return;
      if (clock.monotonicUs() - startUs > SWEEP_BUDGET_US) return;
      await tickEnd(timers);
    }
  }
}
