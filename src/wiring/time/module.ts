/** Keeps this node on the cluster's time, and reports what its own clock does (docs/design/time.md). */

import { monotonicMs } from '../../env/env.ts';
import { single } from '../../admin/metrics/exposition.ts';
import { ROUND_INTERVAL_MS, TIME, TimeRounds } from '../../cluster/time-rounds.ts';
import { ErrorReply } from '../../commands/reply.ts';
import { worksWhileLoading } from '../../dispatch/refusals.ts';
import { Failed } from '../../cluster/rpc.ts';
import type { ClusterBase, Kernel } from '../../kernel/kernel.ts';
import { defineModule } from '../../kernel/module.ts';
import { msOfStamp } from '../../keyspace/versions/hlc.ts';
import type { DowngradeHolds } from '../../repl/topology/downgrade-holds.ts';
import { memberModule } from '../member/module.ts';
import { topologyModule } from '../topology/module.ts';
import { ClockWatch } from './clock-watch.ts';

const DISPUTE = 'the clocks of the reachable nodes disagree, and too few are up to tell which is right';
const DISPUTED = new ErrorReply(`CLUSTERDOWN ${DISPUTE}; correct the wrong clock, or start the other nodes`);

export const timeModule = defineModule({
  name: 'time',
  needs: { member: memberModule, topology: topologyModule },
  methods: [TIME],
  create(kernel, needs) {
    const { clock, cluster, identity, jobs, peers } = kernel;
    const watch = new ClockWatch(kernel);
    let required = { ms: 0, untilMs: 0 };
    let endWait = (): void => {};
    const judged = (): void => {
      watch.review();
      endWait();
    };
    const newestMs = (): number =>
      Math.max(msOfStamp(identity.hlc.newest), monotonicMs(clock) < required.untilMs ? required.ms : 0);
    const rounds = cluster && needs.topology && newRounds(kernel, cluster, needs.topology.holds, { newestMs, judged });
    if (rounds === undefined) peers.serve(TIME, () => new Failed('this node has no cluster'));
    else jobs.every({ name: 'time', intervalMs: ROUND_INTERVAL_MS }, () => rounds.begin());
    return {
      /** Asks the cluster to let its stamps get past one that comes from elsewhere, as from a backup. Repeat it until they have. */
      require(stamp: number): void {
        required = { ms: msOfStamp(stamp), untilMs: monotonicMs(clock) + ROUND_INTERVAL_MS };
        clock.doubt();
      },
      // A read at level `one` would otherwise judge deadlines by a clock that nobody has checked.
      start: () =>
        clock.standing === 'starting' && cluster?.keeper.topology !== undefined
          ? new Promise<void>((resolve) => (endWait = resolve))
          : undefined,
      stop() {
        rounds?.close();
        endWait();
      },
      // Clients without an id are the node's own.
      gate: (client, command) =>
        clock.standing !== 'disputed' || client.id === 0 || worksWhileLoading(command) ? undefined : DISPUTED,
      whyNotReady: () => (clock.standing === 'disputed' ? DISPUTE : undefined),
      info: () => [
        ['clock_state', clock.standing],
        ['clock_offset_ms', watch.offsetMs],
        ['stamp_lead_ms', clock.leadMs],
        ['stamp_ahead_ms', watch.aheadMs],
      ],
      metrics: () => [
        single('kvorum_clock_offset_seconds', 'gauge', watch.offsetMs / 1000, "Its clock minus the cluster's time."),
        single('kvorum_clock_disputed', 'gauge', Number(clock.standing === 'disputed'), '1 if no node knows the time.'),
        single('kvorum_stamp_lead_seconds', 'gauge', clock.leadMs / 1000, 'How far timestamps lead the time.'),
        single(
          'kvorum_stamp_ahead_seconds',
          'gauge',
          watch.aheadMs / 1000,
          "How far its timestamps are ahead of the other nodes'.",
        ),
      ],
    };
  },
});

function newRounds(
  { env, clock, identity, peers }: Kernel,
  { bus, keeper }: ClusterBase,
  holds: DowngradeHolds,
  reports: { newestMs(): number; judged(): void },
): TimeRounds {
  const rounds = new TimeRounds({
    ...reports,
    env,
    clock,
    peers,
    view: keeper,
    isNeighbour: (name) => bus.neighbours.has(name),
    isOlder: (name) => bus.lastCapabilitiesOf(name)?.has('cluster-time') === false,
    isHolding: (name) => holds.isHolding(name) === true,
  });
  bus.onHealth((name, isHealthy) => {
    if (isHealthy) rounds.reached(name);
  });
  keeper.onTopology((next, previous) => {
    if (next.clusterId !== previous?.clusterId) {
      // What this node has settled on in a cluster of its own says nothing about this one.
      if (clock.isKnown && next.members.length > 1) clock.distrust(msOfStamp(identity.hlc.newest));
      rounds.start();
    } else if (clock.standing !== 'agreed') rounds.begin();
  });
  if (keeper.topology !== undefined) rounds.start();
  return rounds;
}
