/** PUBSUB in a cluster asks all reachable nodes, since the cluster looks like one server to its clients. */

import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { EMPTY, latin1 } from '../../util/bytes.ts';
import type { Client } from '../client.ts';
import { topicKind, type TopicKind, type Topics } from './pubsub-topics.ts';

const KINDS: readonly number[] = Object.values(topicKind);
const wireKind = wire.checked<number, TopicKind>(wire.u8, 'kind of topic', (kind) => KINDS.includes(kind));

export const SURVEY_NAMES = method({
  name: 'SURVEY_NAMES',
  number: 26,
  tag: 0,
  since: '967697f',
  route: "client's node → all",
  purpose: 'list the topics that have a subscriber',
  request: wire.struct({ kind: wireKind, hasPattern: wire.flag, pattern: wire.rest }),
  answer: wire.repeated(wire.block),
});

export const SURVEY_COUNTS = method({
  name: 'SURVEY_COUNTS',
  number: 26,
  tag: 1,
  since: '967697f',
  route: "client's node → all",
  purpose: 'count the subscribers of channels',
  request: wire.struct({ kind: wireKind, channels: wire.list(wire.block) }),
  answer: wire.repeated(wire.u32),
});

/** The names of this kind with a subscriber at any node; with a `pattern` only those that match. */
export async function surveyNames(peers: Peers, kind: TopicKind, pattern?: Uint8Array): Promise<Uint8Array[]> {
  const answers = await peers.askAll(SURVEY_NAMES, {
    kind,
    hasPattern: pattern !== undefined,
    pattern: pattern ?? EMPTY,
  });
  return [...new Map(answers.flat().map((name) => [latin1(name), name])).values()];
}

/** The number of subscribers of each channel, at all nodes together. */
export async function surveyCounts(peers: Peers, kind: TopicKind, channels: readonly Uint8Array[]): Promise<number[]> {
  const answers = await peers.askAll(SURVEY_COUNTS, { kind, channels });
  return channels.map((_, i) => answers.reduce((sum, counts) => sum + (counts[i] ?? 0), 0));
}

export function serveSurveys(peers: Peers, topics: Topics<Client>): void {
  peers.serve(SURVEY_NAMES, ({ kind, hasPattern, pattern }) => topics.names(kind, hasPattern ? pattern : undefined));
  peers.serve(SURVEY_COUNTS, ({ kind, channels }) =>
    channels.map((name) => topics.subscribersOf(kind, name)?.size ?? 0),
  );
}
