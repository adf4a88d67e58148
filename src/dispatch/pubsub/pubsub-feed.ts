/**
 * Delivers messages: to subscribers of this node at once, to those of other nodes by a notice on the bus.
 *
 * ```
 * PUBLISH ─┬─▶ subscribers of this node, in the turn of the command
 *          └─▶ the members with a subscriber (pubsub-routes.ts; notice PUBLISH) ─▶ subscribers there
 * ```
 *
 * A message is delivered at most once, as in Redis: a subscriber that is unreachable, or is closed because it reads
 * too slowly, misses it. Messages from one node arrive at each other node in the order in which they were published;
 * there is no order between messages of different nodes. As in Redis Cluster, PUBLISH returns the number of
 * subscribers at its own node, except under `emulate-standalone` (subscriber-counts.ts).
 *
 * The notice, big-endian: u8 kind (0 channel, 2 shard channel) | u32 length of the channel | channel | message
 */

import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { MAX_CARRIED_BYTES } from '../../cluster/frame.ts';
import type { Client } from '../client.ts';
import { CommandError } from '../../commands/errors.ts';
import type { PubSubPublishers } from './pubsub-publishers.ts';
import type { PubSubRoutes } from './pubsub-routes.ts';
import { PushReply, type Reply } from '../../commands/reply.ts';
import { type TopicKind, topicKind, Topics } from './pubsub-topics.ts';
import { notice } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { hook, type Hooked, type Hooks } from '../../util/hooks.ts';
import { copyOf } from '../../util/bytes.ts';
import type { Run } from '../effects/run.ts';

const MESSAGE = Buffer.from('message');
const PATTERN_MESSAGE = Buffer.from('pmessage');
const SHARD_MESSAGE = Buffer.from('smessage');

/** The offset of the channel in the notice. */
const CHANNEL_AT = 5;

const TOO_LONG = 'ERR the message is too long to be sent to the other nodes';

/** A message is encoded once for all the members that get it. */
export const PUBLISH = notice({
  name: 'PUBLISH',
  number: 22,
  since: '967697f',
  route: "publisher's node → nodes with a subscriber",
  purpose: 'deliver a pub/sub message',
  request: wire.rest,
});

/** The nodes that follow this node's subscriptions. */
export const PUBSUB_PUBLISHERS = hook<PubSubPublishers>('pubsub publishers', 'cluster');

/** Sends messages to the nodes that have a subscriber. */
export const PUBSUB_ROUTES = hook<PubSubRoutes>('pubsub routes', 'cluster');

export class PubSubFeed {
  readonly topics = new Topics<Client>();
  /** The subscriptions of guests (sentinel-port.ts) are kept apart, so that no application's message can reach them. */
  private readonly guestTopics = new Topics<Client>();
  private readonly routesHook: Hooked<PubSubRoutes>;
  private readonly publishersHook: Hooked<PubSubPublishers>;
  private readonly writer = new ByteWriter();

  constructor(hooks: Hooks) {
    this.routesHook = hooks.use(PUBSUB_ROUTES);
    this.publishersHook = hooks.use(PUBSUB_PUBLISHERS);
  }

  get routes(): PubSubRoutes | undefined {
    return this.routesHook.provider;
  }

  get publishers(): PubSubPublishers | undefined {
    return this.publishersHook.provider;
  }

  /** PUBLISH and SPUBLISH: the number of subscribers at this node that got the message. Throws `CommandError`. */
  publish(kind: TopicKind, channel: Uint8Array, message: Uint8Array): number {
    this.checkLength(channel, message);
    if (this.routes !== undefined) {
      const payload = this.writer.clear().u8(kind).block(channel).raw(message).finish();
      this.routes.send({ kind, channel: payload.subarray(CHANNEL_AT, CHANNEL_AT + channel.length), payload });
    }
    return this.deliver(kind, channel, message);
  }

  /** Like `publish`, inside a script or an EXEC: the message leaves with the other effects of the run, if at all. */
  publishWith(run: Run, kind: TopicKind, channel: Uint8Array, message: Uint8Array): number {
    this.checkLength(channel, message);
    run.addNote({ kind, channel: copyOf(channel), message: copyOf(message) });
    const { topics } = this;
    let told = topics.subscribersOf(kind, channel)?.size ?? 0;
    if (kind !== topicKind.SHARD) topics.eachMatch(channel, (_pattern, subscribers) => (told += subscribers.size));
    return told + (this.routes?.reach(kind, channel) ?? 0);
  }

  private checkLength(channel: Uint8Array, message: Uint8Array): void {
    if (this.routes !== undefined && channel.length + message.length > MAX_CARRIED_BYTES) {
      throw new CommandError(TOO_LONG);
    }
  }

  /**
   * Delivers to the subscribers of this node. The message is encoded at once. With `skipsShardPort`, those
   * at the shard port are left out.
   */
  deliver(kind: TopicKind, channel: Uint8Array, message: Uint8Array, skipsShardPort = false): number {
    const { topics } = this;
    const isShard = kind === topicKind.SHARD;
    const direct = topics.subscribersOf(kind, channel);
    let told = 0;
    if (direct !== undefined) {
      this.push(direct, new PushReply([isShard ? SHARD_MESSAGE : MESSAGE, channel, message]), skipsShardPort);
      told += direct.size;
    }
    if (isShard || topics.count(topicKind.PATTERN) === 0) return told;
    topics.eachMatch(channel, (pattern, subscribers) => {
      this.push(subscribers, new PushReply([PATTERN_MESSAGE, pattern, channel, message]), skipsShardPort);
      told += subscribers.size;
    });
    return told;
  }

  /** Delivers to this node's subscribers with or without TLS, guests included. The two kinds are told different ports. */
  deliverSentinelEvent(channel: Uint8Array, message: Uint8Array, isTls: boolean): void {
    const send = (subscribers: Iterable<Client>, ...head: Uint8Array[]): void => {
      const chosen = [...subscribers].filter(({ connection }) => connection.portKind.isTls === isTls);
      this.push(new Set(chosen), new PushReply([...head, channel, message]), false);
    };
    for (const topics of [this.topics, this.guestTopics]) {
      send(topics.subscribersOf(topicKind.CHANNEL, channel) ?? [], MESSAGE);
      topics.eachMatch(channel, (pattern, subscribers) => send(subscribers, PATTERN_MESSAGE, pattern));
    }
  }

  /** Requires: a client is dropped before it logs in for the first time, or loses its login. */
  topicsOf(client: Client): Topics<Client> {
    return client.authenticated ? this.topics : this.guestTopics;
  }

  /** Handles a notice from another node. Throws `DamagedError`. */
  arrived(payload: Uint8Array): void {
    const reader = new ByteReader(payload);
    const kind = reader.u8();
    if (kind !== topicKind.CHANNEL && kind !== topicKind.SHARD)
      throw new DamagedError('unknown channel kind in a pub/sub message');
    const channel = reader.block();
    this.deliver(kind, channel, reader.raw(reader.left));
  }

  /** The connection is closed, or was reset. */
  drop(client: Client): void {
    if (client.subscriptions === undefined) return;
    this.topicsOf(client).unsubscribeAll(client);
    client.noteFeeds();
  }

  /** In a cluster the confirmation of a subscription may still be waiting, and a message must not overtake it. */
  private push(subscribers: ReadonlySet<Client>, message: Reply, skipsShardPort: boolean): void {
    for (const { connection } of subscribers) {
      if (skipsShardPort && connection.portKind.isShard) continue;
      if (this.publishers === undefined) connection.push(message);
      else connection.pushBehind(message);
    }
  }
}
