/** Connects eviction (run/eviction/) to the bus, the topology and the coordinator. */

import type { Bus } from '../cluster/bus.ts';
import { busMethod } from '../cluster/bus-method.ts';
import type { ClusterView } from '../cluster/cluster-view.ts';
import { monotonicMs } from '../env/env.ts';
import { ClusterEviction } from '../run/eviction/cluster-eviction.ts';
import { readUses, UseFeed } from '../run/eviction/use-feed.ts';
import type { Server } from '../run/server-state.ts';
import type { MemberCalls } from './cluster-calls.ts';
import type { ClusterRows } from './cluster-rows.ts';
import type { DurableValues } from '../cluster/durable-values.ts';

export interface ClusterEvictionOptions {
  readonly server: Server;
  readonly view: ClusterView;
  readonly bus: Bus;
  readonly calls: MemberCalls;
  readonly rows: ClusterRows;
  readonly values: DurableValues;
}

export function connectEviction({ server, view, bus, calls, rows, values }: ClusterEvictionOptions): void {
  const { env, eviction, keyUses } = server;
  const cluster = new ClusterEviction({
    env,
    view,
    host: eviction,
    values,
    coordinator: rows.coordinator,
    coordinatorOf: (slot) => rows.forwarder.coordinatorOf(slot),
    isNeighbour: (member) => bus.neighbours.has(member),
    isEarlierRelease: (member) => bus.lastCapabilitiesOf(member)?.has('eviction') === false,
    ask: (to, request, answered, timeoutMs) => calls.ask(to, request, answered, timeoutMs),
  });
  eviction.cluster = cluster;
  keyUses.feed = new UseFeed({
    timers: env.timers,
    view,
    tell: (to, payload) => calls.tell(view.nameOf(to), busMethod.KEY_USES, payload),
  });
  view.onTopology(() => cluster.update());
  bus.onHealth((member) => cluster.doubt(member));
  calls.serve(busMethod.EVICTION_STATUS, ({ from, message }, answer) =>
    answer(cluster.onStatus(from, message.payload)),
  );
  calls.serve(busMethod.EVICT, ({ message }, answer) => cluster.onEvict(message.payload, answer));
  calls.hear(busMethod.KEY_USES, (payload) => {
    const nowMs = monotonicMs(env.clock);
    readUses(payload, (hash) => keyUses.table?.use(hash, nowMs));
  });
}
