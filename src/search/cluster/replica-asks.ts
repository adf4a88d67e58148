/** Sends the SEARCH requests of one query to the replicas that were chosen for it (choice-rounds.ts). */

import type { MemberId } from '../../cluster/member.ts';
import { QUERY_TIMED_OUT, UNSEARCHED } from '../../commands/errors-cluster.ts';
import { CommandError } from '../../commands/errors.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { monotonicMs, tickEnd } from '../../env/env.ts';
import type { StatisticsRequest } from '../index/local-search.ts';
import { awaited } from '../../commands/waiting.ts';
import {
  askWhileHealthy,
  type ChoiceDeps,
  type Demand,
  Unanswered,
  withChoice,
} from '../../routing/scans/choice-rounds.ts';
import type { ReplicaChoice } from '../../routing/scans/replica-choice.ts';
import type { ReplicaSearch } from './replica-search.ts';
import { type Question, type ReplicaAnswer, type ReplicaRequest, SEARCH } from './search-codec.ts';

/**
 * How long a healthy replica may take to answer one SEARCH request. The timeout is long because the replica has to scan
 * its keys if the index is not built yet.
 */
const ANSWER_TIMEOUT_MS = 300_000;

export interface AskDeps extends ChoiceDeps {
  readonly own: ReplicaSearch;
}

type AnswerTo<Q extends Question> = Extract<ReplicaAnswer, { kind: Q['kind'] }>;

export class ReplicaAsks {
  private readonly deps: AskDeps;
  private readonly query: StatisticsRequest;

  constructor(deps: AskDeps, query: StatisticsRequest) {
    this.deps = deps;
    this.query = query;
  }

  /** Runs `work` with replicas that satisfy `demand`, and again with others if one does not answer. */
  withChoice<T>(demand: Demand, work: (choice: ReplicaChoice) => Sliced<T>): Sliced<T> {
    const { prefixes } = this.query.search.definition;
    return withChoice(this.deps, { prefixes, capability: 'search', demand, failure: UNSEARCHED }, work);
  }

  /**
   * Sends a question to each chosen replica, for the buckets that it was chosen for. If `some` is given, asks only
   * about those buckets. Must be called from the `work` of `withChoice`, which retries if a replica does not answer.
   */
  *ask<Q extends Question>(
    choice: ReplicaChoice,
    questionFor: (member: MemberId) => Q,
    some?: readonly number[],
  ): Sliced<AnswerTo<Q>[]> {
    const { id, search, nowMs } = this.query;
    const asked = Array.from(choice.bucketsByMember(some), ([member, buckets]) => ({
      member,
      buckets,
      question: questionFor(member),
    }));
    const answers = yield* awaited(
      Promise.all(
        asked.map(({ member, buckets, question }) => {
          const request = { buckets, nowMs, id, definition: search.definition, search: search.request, question };
          if (member !== this.deps.view.self) return this.askOther(member, request, choice);
          return this.askSelf(request, choice.layout.epoch, asked.length > 1);
        }),
      ),
    );
    for (const answer of answers) if (answer?.kind === 'failed') throw new CommandError(answer.error);
    const silent = asked.filter(({ question }, i) => answers[i]?.kind !== question.kind).map(({ member }) => member);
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

  private async askOther(
    to: MemberId,
    request: ReplicaRequest,
    choice: ReplicaChoice,
  ): Promise<ReplicaAnswer | undefined> {
    const options = { epoch: choice.layout.epoch, timeoutMs: ANSWER_TIMEOUT_MS, untilLate: choice.untilLate };
    const answer = await askWhileHealthy(this.deps, to, SEARCH, request, options);
    if (answer?.kind === 'refused') this.deps.view.learn(to, answer.epoch);
    return answer;
  }
}
