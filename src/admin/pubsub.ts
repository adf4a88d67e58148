/** Publish and subscribe: SUBSCRIBE and similar commands, PUBLISH, SPUBLISH, PUBSUB. */

import { latin1 } from '../util/bytes.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Args } from '../commands/args.ts';
import { asksEveryNode } from '../dispatch/cluster/shard.ts';
import { MAX_GUEST_SUBSCRIPTIONS } from '../dispatch/sentinel-port.ts';
import { isStandIn } from '../dispatch/no-connection.ts';
import type { Client } from '../dispatch/client.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { CommandError } from '../commands/errors.ts';
import { surveyCounts, surveyNames } from '../dispatch/pubsub/pubsub-survey.ts';
import { MAX_SUBSCRIPTIONS, type TopicKind, topicKind } from '../dispatch/pubsub/pubsub-topics.ts';
import { PushReply, Replies, type Reply } from '../commands/reply.ts';
import { container, plainRow, type PlainRow, wrongSubcommand } from './server-row.ts';
import type { Server } from '../dispatch/server-state.ts';
import { usage } from '../commands/syntax-words.ts';
import type { Peers } from '../cluster/peers.ts';
import { isEmulatedFor } from '../dispatch/emulation.ts';

function textBytes(name: string): Uint8Array {
  return Buffer.from(name, 'latin1');
}

function subscribeTo(kind: TopicKind, word: string): ServerCommand['run'] {
  return (_view: View, args: Args, { client, server }: ServerContext): Reply | Promise<Reply> => {
    const replies: Reply[] = [];
    for (let i = 1; i < args.count; i++) {
      const name = args.at(i);
      if ((client.subscriptions?.count ?? 0) >= (client.authenticated ? MAX_SUBSCRIPTIONS : MAX_GUEST_SUBSCRIPTIONS)) {
        throw new CommandError('ERR too many subscriptions on one connection');
      }
      server.pubsub.topicsOf(client).subscribe(client, kind, name);
      replies.push(new PushReply([word, name.slice(), client.subscriptions?.countWith(kind) ?? 0]));
    }
    client.noteFeeds();
    const reply = new Replies(replies);
    return server.pubsub.publishers?.announce()?.then(() => reply) ?? reply;
  };
}

function unsubscribeFrom(kind: TopicKind, word: string): ServerCommand['run'] {
  return (_view: View, args: Args, { client, server }: ServerContext): Reply | Promise<Reply> => {
    const names =
      args.count > 1
        ? Array.from({ length: args.count - 1 }, (_, i) => latin1(args.at(i + 1)))
        : [...(client.subscriptions?.of(kind) ?? [])];
    const replies = names.map((name) => {
      server.pubsub.topicsOf(client).unsubscribe(client, kind, name);
      return new PushReply([word, textBytes(name), client.subscriptions?.countWith(kind) ?? 0]);
    });
    client.noteFeeds();
    // Even without arguments and subscriptions there is one reply.
    if (replies.length === 0) return new PushReply([word, null, client.subscriptions?.countWith(kind) ?? 0]);
    const { publishers } = server.pubsub;
    const reply = new Replies(replies);
    return publishers?.isCounted === true ? (publishers.announce()?.then(() => reply) ?? reply) : reply;
  };
}

function publishTo(kind: TopicKind): NonNullable<ServerCommand['run']> {
  return (_view: View, args: Args, { client, server: { pubsub, config, collector } }: ServerContext): Reply => {
    if (client.execBegun?.holdsMessages === true)
      return pubsub.publishWith(collector.current, kind, args.at(1), args.at(2));
    const here = pubsub.publish(kind, args.at(1), args.at(2));
    return isEmulatedFor(client, config) ? here + (pubsub.routes?.reach(kind, args.at(1)) ?? 0) : here;
  };
}

/** How subscribers of other nodes are found. Clients at a shard port ask every node themselves, and add up; a script cannot wait for others. */
function othersFor(client: Client, { peers }: Server): Peers | undefined {
  return asksEveryNode(client) || isStandIn(client) ? undefined : peers;
}

function listTopics(kind: TopicKind): NonNullable<ServerCommand['run']> {
  return (_view: View, args: Args, { client, server }: ServerContext): Reply | Promise<Reply> => {
    if (args.count > 3) throw wrongSubcommand(args);
    const pattern = args.count === 3 ? args.at(2) : undefined;
    const { topics } = server.pubsub;
    const peers = othersFor(client, server);
    return peers === undefined ? topics.names(kind, pattern) : surveyNames(peers, kind, pattern);
  };
}

function countSubscribers(kind: TopicKind): NonNullable<ServerCommand['run']> {
  return (_view: View, args: Args, { client, server }: ServerContext): Reply | Promise<Reply> => {
    const { topics } = server.pubsub;
    const peers = othersFor(client, server);
    const names = args.copy().words().slice(2);
    if (peers !== undefined) {
      return surveyCounts(peers, kind, names).then((counts) => names.flatMap((name, i) => [name, counts[i] as number]));
    }
    return names.flatMap((name) => [name, topics.subscribersOf(kind, name)?.size ?? 0]);
  };
}

function countPatterns(_view: View, _args: Args, { client, server }: ServerContext): Reply | Promise<Reply> {
  const { topics } = server.pubsub;
  const peers = othersFor(client, server);
  if (peers === undefined) return topics.count(PATTERN);
  return surveyNames(peers, PATTERN).then((names) => names.length);
}

/** They are in the slot of their name, like keys. */
const SHARD_CHANNELS = { keys: { first: 1, last: -1, step: 1 }, keyFlags: 'not_key' } as const;
const SUBSCRIBES = ['pubsub', 'noscript', 'loading', 'stale'] as const;
const PUBLISHES = ['pubsub', 'loading', 'stale', 'fast', 'may_replicate'] as const;
const ASKS = ['pubsub', 'loading', 'stale'] as const;
const PER_CHANNEL = 'O(N) for N channels';
const PER_SUBSCRIBER = 'O(N+M) for N subscribers of the channel and M patterns';

function subscribing(
  words: string,
  kind: TopicKind,
  options: Pick<PlainRow, 'since' | 'summary' | 'keys' | 'keyFlags'>,
): PlainRow {
  const { name, syntax } = usage(words);
  const isEnd = name.includes('unsub');
  const run = (isEnd ? unsubscribeFrom : subscribeTo)(kind, name) as NonNullable<ServerCommand['run']>;
  return {
    name,
    syntax,
    isForSubscribers: true,
    arity: isEnd ? -1 : -2,
    flags: SUBSCRIBES,
    complexity: PER_CHANNEL,
    run,
    ...options,
  };
}

const { CHANNEL, PATTERN, SHARD } = topicKind;

const rows: readonly PlainRow[] = [
  subscribing('subscribe channel...', CHANNEL, { since: '2.0.0', summary: 'Subscribes to channels.' }),
  subscribing('unsubscribe [channel]...', CHANNEL, {
    since: '2.0.0',
    summary: 'Unsubscribes from the given channels, or from all.',
  }),
  subscribing('psubscribe {pattern:p}...', PATTERN, {
    since: '2.0.0',
    summary: 'Subscribes to the channels that match patterns.',
  }),
  subscribing('punsubscribe [pattern:p]...', PATTERN, {
    since: '2.0.0',
    summary: 'Unsubscribes from the given patterns, or from all.',
  }),
  subscribing('ssubscribe shardchannel...', SHARD, {
    since: '7.0.0',
    summary: 'Subscribes to shard channels.',
    ...SHARD_CHANNELS,
  }),
  subscribing('sunsubscribe [shardchannel]...', SHARD, {
    since: '7.0.0',
    summary: 'Unsubscribes from the given shard channels, or from all.',
    ...SHARD_CHANNELS,
  }),
  {
    name: 'publish',
    inPipeline: 'in-turn',
    arity: 3,
    syntax: 'channel message',
    flags: PUBLISHES,
    since: '2.0.0',
    summary: 'Publishes a message to a channel; returns the number of receivers on this node.',
    complexity: PER_SUBSCRIBER,
    run: publishTo(CHANNEL),
  },
  {
    name: 'spublish',
    inPipeline: 'in-turn',
    arity: 3,
    syntax: 'shardchannel message',
    keyFlags: 'not_key',
    flags: PUBLISHES,
    since: '7.0.0',
    summary: 'Publishes a message to a shard channel; returns the number of receivers on this node.',
    complexity: 'O(N) for N subscribers of the channel',
    keys: { first: 1, last: 1, step: 1 },
    run: publishTo(SHARD),
  },
];

const subcommands: readonly PlainRow[] = [
  {
    name: 'channels',
    arity: -2,
    syntax: '[pattern:p]',
    flags: ASKS,
    since: '2.8.0',
    summary: 'Lists the channels that have subscribers.',
    complexity: PER_CHANNEL,
    run: listTopics(CHANNEL),
  },
  {
    name: 'numsub',
    arity: -2,
    syntax: '[channel]...',
    flags: ASKS,
    since: '2.8.0',
    summary: 'Counts the subscribers of channels.',
    complexity: PER_CHANNEL,
    run: countSubscribers(CHANNEL),
  },
  {
    name: 'numpat',
    arity: 2,
    flags: ASKS,
    since: '2.8.0',
    summary: 'Counts the patterns that have subscribers.',
    run: countPatterns,
  },
  {
    name: 'shardchannels',
    arity: -2,
    syntax: '[pattern:p]',
    flags: ASKS,
    since: '7.0.0',
    summary: 'Lists the shard channels that have subscribers.',
    complexity: PER_CHANNEL,
    run: listTopics(SHARD),
  },
  {
    name: 'shardnumsub',
    arity: -2,
    syntax: '[shardchannel]...',
    flags: ASKS,
    since: '7.0.0',
    summary: 'Counts the subscribers of shard channels.',
    complexity: PER_CHANNEL,
    run: countSubscribers(SHARD),
  },
];

export const pubsubCommands: readonly ServerCommand[] = [
  ...rows.map((row) => plainRow('pubsub', row)),
  container({
    name: 'pubsub',
    group: 'pubsub',
    since: '2.8.0',
    summary: 'Inspects channels and subscriptions.',
    subcommands: subcommands.map((row) => plainRow('pubsub', row)),
    help: [
      'CHANNELS [<pattern>]',
      '    Return the channels that have subscribers.',
      'NUMPAT',
      '    Return the number of patterns that have subscribers.',
      'NUMSUB [<channel> ...]',
      '    Return the number of subscribers of each channel.',
      'SHARDCHANNELS [<pattern>]',
      '    Return the shard channels that have subscribers.',
      'SHARDNUMSUB [<channel> ...]',
      '    Return the number of subscribers of each shard channel.',
    ],
  }),
];
