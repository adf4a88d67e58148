/** Runs FT.* commands in a cluster. */

import { defineClusterModule } from '../../kernel/module.ts';
import { ClusterSource, type ClusterSourceDeps } from './cluster-source.ts';
import { ReplicaSearch } from './replica-search.ts';
import { SEARCH } from './search-codec.ts';
import { CLUSTER_SOURCE } from '../service/searches.ts';
import { searchModule } from '../module.ts';
import { replicaModule } from '../../wiring/replica.ts';
import { runnerModule } from '../../wiring/runner.ts';

export const clusterSearchModule = defineClusterModule({
  name: 'cluster-search',
  needs: { search: searchModule, replica: replicaModule, runner: runnerModule },
  methods: [SEARCH],
  create({ env, config, state, server, hooks, peers, keeper: view }, needs) {
    const { runner } = needs.runner;
    const { searches } = needs.search;
    const own = new ReplicaSearch({ server, searches, view, replica: needs.replica.replica, locked: state.locked });
    peers.serve(SEARCH, own.serve);
    const deps: ClusterSourceDeps = {
      env,
      view,
      peers,
      own,
      keyspace: server.keyspace,
      reader: runner.reader,
      levels: runner.levels,
      deadlineMs: () => runner.deadlineMs(),
      requestTimeoutMs: () => config.get('request-timeout'),
    };
    hooks.provide(CLUSTER_SOURCE, (client, query) => new ClusterSource(deps, client, query));
    return {};
  },
});
