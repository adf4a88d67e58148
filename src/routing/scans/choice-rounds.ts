/**
 * Runs a query that asks replicas about buckets of slots: a search, or a range of ordered keys. If a replica does not
 * answer, the query starts over with another choice of replicas, because answers from different choices cannot be
 * compared. So a query either has the answers of all chosen replicas, or fails.
 */

import { Backoff } from '../../background/retry.ts';
import type { Capability } from '../../schema/capabilities.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { CallOptions, Peers } from '../../cluster/peers.ts';
import type { Method } from '../../cluster/rpc.ts';
import { NOT_JOINED } from '../../commands/errors-cluster.ts';
import { CommandError } from '../../commands/errors.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { type Env, monotonicMs, sleep } from '../../env/env.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { layoutOf } from './bucket-layout.ts';
import { type IsEnough, ReplicaChoice } from './replica-choice.ts';

/** How often a query that waits for a replica checks whether that replica is still healthy. */
const HEALTH_CHECK_MS = 50;

/**
 * A query starts over without blaming a replica if the topology changes while it runs. It does so for at most this many
 * topologies. After that, a missing answer counts as a failure of the replica.
 */
const MAX_TOPOLOGIES = 16;

export interface ChoiceDeps {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  readonly view: ClusterView;
  readonly peers: Pick<Peers, 'call'>;
  /** Returns how long a client's command may wait for a quorum, in ms. */
  requestTimeoutMs(): number;
}

/** Given the members that a query can ask, returns the test of whether a set of a slot's replicas is enough to ask. */
export type Demand = (members: readonly MemberId[]) => IsEnough;

/** The replicas that a query needs. */
export interface Need {
  /** Every key of the result begins with one of these. */
  readonly prefixes: readonly ByteText[];
  readonly capability: Capability;
  readonly demand: Demand;
  /** The error for the client if too few replicas answer. */
  readonly failure: string;
}

/** Thrown if some members have not answered a request, or have refused it. */
export class Unanswered {
  readonly members: readonly MemberId[];
  constructor(members: readonly MemberId[]) {
    this.members = members;
  }
}

/**
 * Chooses replicas that satisfy `need`, and runs `work` with that choice. If one of them does not answer, runs
 * `work` again with another choice. Throws `CommandError` if no choice succeeds in time.
 */
export function* withChoice<T>(deps: ChoiceDeps, need: Need, work: (choice: ReplicaChoice) => Sliced<T>): Sliced<T> {
  const { env, view } = deps;
  const failed = new Set<MemberId>();
  let untilMs: number | undefined;
  let topologies = 1;
  for (const backoff = new Backoff({ firstMs: 5, maxMs: 200 }); ;) {
    const { topology } = view;
    if (topology === undefined) throw new CommandError(NOT_JOINED);
    const members = ranking(view, need.capability).filter((member) => !failed.has(member));
    const choice = ReplicaChoice.of(layoutOf(topology), need.prefixes, members, need.demand(members));
    // A long query may itself make its replicas late, so it starts over for that reason only once.
    if (choice !== undefined) choice.untilLate = untilMs === undefined;
    try {
      if (choice !== undefined) return yield* work(choice);
    } catch (thrown) {
      if (!(thrown instanceof Unanswered)) throw thrown;
      // Replicas refuse a request from another topology epoch. So if the topology has changed, retry without counting
      // them as failed. A long query may see several changes while slots move.
      if (view.topology !== topology && ++topologies <= MAX_TOPOLOGIES) continue;
      for (const member of thrown.members) failed.add(member);
    }
    untilMs ??= monotonicMs(env.clock) + deps.requestTimeoutMs();
    if (monotonicMs(env.clock) >= untilMs) throw new CommandError(need.failure);
    if (choice !== undefined) continue;
    // Too few replicas are left, so try the failed ones again after a pause. They may only have lacked the newest
    // topology, or may have come back by now.
    failed.clear();
    yield sleep(env.timers, backoff.next());
  }
}

/** Like `Peers.ask`, but gives up as soon as the member is unhealthy. One that is late already is waited for. */
export function askWhileHealthy<Q, A>(
  { env, view, peers }: ChoiceDeps,
  to: MemberId,
  method: Method<Q, A>,
  request: Q,
  options: CallOptions,
): Promise<A | undefined> {
  return new Promise((resolve) => {
    if (to === view.self) {
      peers.call(to, method, request, options, resolve);
      return;
    }
    const end = (answer: A | undefined): void => {
      watch.cancel();
      resolve(answer);
    };
    const watch = env.jobs.every({ name: 'query-watch', intervalMs: HEALTH_CHECK_MS }, () => {
      if (!view.isHealthy(to)) end(undefined);
    });
    peers.call(to, method, request, view.isLate(to) ? { ...options, untilLate: false } : options, end);
  });
}

/**
 * Returns the members that a query can ask, in order of preference: this node, the others in its data centre, the
 * rest, and late ones. The order starts from this node's position in the member list, so
 * different nodes prefer different members.
 */
function ranking(view: ClusterView, capability: Capability): MemberId[] {
  const members = view.topology?.members ?? [];
  const place = Math.max(
    0,
    members.findIndex(({ id }) => id === view.self),
  );
  const isLate = (id: MemberId): boolean => id !== view.self && view.isLate(id);
  const centre = members[place]?.dataCentre;
  return [...members.slice(place), ...members.slice(0, place)]
    .filter(({ id }) => id === view.self || (view.isHealthy(id) && view.supports(id, capability)))
    .sort((a, b) => Number(a.dataCentre !== centre) - Number(b.dataCentre !== centre))
    .sort((a, b) => Number(isLate(a.id)) - Number(isLate(b.id)))
    .map(({ id }) => id);
}
