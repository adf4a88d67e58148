/**
 * Counts the transactions on each span, to decide where a lease pays off. A span is the
 * set of slots that one lease covers (replica/span.ts).
 */

import { msOfStamp } from '../../keyspace/versions/hlc.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { Span } from '../replica/span.ts';
import { LEASE_LIMITS } from './lease-limits.ts';

/** The thresholds at which a lease starts. Simulations change them, so that it happens often. */
export const thresholds = {
  /** A lease on one slot starts after this many transactions on the slot in quick succession. */
  oneSlot: 4,
  /** A wide lease starts after this many transactions in quick succession that no lease on one slot would serve. */
  wide: 32,
  /** A node with more leases on single slots has too few commands in each round, and asks for the wide lease. */
  busySlots: 8,
  /** It also starts after this many writes have met another write of their key at one coordinator. */
  collisions: 32,
  /** No lease starts for this long after an eventual write in its slots, since the next one would end it. */
  quietMs: LEASE_LIMITS.maxGapMs as number,
};

/**
 * The maximum number of slots and slot sets for which transactions are counted. When it is reached, the counts of single
 * slots are reset.
 */
const MAX_TRACKED = 4_096;

/** Busy slots keep leases of their own while they have this many transactions for each one in an idle slot. */
const BUSY_PER_IDLE = 16;

/** The coordinators of fewer contended slots combine their writes about as well as a lease does. */
const MIN_CONTENDED_SLOTS = 3;
/** Among more writes, collisions are mere chance. The review of an open lease is more lenient, so that it does not flap. */
const MAX_WRITES_PER_COLLISION = 25;

/** A member that has not taken a lease after this many attempts is passed over. */
const ATTEMPTS_PER_CANDIDATE = 5;

/** Collisions without a long gap. `writes` is the node's count of writes at the first of them. */
interface Collisions {
  readonly writes: number;
  readonly slots: Set<number>;
  count: number;
  lastMs: number;
}

interface Demand {
  collisions: Collisions | undefined;
  /** The number of consecutive transactions without a long gap. `lastMs` is the time of the last of them. */
  count: number;
  lastMs: number;
  /**
   * Until this time, a single transaction or collision is enough to start a lease, because one has just ended or been wanted.
   */
  eagerUntilMs: number;
  /** No lease is started before this time. */
  backoffUntilMs: number;
  backoffMs: number;
  /** The consecutive attempts to get a wide lease started. `attemptMs` is the time of the last of them. */
  attempts: number;
  attemptMs: number;
  /**
   * The id of the last journal that had to be closed because a request outside the lease needed its rows. It keeps
   * several such requests from each doubling the backoff.
   */
  revoked: Version;
  /**
   * When this node last asked the leaseholder to announce chosen entries without delay, because a read was waiting for
   * that news (the message AWAITED).
   */
  awaitedMs: number;
}

type SpanKey = Pick<Span, 'home' | 'isWide'>;

export class LeaseDemand {
  /** The key is the home slot for a single-slot lease, and `-1 - home` for a wide lease. */
  private readonly demands = new Map<number, Demand>();

  /**
   * Counts a transaction that has run without a lease. Returns true if a lease should be acquired now. `mayRestart` says
   * that this one is reason enough if a lease has just ended.
   */
  noteTransaction(span: SpanKey, nowMs: number, mayRestart = true): boolean {
    const demand = this.demandOf(span, nowMs);
    demand.count = nowMs - demand.lastMs > LEASE_LIMITS.maxGapMs ? 1 : demand.count + 1;
    demand.lastMs = nowMs;
    const isWanted =
      demand.count >= (span.isWide ? thresholds.wide : thresholds.oneSlot) ||
      (mayRestart && nowMs < demand.eagerUntilMs);
    return isWanted && this.mayTry(demand, nowMs);
  }

  /** Whether the slot has had no recent transaction. */
  isIdle(slot: number, nowMs: number): boolean {
    const demand = this.demands.get(slot);
    return demand === undefined || demand.count === 0 || nowMs - demand.lastMs > LEASE_LIMITS.maxGapMs;
  }

  /** Counts transactions under the lease of a busy slot against the wide lease, which would take it to another node. */
  noteSpread(span: SpanKey, transactions: number, nowMs: number): void {
    const demand = this.demandOf(span, nowMs);
    demand.count = Math.max(0, demand.count - transactions / BUSY_PER_IDLE);
  }

  /** Counts a write that has met another of its key. `writes` counts all writes of this node. Returns as `noteTransaction`. */
  noteCollision(span: SpanKey, slot: number, writes: number, nowMs: number): boolean {
    const demand = this.demandOf(span, nowMs);
    if (nowMs < demand.eagerUntilMs) return this.mayTry(demand, nowMs);
    if (nowMs - (demand.collisions?.lastMs ?? nowMs) > LEASE_LIMITS.maxGapMs) demand.collisions = undefined;
    const seen = (demand.collisions ??= { writes, slots: new Set(), count: 0, lastMs: nowMs });
    seen.slots.add(slot);
    seen.lastMs = nowMs;
    if (++seen.count < thresholds.collisions) return false;
    demand.collisions = undefined;
    const isFrequent = writes - seen.writes <= MAX_WRITES_PER_COLLISION * seen.count;
    if (!isFrequent || seen.slots.size < MIN_CONTENDED_SLOTS) return false;
    demand.eagerUntilMs = nowMs + LEASE_LIMITS.maxGapMs;
    return this.mayTry(demand, nowMs);
  }

  /** Returns true if this node should acquire the lease that another node has offered it. */
  noteOffer(span: SpanKey, nowMs: number): boolean {
    return this.mayTry(this.demandOf(span, nowMs), nowMs);
  }

  /** Counts an attempt to get a lease started, and returns whose turn it is. The first candidates may be unable to lead. */
  nextCandidate<T>(span: SpanKey, candidates: readonly T[], nowMs: number): T | undefined {
    const demand = this.demandOf(span, nowMs);
    demand.attempts = nowMs - demand.attemptMs > demand.backoffMs + LEASE_LIMITS.maxGapMs ? 0 : demand.attempts + 1;
    demand.attemptMs = nowMs;
    return candidates[Math.floor(demand.attempts / ATTEMPTS_PER_CANDIDATE) % candidates.length];
  }

  /** Records that some member has had the lease, so that the next attempt begins with the first candidate again. */
  noteHeld(span: SpanKey, nowMs: number): void {
    this.demandOf(span, nowMs).attemptMs = Number.NEGATIVE_INFINITY;
  }

  private mayTry(demand: Demand, nowMs: number): boolean {
    if (nowMs < demand.backoffUntilMs) return false;
    // Start the backoff now, so that the next attempt to acquire the lease has to wait if this attempt fails.
    demand.backoffUntilMs = nowMs + demand.backoffMs;
    return true;
  }

  /**
   * Counts a transaction that uses the span together with other slots, against a lease on the span. A lease would only
   * delay such a transaction, and the transactions under the lease would have to wait for its locks.
   */
  noteCrossing(span: SpanKey, nowMs: number): void {
    const demand = this.demandOf(span, nowMs);
    demand.count = Math.max(0, demand.count - 1);
    demand.eagerUntilMs = 0;
    if (demand.collisions !== undefined) demand.collisions.count = Math.max(0, demand.collisions.count - 1);
  }

  /**
   * Records that a lease has ended. `lastMs` is the time of its last transaction. A single transaction within `idleMs`
   * of that time starts a new lease. Without a lease, transactions use locks and are slow, so counting them up to the
   * threshold again would take too long.
   */
  noteEnded(span: SpanKey, lastMs: number): void {
    this.demandOf(span, lastMs).eagerUntilMs = lastMs + LEASE_LIMITS.idleMs;
  }

  /**
   * Records that a read at this node is waiting to learn whether a journal entry is chosen. Returns true if the
   * leaseholder should be told (the message AWAITED), which is rate-limited.
   */
  noteWaitingRead(span: SpanKey, nowMs: number): boolean {
    const demand = this.demandOf(span, nowMs);
    if (nowMs - demand.awaitedMs < LEASE_LIMITS.awaitedRepeatMs) return false;
    demand.awaitedMs = nowMs;
    return true;
  }

  /**
   * Records that the journal `id` has to be closed because a request outside the lease needs its rows, and delays the
   * next lease on those slots. The delay doubles once for each such journal, however many requests wait. If the journal
   * has been open for at least `maxBackoffMs`, the delay is reset to its minimum instead.
   */
  noteRevoked(span: SpanKey, id: Version, stampMs: number, nowMs: number): void {
    const { minBackoffMs, maxBackoffMs } = LEASE_LIMITS;
    const demand = this.demandOf(span, nowMs);
    const wasBrief = stampMs - msOfStamp(id.stamp) < maxBackoffMs;
    const backoffMs = equalVersions(id, demand.revoked) ? demand.backoffMs : 2 * demand.backoffMs;
    demand.revoked = id;
    this.backOff(span, wasBrief ? Math.min(backoffMs, maxBackoffMs) : minBackoffMs, nowMs);
  }

  backOff(span: SpanKey, backoffMs: number, nowMs: number): void {
    const demand = this.demandOf(span, nowMs);
    demand.backoffMs = backoffMs;
    demand.backoffUntilMs = nowMs + backoffMs;
  }

  private demandOf({ home, isWide }: SpanKey, nowMs: number): Demand {
    const { demands } = this;
    const key = isWide ? -1 - home : home;
    let demand = demands.get(key);
    if (demand === undefined) {
      if (demands.size >= MAX_TRACKED) for (const each of demands.keys()) if (each >= 0) demands.delete(each);
      demand = {
        collisions: undefined,
        count: 0,
        lastMs: nowMs,
        eagerUntilMs: 0,
        backoffUntilMs: 0,
        backoffMs: LEASE_LIMITS.minBackoffMs,
        attempts: 0,
        attemptMs: Number.NEGATIVE_INFINITY,
        revoked: ZERO_VERSION,
        awaitedMs: Number.NEGATIVE_INFINITY,
      };
      demands.set(key, demand);
    }
    return demand;
  }
}
