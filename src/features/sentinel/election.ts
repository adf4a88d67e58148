/** Runs the choice of the master (master-core.ts) over the bus. */

import { priority } from '../../cluster/frame.ts';
import { machineOf } from '../../cluster/machines.ts';
import { Failed, method } from '../../cluster/rpc.ts';
import type { SentinelElection } from '../../dispatch/node-services.ts';
import { monotonicMs } from '../../env/env.ts';
import type { ClusterKernel } from '../../kernel/kernel.ts';
import { Emitter } from '../../util/emitter.ts';
import { wire } from '../../util/wire.ts';
import { type Choice, MasterCore, type Report, type Request } from './master-core.ts';

const REPORT = wire.struct<Report>({ term: wire.u32, master: wire.text, hasResigned: wire.flag, vote: wire.flag });

export const SENTINEL_MASTER = method({
  name: 'SENTINEL_MASTER',
  number: 216,
  since: 'faebcdce',
  needs: 'sentinel-master',
  route: 'member → neighbours; candidate → machines',
  purpose: 'compare the master that is named to Sentinel clients, or vote for its successor',
  priority: priority.CONTROL,
  request: REPORT,
  answer: REPORT,
});

export class Election implements SentinelElection {
  /** Emitted whenever `named` may have changed. */
  readonly onStep = new Emitter();
  private readonly kernel: ClusterKernel;
  /** Undefined while this node is not a member. */
  private core: MasterCore | undefined = undefined;
  private clusterId: string | undefined = undefined;

  constructor(kernel: ClusterKernel) {
    this.kernel = kernel;
  }

  get named(): Choice | undefined {
    return this.core?.namedAt(this.nowMs());
  }

  get newest(): Choice | undefined {
    return this.core?.choice;
  }

  /** Requires: the node accepts clients, since it may be elected from now on. */
  observe(): void {
    const { keeper, bus, server } = this.kernel;
    const members = keeper.topology?.members ?? [];
    const [first] = members;
    if (keeper.self === 0 || keeper.clusterId !== this.clusterId) this.core = undefined;
    this.clusterId = keeper.clusterId;
    if (keeper.self === 0 || first === undefined) return;
    const own = keeper.memberOf(keeper.self);
    const core = (this.core ??= new MasterCore({ identity: own.identity, machine: machineOf(own) }, machineOf(first)));
    const seats = members.map((member) => ({
      identity: member.identity,
      machine: machineOf(member),
      isHealthy: keeper.isHealthy(member.id),
      isNeighbour: bus.neighbours.has(member.identity),
      takesPart: keeper.capabilitiesOf(member.id)?.has('sentinel-master') !== false,
    }));
    const isReady = (): boolean => server.modules?.whyNotReady() === undefined;
    this.send(core, core.observe(seats, isReady, this.nowMs()));
  }

  retire(): void {
    // A surplus shard is forgotten before it stops, and its machine goes on.
    if (this.core !== undefined && this.kernel.keeper.self !== 0) this.send(this.core, this.core.retire(this.nowMs()));
  }

  serve(report: Report, from: string): Report | Failed {
    const { core } = this;
    if (core === undefined) return new Failed('this node does not serve the clients of a cluster yet');
    const { answer, requests } = core.requested(from, report, this.nowMs());
    this.send(core, requests);
    return answer;
  }

  private send(core: MasterCore, requests: readonly Request[]): void {
    for (const request of requests) {
      void this.kernel.peers.ask(request.to, SENTINEL_MASTER, request.report).then((answer) => {
        if (core === this.core) this.send(core, core.answered(request, answer, this.nowMs()));
      });
    }
    this.onStep.emit();
  }

  private nowMs(): number {
    return monotonicMs(this.kernel.env.clock);
  }
}
