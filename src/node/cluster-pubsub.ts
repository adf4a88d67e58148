/** Connects pub/sub to the bus: the messages, the nodes' interest in them, and the survey for PUBSUB. */

import type { Bus } from '../cluster/bus.ts';
import { busMethod } from '../cluster/bus-method.ts';
import { DIAL_ROUND_TRIPS, LATE_MS } from '../cluster/bus-silence.ts';
import { ByteReader } from '../cluster/byte-cursor.ts';
import type { NodeName } from '../cluster/swim-message.ts';
import type { Topology } from '../cluster/topology.ts';
import { monotonicMs } from '../env/env.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import { PubSubFollowers } from '../run/pubsub/pubsub-followers.ts';
import { interestStep } from '../run/pubsub/pubsub-interest.ts';
import { PubSubRoutes } from '../run/pubsub/pubsub-routes.ts';
import { answerSurvey } from '../run/pubsub/pubsub-survey.ts';
import type { Server } from '../run/server-state.ts';
import { EMPTY } from '../util/bytes.ts';
import type { MemberCalls } from './cluster-calls.ts';

/** A follower that is silent for this long has noticed its own pause, or the silence of a neighbour. */
const INTEREST_TIMEOUT_MS = 2 * LATE_MS;

export interface ClusterPubSubOptions {
  readonly server: Server;
  readonly keeper: TopologyKeeper;
  readonly bus: Bus;
  readonly calls: MemberCalls;
}

export function connectPubSub({ server, keeper, bus, calls }: ClusterPubSubOptions): void {
  const { env, pubsub } = server;
  const { topics } = pubsub;
  const othersIn = (topology: Topology | undefined): NodeName[] =>
    (topology?.members ?? []).flatMap(({ id, identity }) => (id === keeper.self ? [] : [identity]));
  let members = othersIn(keeper.topology);
  const ask = (member: NodeName, method: number, payload: Uint8Array): Promise<boolean | undefined> =>
    new Promise((resolve) => {
      const timeoutMs = INTEREST_TIMEOUT_MS + DIAL_ROUND_TRIPS * keeper.remoteRttMs();
      calls.ask(member, { method, payload }, (answer) => resolve(answer && answer[0] === 1), timeoutMs);
    });
  const routes = new PubSubRoutes({
    members: () => members,
    mayFollow: (member) => bus.isHealthy(member) && bus.capabilitiesOf(member)?.has('pubsub-interest') === true,
    ask: (member, payload) => ask(member, busMethod.INTEREST, payload),
    publish: (member, payload) => calls.tell(member, busMethod.PUBLISH, payload),
    pauses: () => bus.pauses,
    nowMs: () => monotonicMs(env.clock),
    newSerial: () => Math.floor(env.random.next() * 2 ** 32),
  });
  const followers = new PubSubFollowers({
    timers: env.timers,
    topics,
    isHealthy: (member) => bus.isHealthy(member),
    meetAll: () => members.filter((name) => !bus.hasMet(name)).map((name) => ask(name, busMethod.PING, EMPTY)),
    ask: (member, payload) => ask(member, busMethod.INTEREST, payload),
  });
  pubsub.routes = routes;
  pubsub.followers = followers;
  pubsub.askOthers = (payload) => calls.askAll(busMethod.SURVEY, payload);
  topics.onChange = (kind, name, isAdded) => followers.changed(kind, name, isAdded);
  bus.onHealth((name) => routes.forget(name));
  keeper.onTopology((next) => {
    const before = members;
    members = othersIn(next);
    const staying = new Set(members);
    for (const member of before) {
      if (staying.has(member)) continue;
      routes.forget(member);
      followers.forget(member);
    }
  });
  calls.serve(busMethod.INTEREST, ({ from, message }, answer) => {
    const reader = new ByteReader(message.payload);
    const step = reader.u8();
    if (step === interestStep.FOLLOW) {
      followers.add(from, reader.u32());
      answer(EMPTY);
    } else answer(Uint8Array.of(Number(routes.take(from, step, reader))));
  });
  calls.serve(busMethod.SURVEY, ({ message }, answer) => answer(answerSurvey(topics, message.payload)));
  calls.hear(busMethod.PUBLISH, (payload) => pubsub.arrived(payload));
}
