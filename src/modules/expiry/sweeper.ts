/** Runs one sweep at a time, and ends it early so that clients come first. */

import { EngineError } from '../../engine/engine-error.ts';
import { tickEnd } from '../../env/env.ts';
import type { Server } from '../../run/server-state.ts';
import type { ClusterExpiry } from '../../repl/replica/cluster-expiry.ts';

/** A sweep that has run this long stops until the next timer interval, so that clients come first. */
const SWEEP_BUDGET_US = 25_000;

export class Sweeper {
  private readonly server: Server;
  private readonly replicated: () => ClusterExpiry | undefined;
  private readonly mayWrite: () => boolean;
  private sweep: Promise<void> | undefined = undefined;
  private stopped = false;
  private lastFailure = '';

  /** `replicated` returns undefined while rows are not shared with other nodes. */
  constructor(server: Server, replicated: () => ClusterExpiry | undefined) {
    this.server = server;
    this.replicated = replicated;
    this.mayWrite = () => replicated() === undefined && !server.busy.isOn && !server.following.isOn;
  }

  /** Resolves when the running sweep, if any, has ended. */
  async stop(): Promise<void> {
    this.stopped = true;
    await this.sweep;
  }

  sweepIfIdle(): void {
    const { server } = this;
    if (server.keyspace.store.refusal !== undefined || !server.sweepsExpired) return;
    if (this.sweep !== undefined || server.pause.mode !== 'none' || server.busy.isOn) return;
    this.sweep = this.sweepExpired(server.env.clock.monotonicUs())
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
      const shared = this.server.following.isOn ? Promise.resolve(false) : this.replicated()?.sweep();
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
