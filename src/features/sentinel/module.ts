/** Makes all nodes name one master to Sentinel clients. The replies themselves are in admin/sentinel.ts. */

import { byMachine, machineOf } from '../../cluster/machines.ts';
import { SENTINEL_ELECTION } from '../../dispatch/node-services.ts';
import { sleep } from '../../env/env.ts';
import { defineClusterModule } from '../../kernel/module.ts';
import { clusterFacadeModule } from '../../wiring/cluster-facade.ts';
import { memberModule } from '../../wiring/member/module.ts';
import { Announcer } from './announcer.ts';
import { Election, SENTINEL_MASTER } from './election.ts';
import { TICK_MS } from './master-core.ts';

/** How long a stopping master keeps its clients while it has no successor, and how often it checks. */
const SUCCESSION_TIMEOUT_MS = 750;
const SUCCESSION_POLL_MS = 5;

export const sentinelModule = defineClusterModule({
  name: 'sentinel',
  needs: { member: memberModule, facade: clusterFacadeModule },
  methods: [SENTINEL_MASTER],
  create(kernel) {
    const { env, jobs, server, hooks, peers, keeper } = kernel;
    const election = new Election(kernel);
    const announcer = new Announcer(server);
    hooks.provide(SENTINEL_ELECTION, election);
    peers.serve(SENTINEL_MASTER, (report, { from }) => election.serve(report, from));
    election.onStep.listen(() => {
      const { named } = election;
      if (named !== undefined) announcer.update(named.master);
    });
    const awaitsSuccessor = (): boolean =>
      keeper.self !== 0 &&
      election.named?.master === machineOf(keeper.memberOf(keeper.self)) &&
      byMachine(keeper.topology?.members ?? []).size > 1 &&
      server.cluster?.hasMajority === true;
    return {
      ready() {
        election.observe();
        jobs.every({ name: 'primary-watch', intervalMs: TICK_MS }, () => election.observe());
      },
      retire: () => election.retire(),
      // A client that is disconnected asks for the master at once, and must not be sent back here.
      async drain({ atOnce }) {
        if (atOnce) return;
        for (let ms = 0; ms < SUCCESSION_TIMEOUT_MS && awaitsSuccessor(); ms += SUCCESSION_POLL_MS)
          await sleep(env.timers, SUCCESSION_POLL_MS);
      },
    };
  },
});
