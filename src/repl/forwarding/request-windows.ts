/**
 * Chooses the *window* of a forwarded write: how long its coordinator may take to propose it before it expires
 * (tracked-request.ts). After a failure the write can be made elsewhere only once the window has ended, so a short one
 * makes failover quick. But a write that expires at a healthy coordinator must be sent again.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { MAX_AHEAD_MS, msOfStamp, STAMPS_PER_MS } from '../../keyspace/versions/hlc.ts';

/** It takes this many patiences to find that a node is late, so a shorter window would gain nothing. */
const PATIENCES = 2;

/** The window of a write that cannot be hedged, and the longest that a first attempt gets. */
const LONG_WINDOW_MS = 400;

/** The window doubles each time that the write expires, up to this time. It is well within the life of an edge. */
const MAX_WINDOW_MS = 5_000;

/** Round trips between data centres: the request must arrive, wait for the key's previous write, and may need a PREPARE. */
const REMOTE_ROUND_TRIPS = 3;

/** A coordinator's windows grow with each expired write and shrink with each other, so that about one in fifty expires. */
const GROWTH = 1.1;
const SHRINKING = 0.998;

/** How long the lead of a coordinator's clock is remembered. */
const AHEAD_KEPT_MS = 10_000;

/**
 * A greater lead is taken for a jump, which the wall clocks catch up with. If it were kept, a fence would have to push the
 * replicas' clocks so far ahead that the slowest of them would refuse its ballots.
 */
const LASTING_AHEAD_MS = MAX_AHEAD_MS / 2;

interface Target {
  scale: number;
  /** How far its clock was ahead of this node's, and when. */
  aheadMs: number;
  seenMs: number;
}

export class RequestWindows {
  private readonly view: Pick<ClusterView, 'patienceMs' | 'remoteRttMs' | 'isLate'>;
  private readonly targets = new Map<MemberId, Target>();

  constructor(view: RequestWindows['view']) {
    this.view = view;
  }

  /**
   * Returns the window of a write that has expired `postponed` times. `runMs` is how long it may take to send and to run,
   * or Infinity if it cannot be hedged.
   */
  next(member: MemberId, runMs: number, postponed: number): number {
    const { view } = this;
    const target = this.targets.get(member);
    if (target !== undefined) target.scale = Math.max(1, target.scale * SHRINKING);
    const firstMs = Math.min(this.shortMs(member, runMs), LONG_WINDOW_MS);
    return Math.ceil(Math.min((firstMs + REMOTE_ROUND_TRIPS * view.remoteRttMs()) * 2 ** postponed, MAX_WINDOW_MS));
  }

  /** Returns the stamp at which a window ends on the member's clock. */
  expiryOf(member: MemberId, id: number, windowMs: number, stampMs: number): number {
    const target = this.targets.get(member);
    const aheadMs = target && aheadMsOf(target, stampMs);
    const leadMs = aheadMs === undefined ? 0 : Math.max(0, Math.ceil(stampMs + aheadMs - msOfStamp(id)));
    return id + (leadMs + windowMs) * STAMPS_PER_MS;
  }

  /** Records that a write has expired at the member, whose newest stamp was `stamp`. */
  expired(member: MemberId, stamp: number, stampMs: number): void {
    // The writes that have waited out a pause say nothing about the usual wait.
    const grows = !this.view.isLate(member) && this.shortMs(member) < LONG_WINDOW_MS;
    const scale = (this.targets.get(member)?.scale ?? 1) * (grows ? GROWTH : 1);
    const aheadMs = Math.max(0, Math.min(msOfStamp(stamp) - stampMs, MAX_AHEAD_MS));
    this.targets.set(member, { scale, aheadMs, seenMs: stampMs });
  }

  /** A long write is not hedged before a patience and its `runMs` have passed, so its window lasts until then. */
  private shortMs(member: MemberId, runMs = 0): number {
    const patienceMs = this.view.patienceMs(member);
    return Math.max(PATIENCES * patienceMs, patienceMs + runMs) * (this.targets.get(member)?.scale ?? 1);
  }
}

function aheadMsOf({ aheadMs, seenMs }: Target, stampMs: number): number | undefined {
  const ageMs = Math.abs(stampMs - seenMs);
  return ageMs < AHEAD_KEPT_MS ? Math.max(aheadMs - ageMs, Math.min(aheadMs, LASTING_AHEAD_MS)) : undefined;
}
