/** Connects the FT.* commands to the cluster: the catalog of indexes to its register, and queries to SEARCH. */

import { busMethod } from '../cluster/bus-method.ts';
import type { ClusterView } from '../cluster/cluster-view.ts';
import { priority } from '../cluster/frame.ts';
import { monotonicMs } from '../env/env.ts';
import type { LockedRows } from '../keyspace/rows/locked-rows.ts';
import type { Replica } from '../repl/replica/replica.ts';
import type { ClusterRunner } from '../run/cluster/cluster-runner.ts';
import { CatalogRegister } from '../run/cluster/search/catalog-register.ts';
import { ClusterSource, type ClusterSourceDeps } from '../run/cluster/search/cluster-source.ts';
import { ReplicaSearch } from '../run/cluster/search/replica-search.ts';
import type { MemberCalls } from './cluster-calls.ts';

export interface ClusterSearchOptions {
  readonly run: ClusterRunner;
  readonly view: ClusterView;
  readonly calls: MemberCalls;
  readonly replica: Replica;
  readonly locked: LockedRows;
}

export function connectSearch({ run, view, calls, replica, locked }: ClusterSearchOptions): void {
  const { server, reader, levels } = run;
  const { env, keyspace, search, config } = server;
  const own = new ReplicaSearch({ server, view, replica, locked });
  calls.serve(busMethod.SEARCH, own.serve);
  const deps: ClusterSourceDeps = {
    env,
    keyspace,
    view,
    reader,
    levels,
    own,
    ask: (to, { timeoutMs, ...request }, answered) => {
      const deadlineMs = monotonicMs(env.clock) + timeoutMs;
      calls.request(view.nameOf(to), { ...request, priority: priority.CLIENT, deadlineMs }, answered);
    },
    deadlineMs: () => run.deadlineMs(),
    requestTimeoutMs: () => config.get('request-timeout'),
  };
  search.catalog.shared = new CatalogRegister(run);
  search.clusterSource = (client, query) => new ClusterSource(deps, client, query);
}
