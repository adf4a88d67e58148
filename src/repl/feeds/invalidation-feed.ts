/**
 * Reports the rows that this replica writes to the nodes that subscribe, which need them for client-side caching
 * (CLIENT TRACKING). The receiving end is invalidation-subscriber.ts.
 *
 * ```
 * FOLLOW        request   u32 duration of the subscription in ms; answer: u64 feed | u64 notices sent so far
 * ROWS_WRITTEN  notice    u64 feed | u64 number | u8 1: any row may have changed, 0: only those listed
 *                         | rows, each u64 stamp | u32 actor | u32 length | name
 * ```
 * Integers are big-endian, and a malformed message is a `DamagedError`. A feed is one subscriber's subscription, and its
 * id is never reused. Its notices are numbered from 0 and sent at the end of a tick.
 *
 * Invariant: until its subscription expires, a subscriber is sent every written row, in order.
 */

import { type Bytes, latin1 } from '../../util/bytes.ts';
import { ByteWriter } from '../../util/byte-cursor.ts';
import type { Timers } from '../../env/env.ts';
import { isMarkRow, type RowName } from '../../keyspace/rows/row-name.ts';
import { type Head, isAbsentType, rowType, shownType } from '../../keyspace/rows/head.ts';
import type { RowListener } from '../../keyspace/rows/keyspace-state.ts';
import { SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method, notice } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { assert } from '../../util/assert.ts';

/**
 * The size limit of a notice that lists the rows written in one tick. If the list would be longer, the notice says
 * instead that any row may have changed.
 */
const MAX_NOTICE_BYTES = 256 * 1024;

export interface Subscription {
  readonly feed: number;
  readonly sent: number;
}

export interface WrittenRows {
  readonly feed: number;
  readonly number: number;
  /** The flag and the rows, which are encoded once for all subscribers. */
  readonly written: Uint8Array;
}

export const FOLLOW = method({
  name: 'FOLLOW',
  number: 28,
  since: '967697f',
  route: "tracking client's node → all",
  purpose: 'subscribe to all writes',
  request: wire.u32,
  answer: wire.struct<Subscription>({ feed: wire.u64, sent: wire.u64 }),
});

export const ROWS_WRITTEN = notice({
  name: 'ROWS_WRITTEN',
  number: 29,
  since: '967697f',
  route: 'replica → subscriber',
  purpose: 'invalidate client-side caches',
  request: wire.struct<WrittenRows>({ feed: wire.u64, number: wire.u64, written: wire.rest }),
});

export interface InvalidationFeedDeps {
  readonly timers: Pick<Timers, 'atTickEnd'>;
  /** Reads the monotonic clock. */
  nowMs(): number;
  /** Returns an id for a new subscription. No id is ever returned twice. */
  newFeed(): number;
  readonly peers: Pick<Peers, 'tell'>;
  /** Reports a written row directly to this node, without the bus. `row` is undefined for FLUSHALL or FLUSHDB. */
  tellSelf(row: RowName | undefined, version: Version): void;
}

interface Subscriber {
  readonly feed: number;
  sent: number;
  untilMs: number;
}

export class InvalidationFeed implements RowListener {
  /** Whether any node, including this one, subscribes to this replica's writes. */
  isListening = false;
  private readonly deps: InvalidationFeedDeps;
  private readonly subscribers = new Map<string, Subscriber>();
  private followsSelf = false;
  private readonly rows = new ByteWriter();
  private isIncomplete = false;
  private isPlanned = false;

  constructor(deps: InvalidationFeedDeps) {
    this.deps = deps;
  }

  /** Starts or stops reporting this replica's writes to this node's own `InvalidationSubscriber`. */
  followSelf(follows: boolean): void {
    this.followsSelf = follows;
    this.isListening = follows || this.subscribers.size > 0;
  }

  /** Starts or renews another node's subscription to this replica's writes (the request FOLLOW). */
  onFollow(from: string, durationMs: number): Subscription {
    const untilMs = this.deps.nowMs() + durationMs;
    let subscriber = this.subscribers.get(from);
    if (subscriber === undefined) {
      subscriber = { feed: this.deps.newFeed(), sent: 0, untilMs };
      this.subscribers.set(from, subscriber);
      this.isListening = true;
    }
    assert(this.isListening, 'a feed with a subscriber sees every write');
    subscriber.untilMs = untilMs;
    return { feed: subscriber.feed, sent: subscriber.sent };
  }

  /** Reports a written row to the subscribed nodes, unless the write has changed nothing that readers can see. */
  wrote(bytes: Bytes, start: number, end: number, before: Head | undefined, after: Head): void {
    const isFlush = bytes[start + 2] === SYSTEM_DATABASE;
    if (isFlush ? !isMarkRow(latin1(bytes, start, end)) : looksAsBefore(before, after)) return;
    const { stamp, actor } = after;
    if (this.followsSelf) this.deps.tellSelf(isFlush ? undefined : latin1(bytes, start, end), { stamp, actor });
    if (this.subscribers.size === 0) return;
    if (isFlush) this.isIncomplete = true;
    else if (!this.isIncomplete) {
      this.rows.u64(stamp).u32(actor).block(bytes.subarray(start, end));
      if (this.rows.length > MAX_NOTICE_BYTES) this.isIncomplete = true;
    }
    if (this.isPlanned) return;
    this.isPlanned = true;
    this.deps.timers.atTickEnd(() => this.tell());
  }

  private tell(): void {
    const { deps, subscribers, rows } = this;
    this.isPlanned = false;
    assert(this.isIncomplete || rows.length > 0, 'a notice lists the written rows, or says that it does not');
    assert(this.isIncomplete || rows.length <= MAX_NOTICE_BYTES, 'a notice stays within its size limit');
    const written = new ByteWriter().u8(this.isIncomplete ? 1 : 0);
    if (!this.isIncomplete) written.raw(rows.written());
    rows.clear();
    this.isIncomplete = false;
    const nowMs = deps.nowMs();
    for (const [name, subscriber] of subscribers) {
      if (subscriber.untilMs < nowMs) subscribers.delete(name);
      else
        deps.peers.tell(name, ROWS_WRITTEN, {
          feed: subscriber.feed,
          number: subscriber.sent++,
          written: written.written(),
        });
    }
    this.isListening = this.followsSelf || subscribers.size > 0;
  }
}

/**
 * Whether readers see the same value after a write as before it. Taking a lock, a no-op write and a slot move all leave
 * the row's modification version unchanged, so they do not count as changes.
 */
export function looksAsBefore(before: Head | undefined, after: Head): boolean {
  if (shownType(before?.type ?? rowType.DELETED) !== shownType(after.type)) return false;
  if (before === undefined || isAbsentType(after.type)) return true;
  return before.modifiedStamp === after.modifiedStamp && before.modifiedActor === after.modifiedActor;
}
