/** Keeps this node's copies of the users, the functions and the catalog of indexes current. */

import { hzInterval } from '../../config/hz.ts';
import { defineModule } from '../../kernel/module.ts';
import { REREAD } from '../../run/cluster/system/system-rows.ts';
import { indexesModule } from '../indexes/module.ts';
import { memberModule } from '../member/module.ts';
import { runnerModule } from '../runner/module.ts';
import { SYSTEM_STAMPS, SystemStamps } from './system-stamps.ts';

export const systemKeysModule = defineModule({
  name: 'system-keys',
  needs: { indexes: indexesModule, member: memberModule, runner: runnerModule },
  methods: [REREAD, SYSTEM_STAMPS],
  create({ env, config, server, peers, cluster }, needs) {
    const stamps = cluster && new SystemStamps({ ...cluster, server, peers });
    peers.hear(SYSTEM_STAMPS, (heard, from) => stamps?.hear(heard, from));
    peers.serve(REREAD, async () => {
      await Promise.all([needs.runner?.runner.systemRows.reread(), server.search.catalog.refresh()]);
      return null;
    });
    env.jobs.every({ name: 'system-keys', intervalMs: hzInterval(config) }, () => {
      if (server.keyspace.store.refusal !== undefined || stamps?.areConfirmed === true) return;
      void server.rows?.followUsers();
      server.search.catalog.refreshIfDue();
    });
    return {
      async start() {
        await server.users.load();
        await server.functions.load(server.keyspace, env);
      },
      stop() {
        stamps?.close();
      },
    };
  },
});
