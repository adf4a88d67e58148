/** Deletes what has expired, in small steps. A failure is harmless, because readers treat expired rows as absent. */

import { tickEnd } from '../../env/env.ts';
import type { Server } from '../../dispatch/server-state.ts';
import type { ClusterExpiry } from '../../repl/replica/cluster-expiry.ts';
import type { JobContext, Jobs } from '../../util/jobs.ts';
import { WHOLE_COST } from '../../background/paced-queue.ts';

export class Sweeper {
  private readonly server: Server;
  private readonly replicated: () => ClusterExpiry | undefined;
  private readonly mayWrite: () => boolean;

  /** `replicated` returns undefined while rows are not shared with other nodes. */
  constructor(server: Server, replicated: () => ClusterExpiry | undefined) {
    this.server = server;
    this.replicated = replicated;
    this.mayWrite = () => replicated() === undefined && !server.busy.isOn && !server.following.isOn;
  }

  get maySweep(): boolean {
    const { keyspace, sweepsExpired, pause, busy } = this.server;
    return keyspace.store.refusal === undefined && sweepsExpired && pause.mode === 'none' && !busy.isOn;
  }

  async sweep(jobs: Jobs, { rest }: JobContext): Promise<void> {
    const { clock, timers } = this.server.env;
    const { keyspace } = this.server;
    while (this.maySweep) {
      const beganUs = clock.monotonicUs();
      const shared = this.server.following.isOn ? Promise.resolve(false) : this.replicated()?.sweep(jobs.sliceMs);
      const mayBeMore = await (shared ?? keyspace.sweepExpired(clock.wallMs(), this.mayWrite));
      const mayBeMoreFields = shared === undefined && (await keyspace.sweepFields(clock.wallMs(), this.mayWrite));
      keyspace.sweptUs += clock.monotonicUs() - beganUs;
      const mayBeMoreCuts = (await this.server.links?.sweep()) === true;
      if (!mayBeMore && !mayBeMoreFields && !mayBeMoreCuts && !(await keyspace.collectGarbage())) return;
      await tickEnd(timers);
      await rest(shared === undefined ? 1 : WHOLE_COST);
    }
  }
}
