/** The links of this centre to others. */

import { linkRowCommands } from './crdt/link-commands.ts';
import { defineModule } from '../kernel/module.ts';
import { linkTls } from '../kernel/tls.ts';
import { memberModule } from '../wiring/member/module.ts';
import { replicaModule } from '../wiring/replica.ts';
import { runnerModule } from '../wiring/runner.ts';
import { LinkedRows } from './linked-rows.ts';
import { LINK_CONTROL } from '../dispatch/node-services.ts';
import { linkCommands } from './link-commands.ts';
import { linkFields, linkMetrics } from './link-info.ts';
import { Links } from './links.ts';
import { LINK_ROUND, LINK_STATUS } from './node-requests.ts';
import { NodeSite } from './node-site.ts';
import { LINK_COMPARE } from './trees.ts';

export const linksModule = defineModule({
  name: 'links',
  needs: { member: memberModule, replica: replicaModule, runner: runnerModule },
  methods: [LINK_ROUND, LINK_STATUS, LINK_COMPARE],
  create({ env, config, state, identity, server, hooks, peers, cluster }, needs) {
    const { hlc } = identity;
    const { replica, runner } = needs;
    const shared = cluster &&
      replica &&
      runner && { keeper: cluster.keeper, peers, replica: replica.replica, run: runner.runner };
    const site = new NodeSite(server, hlc, shared);
    const rows = new LinkedRows(server);
    const links = new Links({ server, rows, state, site, hlc, tls: () => linkTls(config, env.disk) });
    hooks.provide(LINK_CONTROL, links);
    links.serve(peers);
    return {
      rows,
      ready: () => links.start(),
      stop: () => links.stop(),
      info: () => linkFields(server),
      metrics: () => linkMetrics(server),
    };
  },
  commands: () => linkCommands,
  dataCommands: linkRowCommands,
});
