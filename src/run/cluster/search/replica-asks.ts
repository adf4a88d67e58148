/**
 * Sends the SEARCH requests of one query to the replicas that were chosen for it. If a replica does not answer, the
 * query starts over with another choice of replicas, because answers from different choices cannot be compared. So a
 * query either has the answers of all chosen replicas, or fails.
 */

import type { ClusterView } from '../../../cluster/cluster-view.ts';
import type { MemberId } from '../../../cluster/member.ts';
import { NOT_JOINED, QUERY_TIMED_OUT, UNSEARCHED } from '../../../commands/errors-cluster.ts';
import { CommandError } from '../../../commands/errors.ts';
import type { Sliced } from '../../../commands/sliced.ts';
import { type Env, monotonicMs, sleep, tickEnd } from '../../../env/env.ts';
import type { StatisticsRequest } from '../../../keyspace/indexes/local-search.ts';
import { assert } from '../../../util/assert.ts';
import { awaited } from '../../search/waiting.ts';
import { layoutOf } from './bucket-layout.ts';
import { type IsEnough, ReplicaChoice } from './replica-choice.ts';
import type { ReplicaSearch } from './replica-search.ts';
import { type Question, type ReplicaAnswer, type ReplicaRequest, SEARCH } from './search-codec.ts';
import type { Peers } from '../../../cluster/peers.ts';

/**
 * How long a healthy replica may take to answer one SEARCH request. The timeout is long because the replica has to scan
 * its keys if the index is not built yet.
 */
const ANSWER_TIMEOUT_MS = 300_000;

/** How often a query that waits for a replica checks whether that replica is still healthy. */
const HEALTH_CHECK_MS = 50;

/** The pause before replicas that have failed are asked again. It doubles with each retry, up to `MAX_RETRY_MS`. */
const FIRST_RETRY_MS = 5;
const MAX_RETRY_MS = 200;

/**
 * A query starts over without blaming a replica if the topology changes while it runs. It does so for at most this many
 * topologies. After that, a missing answer counts as a failure of the replica.
 */
const MAX_TOPOLOGIES = 16;

export interface AskDeps {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  readonly view: ClusterView;
  readonly own: ReplicaSearch;
  readonly peers: Pick<Peers, 'call'>;
  /** Returns how long a client's command may wait for a quorum, in ms. */
  requestTimeoutMs(): number;
}

/** Given the members that a query can ask, returns the test of whether a set of a slot's replicas is enough to ask. */
export type Demand = (members: readonly MemberId[]) => IsEnough;

type AnswerTo<Q extends Question> = Extract<ReplicaAnswer, { kind: Q['kind'] }>;

/** Thrown if some members have not answered a SEARCH request, or have refused it. */
class Unanswered {
  readonly members: readonly MemberId[];
  constructor(members: readonly MemberId[]) {
    this.members = members;
  }
}

export class ReplicaAsks {
  private readonly deps: AskDeps;
  private readonly query: StatisticsRequest;

  constructor(deps: AskDeps, query: StatisticsRequest) {
    this.deps = deps;
    this.query = query;
  }

  /**
   * Chooses replicas that satisfy `demand`, and runs `work` with that choice. If one of them does not answer, runs
   * `work` again with another choice. Throws `CommandError` if no choice succeeds in time.
   */
  *withChoice<T>(demand: Demand, work: (choice: ReplicaChoice) => Sliced<T>): Sliced<T> {
    const { env, view } = this.deps;
    const failed = new Set<MemberId>();
    let untilMs: number | undefined;
    let topologies = 1;
    for (let pauseMs = FIRST_RETRY_MS; ;) {
      const { topology } = view;
      if (topology === undefined) throw new CommandError(NOT_JOINED);
      const members = this.ranking().filter((member) => !failed.has(member));
      const choice = ReplicaChoice.of(layoutOf(topology), this.query.search.definition, members, demand(members));
      try {
        if (choice !== undefined) return yield* work(choice);
      } catch (thrown) {
        if (!(thrown instanceof Unanswered)) throw thrown;
        // Replicas refuse a request from another topology epoch. So if the topology has changed, retry without counting
        // them as failed. A long query may see several changes while slots move.
        if (view.topology !== topology && ++topologies <= MAX_TOPOLOGIES) continue;
        for (const member of thrown.members) failed.add(member);
      }
      untilMs ??= monotonicMs(env.clock) + this.deps.requestTimeoutMs();
      if (monotonicMs(env.clock) >= untilMs) throw new CommandError(UNSEARCHED);
      if (choice !== undefined) continue;
      // Too few replicas are left, so try the failed ones again after a pause. They may only have lacked the newest
      // topology, or may have come back by now.
      failed.clear();
      yield sleep(env.timers, pauseMs);
      pauseMs = Math.min(2 * pauseMs, MAX_RETRY_MS);
    }
  }

  /**
   * Sends the question to each chosen replica, for the buckets that it was chosen for. If `some` is given, asks only
   * about those buckets. Must be called from the `work` of `withChoice`, which retries if a replica does not answer.
   */
  *ask<Q extends Question>(choice: ReplicaChoice, question: Q, some?: readonly number[]): Sliced<AnswerTo<Q>[]> {
    const { id, search, nowMs } = this.query;
    const asked = [...choice.bucketsByMember(some)];
    const answers = yield* awaited(
      Promise.all(
        asked.map(([member, buckets]) => {
          const request = { buckets, nowMs, id, definition: search.definition, search: search.request, question };
          if (member !== this.deps.view.self) return this.askOther(member, request, choice.layout.epoch);
          return this.askSelf(request, choice.layout.epoch, asked.length > 1);
        }),
      ),
    );
    for (const answer of answers) if (answer?.kind === 'failed') throw new CommandError(answer.error);
    const silent = asked.filter((_, i) => answers[i]?.kind !== question.kind).map(([member]) => member);
    if (silent.length > 0) throw new Unanswered(silent);
    return answers as AnswerTo<Q>[];
  }

  private async askSelf(request: ReplicaRequest, epoch: number, asksOthers: boolean): Promise<ReplicaAnswer> {
    const { env, own } = this.deps;
    // Requests to other replicas are sent at the end of the tick. Start the local search only after that, so that all
    // replicas work at the same time.
    if (asksOthers) await tickEnd(env.timers);
    const deadlineMs = monotonicMs(env.clock) + ANSWER_TIMEOUT_MS;
    const answer = await own.answer(request, { epoch, deadlineMs }, this.query.search);
    return monotonicMs(env.clock) < deadlineMs ? answer : { kind: 'failed', error: QUERY_TIMED_OUT };
  }

  private askOther(to: MemberId, request: ReplicaRequest, epoch: number): Promise<ReplicaAnswer | undefined> {
    const { env, view, peers } = this.deps;
    assert(to !== view.self, 'a node must not send a request to itself');
    return new Promise((resolve) => {
      const end = (answer: ReplicaAnswer | undefined): void => {
        watch.cancel();
        if (answer?.kind === 'refused') view.learn(to, answer.epoch);
        resolve(answer);
      };
      const watch = env.jobs.every({ name: 'query-watch', intervalMs: HEALTH_CHECK_MS }, () => {
        if (!view.isHealthy(to)) end(undefined);
      });
      peers.call(to, SEARCH, request, { epoch, timeoutMs: ANSWER_TIMEOUT_MS }, end);
    });
  }

  /**
   * Returns the members that a query can ask, in order of preference: this node, the others in its data centre, and the
   * rest. The order starts from this node's position in the member list, so different nodes prefer different members.
   */
  private ranking(): MemberId[] {
    const { view } = this.deps;
    const members = view.topology?.members ?? [];
    const place = Math.max(
      0,
      members.findIndex(({ id }) => id === view.self),
    );
    const centre = members[place]?.dataCentre;
    return [...members.slice(place), ...members.slice(0, place)]
      .filter(({ id }) => id === view.self || (view.isHealthy(id) && view.supports(id, 'search')))
      .sort((a, b) => Number(a.dataCentre !== centre) - Number(b.dataCentre !== centre))
      .map(({ id }) => id);
  }
}
