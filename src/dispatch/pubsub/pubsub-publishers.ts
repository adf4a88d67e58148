/**
 * The subscriber's side of pub/sub in a cluster: it keeps this node's interest (pubsub-interest.ts) up to date at the
 * nodes that *follow* it because they publish (pubsub-routes.ts).
 *
 * Invariants:
 * - A subscription is confirmed only after every publisher has taken it, or has failed to within the timeout of `ask`.
 *   So a message that a reachable node publishes after the confirmation is delivered.
 * - A publisher that may have missed a change gets no further ones. It is told to drop its copy, until it confirms that.
 */

import { retryMs } from '../../background/retry.ts';
import { ByteWriter } from '../../util/byte-cursor.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import type { Timer, Timers } from '../../env/env.ts';
import { EMPTY } from '../../util/bytes.ts';
import { ALL_MESSAGES, interestStep, writeChange, type InterestChanges } from './pubsub-interest.ts';
import { type Subscriber, type TopicKind, topicKind, type Topics } from './pubsub-topics.ts';
import { countedBytesOf, writeCount } from './subscriber-counts.ts';

/** A node with more topics than this asks for every message, which bounds the memory and the work of its publishers. */
const MAX_CHANNELS = 65_536;
export const MAX_PATTERNS = 1_024;

/** A publisher that counts subscribers needs every pattern for that, so it gets far more. They must fit into one message. */
const MAX_COUNTED_PATTERNS = 65_536;
const MAX_COUNTED_PATTERN_BYTES = 8 * 1024 * 1024;

export interface PublishersDeps {
  readonly timers: Pick<Timers, 'after' | 'atTickEnd'>;
  readonly topics: Pick<Topics<Subscriber>, 'count' | 'names' | 'subscribersOf'>;
  isHealthy(member: NodeName): boolean;
  /**
   * Connects to the members that this process has not met yet, since they may still follow the previous one. Returns a
   * promise for each.
   */
  meetAll(): Promise<unknown>[];
  /** Sends an INTEREST request. Resolves to whether the member goes on following, or to undefined if the request fails. */
  ask(member: NodeName, changes: InterestChanges): Promise<boolean | undefined>;
}

interface Publisher {
  readonly serial: number;
  readonly wantsCounts: boolean;
  /** `open`: it sends every message, and needs no changes. `outdated`: it may have missed a change. */
  state: 'current' | 'open' | 'outdated';
  /** The number of unanswered requests to it. */
  asked: number;
}

export class PubSubPublishers {
  private readonly deps: PublishersDeps;
  private readonly publishers = new Map<NodeName, Publisher>();
  /** The changes that have not been sent yet. */
  private unsent: { readonly changes: ByteWriter; readonly counts: ByteWriter } | undefined = undefined;
  private readonly unanswered = new Set<Promise<unknown>>();
  private retry: Timer | undefined = undefined;
  private hasAnnounced = false;
  private patternBytes = 0;

  constructor(deps: PublishersDeps) {
    this.deps = deps;
  }

  /** Handles a request to follow, and sends the whole interest. */
  add(member: NodeName, serial: number, wantsCounts: boolean): void {
    const { topics } = this.deps;
    this.flush();
    const state = this.fullness(wantsCounts) > 1 ? 'open' : 'current';
    const publisher: Publisher = { serial, wantsCounts, state, asked: 0 };
    this.publishers.set(member, publisher);
    const writer = new ByteWriter();
    if (state === 'open') writer.raw(ALL_MESSAGES);
    else {
      for (const kind of Object.values(topicKind)) {
        for (const name of topics.names(kind)) {
          writeChange(writer, kind, name, true);
          if (wantsCounts) writeCount(writer, kind, name, topics.subscribersOf(kind, name)?.size ?? 0);
        }
      }
    }
    this.send(member, publisher, writer.written());
  }

  /** Drops a publisher that is no longer a member. */
  forget(member: NodeName): void {
    this.publishers.delete(member);
  }

  /** Called when a topic gets its first subscriber at this node, or loses its last. */
  changed(kind: TopicKind, name: Uint8Array, isAdded: boolean): void {
    if (kind === topicKind.PATTERN) this.patternBytes += isAdded ? countedBytesOf(name) : -countedBytesOf(name);
    if (this.publishers.size > 0) writeChange(this.toSend().changes, kind, name, isAdded);
  }

  counted(kind: TopicKind, name: Uint8Array, subscribers: number): void {
    if (this.isCounted) writeCount(this.toSend().counts, kind, name, subscribers);
  }

  /** Whether the PUBLISH of some publisher counts this node's subscribers. */
  get isCounted(): boolean {
    for (const { wantsCounts } of this.publishers.values()) if (wantsCounts) return true;
    return false;
  }

  private toSend(): NonNullable<PubSubPublishers['unsent']> {
    if (this.unsent === undefined) this.deps.timers.atTickEnd(() => this.flush());
    return (this.unsent ??= { changes: new ByteWriter(), counts: new ByteWriter() });
  }

  /** Resolves when the publishers know all subscriptions so far. Returns undefined if they do already. */
  announce(): Promise<unknown> | undefined {
    if (!this.hasAnnounced) for (const met of this.deps.meetAll()) this.confirmAfter(met);
    this.hasAnnounced = true;
    this.flush();
    this.cancelOutdated();
    return this.unanswered.size === 0 ? undefined : Promise.all(this.unanswered);
  }

  close(): void {
    this.publishers.clear();
    this.retry?.cancel();
  }

  /** Returns this node's topics as a fraction of the limits for such a publisher. */
  private fullness(wantsCounts: boolean): number {
    const { topics } = this.deps;
    const channels = (topics.count(topicKind.CHANNEL) + topics.count(topicKind.SHARD)) / MAX_CHANNELS;
    const patterns = topics.count(topicKind.PATTERN);
    return wantsCounts
      ? Math.max(channels, patterns / MAX_COUNTED_PATTERNS, this.patternBytes / MAX_COUNTED_PATTERN_BYTES)
      : Math.max(channels, patterns / MAX_PATTERNS);
  }

  private flush(): void {
    if (this.unsent === undefined) return;
    const { changes, counts } = this.unsent;
    this.unsent = undefined;
    const withCounts = counts.raw(changes.written()).written();
    for (const [member, publisher] of this.publishers) {
      const fullness = this.fullness(publisher.wantsCounts);
      if (publisher.state === 'open' && fullness <= 1 / 2) this.outdate(publisher);
      if (publisher.state !== 'current') continue;
      if (fullness > 1) publisher.state = 'open';
      const bytes = fullness > 1 ? ALL_MESSAGES : publisher.wantsCounts ? withCounts : changes.written();
      if (bytes.length > 0) this.send(member, publisher, bytes);
    }
  }

  private outdate(publisher: Publisher): void {
    publisher.state = 'outdated';
    this.retry ??= this.deps.timers.after(retryMs.CATCH_UP, () => {
      this.retry = undefined;
      this.cancelOutdated();
    });
  }

  private cancelOutdated(): void {
    for (const [member, publisher] of this.publishers) {
      if (publisher.state !== 'outdated') continue;
      if (publisher.asked === 0 && this.deps.isHealthy(member)) this.send(member, publisher, EMPTY);
      else this.outdate(publisher);
    }
  }

  /** Sends changes, or a cancellation if the publisher is outdated. */
  private send(member: NodeName, publisher: Publisher, changes: Uint8Array): void {
    const step = publisher.state === 'outdated' ? interestStep.CANCEL : interestStep.CHANGES;
    publisher.asked++;
    const answered = this.deps.ask(member, { step, serial: publisher.serial, changes }).then((goesOn) => {
      publisher.asked--;
      if (this.publishers.get(member) !== publisher) return;
      if (goesOn === undefined) this.outdate(publisher);
      else if (!goesOn) this.publishers.delete(member);
    });
    this.confirmAfter(answered);
  }

  private confirmAfter(answered: Promise<unknown>): void {
    this.unanswered.add(answered);
    void answered.then(() => this.unanswered.delete(answered));
  }
}
