/**
 * Subscriptions to channels, patterns and shard channels. Knows nothing of sockets: the recipients of a message are
 * passed to a visitor.
 *
 * Invariants: a topic exists exactly while it has a subscriber; the subscribers' own lists match the lists of the
 * topics.
 */

import { latin1 } from '../../util/bytes.ts';
import { globMatches } from '../../util/glob.ts';
import { Emitter } from '../../util/emitter.ts';

export const topicKind = { CHANNEL: 0, PATTERN: 1, SHARD: 2 } as const;
export type TopicKind = (typeof topicKind)[keyof typeof topicKind];

/** Topics of one connection, some 100 bytes each; beyond that SUBSCRIBE is refused. */
export const MAX_SUBSCRIPTIONS = 1_000_000;

/** The subscriptions of one client: latin1 names in the order in which they were made. */
export class Subscriptions {
  private readonly kinds: readonly Set<string>[] = [new Set(), new Set(), new Set()];

  of(kind: TopicKind): Set<string> {
    return this.kinds[kind] as Set<string>;
  }

  /**
   * Number of channels and patterns together, or of shard channels: the count in the replies of SUBSCRIBE and others.
   */
  countWith(kind: TopicKind): number {
    if (kind === topicKind.SHARD) return this.of(kind).size;
    return this.of(topicKind.CHANNEL).size + this.of(topicKind.PATTERN).size;
  }

  get count(): number {
    return this.countWith(topicKind.CHANNEL) + this.countWith(topicKind.SHARD);
  }
}

/** A client that can subscribe; `subscriptions` belongs to it alone. */
export interface Subscriber {
  subscriptions: Subscriptions | undefined;
}

interface Topic<S> {
  readonly name: Uint8Array;
  readonly subscribers: Set<S>;
}

export class Topics<S extends Subscriber> {
  /** Called when a topic has got its first subscriber, or lost its last. */
  readonly onChange = new Emitter<[kind: TopicKind, name: Uint8Array, isAdded: boolean]>();
  /** Called when a topic has got or lost any subscriber. */
  readonly onCount = new Emitter<[kind: TopicKind, name: Uint8Array, subscribers: number]>();
  private readonly kinds: readonly Map<string, Topic<S>>[] = [new Map(), new Map(), new Map()];

  /** Number of topics of this kind. */
  count(kind: TopicKind): number {
    return this.of(kind).size;
  }

  /** Returns true if it was not subscribed yet. */
  subscribe(subscriber: S, kind: TopicKind, name: Uint8Array): boolean {
    const text = latin1(name);
    const own = (subscriber.subscriptions ??= new Subscriptions()).of(kind);
    if (own.has(text)) return false;
    own.add(text);
    let topic = this.of(kind).get(text);
    if (topic === undefined) {
      this.of(kind).set(text, (topic = { name: name.slice(), subscribers: new Set() }));
      this.onChange.emit(kind, topic.name, true);
    }
    topic.subscribers.add(subscriber);
    this.onCount.emit(kind, topic.name, topic.subscribers.size);
    return true;
  }

  /** `name`: as latin1 text. Returns true if it was subscribed. */
  unsubscribe(subscriber: S, kind: TopicKind, name: string): boolean {
    const { subscriptions } = subscriber;
    if (subscriptions?.of(kind).delete(name) !== true) return false;
    const topic = this.of(kind).get(name) as Topic<S>;
    topic.subscribers.delete(subscriber);
    this.onCount.emit(kind, topic.name, topic.subscribers.size);
    if (topic.subscribers.size === 0) {
      this.of(kind).delete(name);
      this.onChange.emit(kind, topic.name, false);
    }
    if (subscriptions.count === 0) subscriber.subscriptions = undefined;
    return true;
  }

  /** The subscriber is gone, or was reset. */
  unsubscribeAll(subscriber: S): void {
    const { subscriptions } = subscriber;
    if (subscriptions === undefined) return;
    for (const kind of [topicKind.CHANNEL, topicKind.PATTERN, topicKind.SHARD]) {
      for (const name of subscriptions.of(kind)) this.unsubscribe(subscriber, kind, name);
    }
  }

  /** The subscribers of exactly this name. */
  subscribersOf(kind: TopicKind, name: Uint8Array): ReadonlySet<S> | undefined {
    const topics = this.of(kind);
    return topics.size === 0 ? undefined : topics.get(latin1(name))?.subscribers;
  }

  /** Calls `visit` with each pattern that matches the channel, and its subscribers. */
  eachMatch(channel: Uint8Array, visit: (pattern: Uint8Array, subscribers: ReadonlySet<S>) => void): void {
    for (const { name, subscribers } of this.of(topicKind.PATTERN).values()) {
      if (globMatches(name, channel)) visit(name, subscribers);
    }
  }

  /** Names of the topics that match a pattern; of all without one. */
  names(kind: TopicKind, pattern?: Uint8Array): Uint8Array[] {
    const names = [...this.of(kind).values()].map((topic) => topic.name);
    return pattern === undefined ? names : names.filter((name) => globMatches(pattern, name));
  }

  private of(kind: TopicKind): Map<string, Topic<S>> {
    return this.kinds[kind] as Map<string, Topic<S>>;
  }
}
