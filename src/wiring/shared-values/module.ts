/** Keeps this node's copies of the shared values (dispatch/shared/) current, among them users, functions and indexes. */

import { hzInterval } from '../../config/hz.ts';
import { defineModule } from '../../kernel/module.ts';
import { memberModule } from '../member/module.ts';
import { runnerModule } from '../runner.ts';
import { SYSTEM_STAMPS, SystemStamps, STAMPED_VALUES } from './system-stamps.ts';
import { SHARED_REGISTERS } from '../../dispatch/shared/shared-store.ts';
import { ClusterRegisters, REREAD } from './cluster-registers.ts';

export const sharedValuesModule = defineModule({
  name: 'shared-values',
  needs: { member: memberModule, runner: runnerModule },
  methods: [REREAD, SYSTEM_STAMPS],
  create({ env, config, server, shared, hooks, peers, cluster }, needs) {
    if (cluster && needs.runner) {
      hooks.provide(SHARED_REGISTERS, new ClusterRegisters(needs.runner.runner, cluster.keeper, peers));
    }
    const stamps = cluster && new SystemStamps({ ...cluster, server, peers, jobs: env.jobs });
    peers.hear(SYSTEM_STAMPS, (heard, from) => stamps?.hear(heard, from));
    peers.serve(REREAD, async () => {
      await shared.reread();
      return null;
    });
    env.jobs.every({ name: 'shared-values', intervalMs: hzInterval(config) }, () => {
      if (server.keyspace.store.refusal === undefined) shared.poll(stamps?.areConfirmed === true ? STAMPED_VALUES : []);
    });
    return {
      async start() {
        await server.users.load();
        await server.functions.load(server.keyspace, env);
      },
    };
  },
});
