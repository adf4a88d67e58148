/**
 * The publisher's side of pub/sub in a cluster: it sends a message only to the nodes that have a subscriber for it.
 * With its first message, this node starts to *follow* the other members. Each sends its interest
 * (pubsub-interest.ts), and from then on reports a new subscription before it confirms it to the client
 * (pubsub-publishers.ts). A node that counts the subscribers of all members follows them always.
 *
 * Invariants:
 * - A message is withheld from a member only if this node's copy of that member's interest excludes it. So a member of
 *   an earlier release gets every message.
 * - A copy is dropped whenever its member may have given up on updating it: when the member's health changes, and when
 *   this process has been paused.
 * - Each member gets its messages in the order in which they were published.
 */

import { ByteReader } from '../../util/byte-cursor.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { hashOf, Interest, interestStep, type InterestChanges } from './pubsub-interest.ts';
import type { TopicKind } from './pubsub-topics.ts';
import type { SubscriberCounts } from './subscriber-counts.ts';

/** Messages wait for a member's interest up to this size. Beyond it they are sent, wanted or not. */
const MAX_HELD_BYTES = 1024 * 1024;

/** A node that has published nothing for this long stops following, so that subscribers need not wait for it. */
const UNUSED_MS = 60_000;

export interface Publication {
  readonly kind: TopicKind;
  readonly channel: Uint8Array;
  /** The PUBLISH notice. */
  readonly payload: Uint8Array;
}

export interface RoutesDeps {
  /** The other members. */
  members(): readonly NodeName[];
  /** Whether the member is healthy, and its release answers INTEREST. */
  mayFollow(member: NodeName): boolean;
  /** Sends INTEREST_FOLLOW, and resolves when it has been answered or has failed. */
  ask(member: NodeName, serial: number, wantsCounts: boolean): Promise<unknown>;
  publish(member: NodeName, payload: Uint8Array): void;
  /** How often this process has been paused. */
  pauses(): number;
  nowMs(): number;
  /** Returns a random u32. */
  newSerial(): number;
}

interface Route {
  readonly serial: number;
  /** Undefined until the member has sent it. */
  interest: Interest | undefined;
  /** The messages that wait for `interest`. */
  held: Publication[];
  heldBytes: number;
}

export class PubSubRoutes {
  private readonly deps: RoutesDeps;
  private readonly routes = new Map<NodeName, Route>();
  /** They outlast a dropped copy until the next one arrives, since outdated counts are better than none. */
  private readonly counts = new Map<NodeName, SubscriberCounts>();
  private isCounting = false;
  private pauses = 0;
  private publishedMs = 0;

  constructor(deps: RoutesDeps) {
    this.deps = deps;
  }

  /** Takes ownership of the publication's bytes. */
  send(publication: Publication): void {
    const { deps, routes } = this;
    const { kind, channel, payload } = publication;
    this.noticePause();
    this.publishedMs = deps.nowMs();
    const hash = hashOf(kind, channel);
    for (const member of deps.members()) {
      const route = routes.get(member) ?? this.follow(member);
      if (route !== undefined && route.interest === undefined) this.hold(member, route, publication);
      else if (route?.interest?.wants(kind, channel, hash) !== false) deps.publish(member, payload);
    }
  }

  setCounting(isOn: boolean): void {
    if (isOn === this.isCounting) return;
    this.isCounting = isOn;
    this.counts.clear();
    for (const member of this.routes.keys()) this.forget(member);
    this.keepCounting();
  }

  /** Follows the members whose counts are missing or outdated, and drops the counts of those that are gone. */
  keepCounting(): void {
    if (!this.isCounting) return;
    const { deps, routes, counts } = this;
    this.noticePause();
    const members = new Set(deps.members().filter((member) => deps.mayFollow(member)));
    for (const member of counts.keys()) if (!members.has(member)) counts.delete(member);
    for (const member of members) if (!routes.has(member)) this.follow(member);
  }

  /** The number of subscribers at other members that a message reaches; 0 unless this node is counting. */
  reach(kind: TopicKind, channel: Uint8Array): number {
    let sum = 0;
    for (const counts of this.counts.values()) sum += counts.of(kind, channel);
    return sum;
  }

  private noticePause(): void {
    const pauses = this.deps.pauses();
    if (pauses !== this.pauses) for (const member of this.routes.keys()) this.forget(member);
    this.pauses = pauses;
  }

  /** Drops the copy of a member's interest, and sends the messages that were waiting for it. */
  forget(member: NodeName): void {
    const route = this.routes.get(member);
    this.routes.delete(member);
    if (route !== undefined) this.release(member, route);
  }

  /** Handles changes or a cancellation. Returns whether it goes on following. Throws `DamagedError`. */
  take(member: NodeName, { step, serial, changes }: InterestChanges): boolean {
    const route = this.routes.get(member);
    if (route?.serial !== serial) return false;
    const isUnused = !this.isCounting && this.deps.nowMs() - this.publishedMs > UNUSED_MS;
    if (step !== interestStep.CHANGES || isUnused) {
      this.forget(member);
      this.keepCounting();
      return false;
    }
    (route.interest ??= new Interest()).apply(new ByteReader(changes));
    if (this.isCounting) this.counts.set(member, route.interest.subscribers);
    this.release(member, route);
    return true;
  }

  private follow(member: NodeName): Route | undefined {
    const { deps, routes } = this;
    if (!deps.mayFollow(member)) return undefined;
    const route: Route = { serial: deps.newSerial(), interest: undefined, held: [], heldBytes: 0 };
    routes.set(member, route);
    // The member sends its interest before it answers.
    void deps.ask(member, route.serial, this.isCounting).then(() => {
      if (routes.get(member) === route && route.interest === undefined) this.forget(member);
    });
    return route;
  }

  private hold(member: NodeName, route: Route, publication: Publication): void {
    route.held.push(publication);
    route.heldBytes += publication.payload.length;
    if (route.heldBytes > MAX_HELD_BYTES) this.release(member, route);
  }

  private release(member: NodeName, route: Route): void {
    const { held, interest } = route;
    route.held = [];
    route.heldBytes = 0;
    for (const { kind, channel, payload } of held) {
      if (interest?.wants(kind, channel, hashOf(kind, channel)) !== false) this.deps.publish(member, payload);
    }
  }
}
