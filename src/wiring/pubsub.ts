/** Delivers pub/sub messages across the cluster, to the nodes that have a subscriber (dispatch/pubsub/). */

import { PING } from '../cluster/bus-messages.ts';
import { DELAYED_MS, DIAL_ROUND_TRIPS } from '../cluster/bus-silence.ts';
import type { CallOptions } from '../cluster/peers.ts';
import type { NodeName } from '../cluster/swim-message.ts';
import type { Topology } from '../cluster/topology.ts';
import { monotonicMs } from '../env/env.ts';
import { defineClusterModule } from '../kernel/module.ts';
import { PUBLISH, PUBSUB_ROUTES, PUBSUB_PUBLISHERS } from '../dispatch/pubsub/pubsub-feed.ts';
import { PubSubPublishers } from '../dispatch/pubsub/pubsub-publishers.ts';
import { INTEREST_FOLLOW, INTEREST } from '../dispatch/pubsub/pubsub-interest.ts';
import { PubSubRoutes } from '../dispatch/pubsub/pubsub-routes.ts';
import { SURVEY_NAMES, SURVEY_COUNTS, serveSurveys } from '../dispatch/pubsub/pubsub-survey.ts';
import type { Job } from '../util/jobs.ts';

/** A publisher that is silent for this long has noticed its own pause, or the silence of a neighbour. */
const INTEREST_TIMEOUT_MS = 2 * DELAYED_MS;

export const pubsubModule = defineClusterModule({
  name: 'pubsub',
  methods: [PUBLISH, INTEREST_FOLLOW, INTEREST, SURVEY_NAMES, SURVEY_COUNTS],
  create({ env, config, server, hooks, peers, bus, keeper }) {
    const { pubsub } = server;
    const { topics } = pubsub;
    const othersIn = (topology: Topology | undefined): NodeName[] =>
      (topology?.members ?? []).flatMap(({ id, identity }) => (id === keeper.self ? [] : [identity]));
    let members = othersIn(keeper.topology);
    const patiently = (): CallOptions => ({ timeoutMs: INTEREST_TIMEOUT_MS + DIAL_ROUND_TRIPS * keeper.remoteRttMs() });
    const routes = new PubSubRoutes({
      members: () => members,
      mayFollow: (member) => bus.isHealthy(member) && bus.capabilitiesOf(member)?.has('pubsub-interest') === true,
      ask: (member, serial, wantsCounts) =>
        peers.ask(member, INTEREST_FOLLOW, { serial, wantsCounts: wantsCounts || undefined }, patiently()),
      publish: (member, payload) => peers.tell(member, PUBLISH, payload),
      pauses: () => bus.pauses,
      nowMs: () => monotonicMs(env.clock),
      newSerial: () => Math.floor(env.random.next() * 2 ** 32),
    });
    const publishers = new PubSubPublishers({
      timers: env.timers,
      topics,
      isHealthy: (member) => bus.isHealthy(member),
      meetAll: () =>
        members.filter((name) => !bus.hasMet(name)).map((name) => peers.ask(name, PING, null, patiently())),
      ask: (member, changes) => peers.ask(member, INTEREST, changes, patiently()),
    });
    hooks.provide(PUBSUB_ROUTES, routes);
    hooks.provide(PUBSUB_PUBLISHERS, publishers);
    topics.onChange.listen((kind, name, isAdded) => publishers.changed(kind, name, isAdded));
    topics.onCount.listen((kind, name, subscribers) => publishers.counted(kind, name, subscribers));
    bus.onHealth((name) => {
      routes.forget(name);
      routes.keepCounting();
    });
    let counting: Job | undefined;
    config.follow('emulate-standalone', (isOn) => {
      routes.setCounting(isOn);
      if (isOn)
        counting ??= env.jobs.every({ name: 'subscriber-counts', intervalMs: INTEREST_TIMEOUT_MS }, () =>
          routes.keepCounting(),
        );
    });
    keeper.onTopology((next) => {
      const before = members;
      members = othersIn(next);
      const staying = new Set(members);
      for (const member of before) {
        if (staying.has(member)) continue;
        routes.forget(member);
        publishers.forget(member);
      }
      routes.keepCounting();
    });
    peers.serve(INTEREST_FOLLOW, ({ serial, wantsCounts = false }, { from }) => {
      publishers.add(from, serial, wantsCounts);
      return null;
    });
    peers.serve(INTEREST, (changes, { from }) => routes.take(from, changes));
    peers.hear(PUBLISH, (payload) => pubsub.arrived(payload));
    serveSurveys(peers, topics);
    return { stop: () => publishers.close() };
  },
});
