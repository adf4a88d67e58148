/**
 * Subscribes to the invalidation feed of every other member (invalidation-feed.ts), for client-side caching (CLIENT TRACKING).
 *
 * Following every member catches every change. Only a majority of a row's replicas can overwrite the value that a
 * quorum read returned. That majority includes a replica that answered the read, and this node follows every member
 * that it can read from.
 *
 * A change may still be missed when a member starts or stops reporting, or when a notice is lost. Clients are then told
 * to drop their whole cache (`anyChanged`). While a member is unreachable from this node, other nodes may still write
 * to that member, so the caches are dropped again every `INVALIDATE_INTERVAL_MS`.
 *
 * Several replicas report the same change. If this node is a replica too, it ignores the other replicas' reports once
 * its own copy has the reported version. Its clients were notified when its own copy was written, and later reads
 * return at least that version.
 *
 * ```
 * silent ── answer to FOLLOW ─▶ reporting ── no answer for TRUST_MS ─▶ silent
 *                                  └── a notice is missing ─▶ reporting          each arrow: anyChanged
 * ```
 */

import { latin1 } from '../../util/bytes.ts';
import { ByteReader } from '../../util/byte-cursor.ts';
import { sleep, type Timer, type Timers } from '../../env/env.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import type { Peers } from '../../cluster/peers.ts';
import { type WrittenRows, FOLLOW, type Subscription } from './invalidation-feed.ts';
import type { Jobs } from '../../util/jobs.ts';
import { assert } from '../../util/assert.ts';

/** How often this node renews its subscriptions to the other members' writes. */
const ASK_MS = 1_000;

/**
 * How long this node relies on a member to report its writes, counted from the last renewal of the subscription
 * (FOLLOW) that the member answered.
 */
const TRUST_MS = 3_000;

/**
 * How long a member keeps reporting its writes to this node without a renewal of the subscription. This must be longer
 * than TRUST_MS.
 */
const SUBSCRIPTION_MS = 10_000;

/**
 * How often clients are told to drop their whole cache while a member is unreachable, because that member's writes go
 * unreported.
 */
const INVALIDATE_INTERVAL_MS = 30_000;

/**
 * How long this node waits before it tells clients to drop their whole cache. A FLUSHALL or FLUSHDB is reported slot by
 * slot, and the delay merges those reports into one invalidation.
 */
const GATHER_MS = 20;

/** The size limit of the map `own`, which remembers the versions recently written to this node's own copies of rows. */
const MAX_OWN = 100_000;

export interface InvalidationSubscriberDeps {
  readonly timers: Pick<Timers, 'after'>;
  readonly jobs: Pick<Jobs, 'every'>;
  /** Reads the monotonic clock. */
  nowMs(): number;
  /** Returns the bus names of the other members. */
  members(): readonly string[];
  readonly peers: Pick<Peers, 'call'>;
  /** Starts or stops the reporting of writes to this node's own copies of rows. */
  followSelf(follows: boolean): void;
  changed(row: RowName): void;
  /** Called when this node may have missed a write, so that clients must drop their whole cache. */
  anyChanged(): void;
}

/** This node's subscription to the writes of one member. */
interface Source {
  feed: number;
  /** The sequence number that the member's next notice of written rows should have. Any other number reveals a gap. */
  next: number;
  /** How many notices of written rows the member had sent when it last answered a subscription request (FOLLOW). */
  sent: number;
  trustedUntilMs: number;
}

export class InvalidationSubscriber {
  private readonly deps: InvalidationSubscriberDeps;
  private readonly sources = new Map<string, Source>();
  /**
   * The versions written to this node's own copies of rows since the subscriptions were last renewed. `ownBefore` holds
   * those of the preceding interval. When another replica reports one of these writes, clients need not be notified
   * again.
   */
  private own = new Map<RowName, Version>();
  private ownBefore = new Map<RowName, Version>();
  private timer: Timer | undefined = undefined;
  private started: Promise<void> | undefined = undefined;
  private isInvalidationPlanned = false;
  private invalidatedAtMs = 0;

  constructor(deps: InvalidationSubscriberDeps) {
    this.deps = deps;
  }

  /**
   * Subscribes to the writes of all members. Resolves once every member has answered or timed out, and clients have
   * been told to drop their caches as a result. Later calls return the same promise.
   */
  start(): Promise<void> {
    this.started ??= this.begin();
    return this.started;
  }

  private async begin(): Promise<void> {
    assert(
      this.timer === undefined && this.sources.size === 0,
      'a subscriber that starts trusts no earlier subscription',
    );
    this.timer = this.deps.jobs.every({ name: 'change-feed', intervalMs: ASK_MS }, () => void this.askAll());
    this.deps.followSelf(true);
    await this.askAll();
    if (this.isInvalidationPlanned) await sleep(this.deps.timers, GATHER_MS);
  }

  stop(): void {
    if (this.timer === undefined) return;
    this.timer.cancel();
    this.timer = undefined;
    this.started = undefined;
    this.sources.clear();
    this.own.clear();
    this.ownBefore.clear();
    this.deps.followSelf(false);
  }

  /**
   * Handles a member's notice of the rows that it has written (ROWS_WRITTEN). Throws `DamagedError` if it is malformed.
   */
  onWritten(from: string, { feed, number, written }: WrittenRows): void {
    if (this.timer === undefined) return;
    const source = this.sources.get(from);
    if (source === undefined || source.feed !== feed || source.next !== number) {
      const trustedUntilMs = source?.trustedUntilMs ?? this.deps.nowMs() + TRUST_MS;
      this.sources.set(from, { feed, next: number + 1, sent: 0, trustedUntilMs });
      this.invalidateAll();
    } else source.next = number + 1;
    this.read(new ByteReader(written), (row, version) => {
      const known = this.own.get(row) ?? this.ownBefore.get(row);
      if (known === undefined || compareVersions(known, version) < 0) this.deps.changed(row);
    });
  }

  /** Called when this node's own copy of a row has been written. `row` is undefined for FLUSHALL or FLUSHDB. */
  onOwn(row: RowName | undefined, version: Version): void {
    if (row === undefined) this.invalidateAll();
    else {
      if (this.own.size >= MAX_OWN) this.rotateOwn();
      this.own.set(row, version);
      this.deps.changed(row);
    }
  }

  private read(reader: ByteReader, visit: (row: RowName, version: Version) => void): void {
    if (reader.u8() !== 0) this.invalidateAll();
    while (reader.left > 0) {
      const version = { stamp: reader.u64(), actor: reader.u32() };
      visit(latin1(reader.block()), version);
    }
  }

  private rotateOwn(): void {
    this.ownBefore = this.own;
    this.own = new Map();
  }

  /**
   * Renews this node's subscription to the writes of every member. If a member has not answered for too long, its
   * subscription is dropped and clients are told to drop their caches.
   */
  private async askAll(): Promise<void> {
    const { deps, sources } = this;
    this.rotateOwn();
    const nowMs = deps.nowMs();
    const members = new Set(deps.members());
    for (const [name, { trustedUntilMs }] of sources) {
      if (trustedUntilMs >= nowMs && members.has(name)) continue;
      sources.delete(name);
      this.invalidateAll();
    }
    if (sources.size < members.size && nowMs - this.invalidatedAtMs >= INVALIDATE_INTERVAL_MS) this.invalidateAll();
    await Promise.all(
      [...members].map(
        (name) =>
          new Promise<void>((resolve) => {
            deps.peers.call(name, FOLLOW, SUBSCRIPTION_MS, {}, (answer) => {
              if (answer !== undefined && this.timer !== undefined) this.answered(name, answer, nowMs);
              resolve();
            });
          }),
      ),
    );
  }

  private answered(name: string, { feed, sent }: Subscription, askedAtMs: number): void {
    const trustedUntilMs = askedAtMs + TRUST_MS;
    const source = this.sources.get(name);
    if (source === undefined || source.feed !== feed) {
      this.sources.set(name, { feed, next: sent, sent, trustedUntilMs });
      this.invalidateAll();
      return;
    }
    // `source.sent` counts the notices that the member had sent by its previous answer. If one of those has still not
    // arrived, it is lost.
    if (source.next < source.sent) {
      source.next = sent;
      this.invalidateAll();
    }
    source.sent = sent;
    source.trustedUntilMs = trustedUntilMs;
  }

  private invalidateAll(): void {
    if (this.isInvalidationPlanned) return;
    this.isInvalidationPlanned = true;
    this.deps.timers.after(GATHER_MS, () => {
      this.isInvalidationPlanned = false;
      this.invalidatedAtMs = this.deps.nowMs();
      if (this.timer !== undefined) this.deps.anyChanged();
    });
  }
}
