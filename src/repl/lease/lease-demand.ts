/**
 * Counts the transactions on each span, to decide where a lease pays off and which node should hold it. A span is the
 * set of slots that one lease covers (replica/span.ts).
 */

import type { MemberId } from '../../cluster/member.ts';
import { msOfStamp } from '../../keyspace/versions/hlc.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { Span } from '../replica/span.ts';
import { LEASE_LIMITS } from './lease-limits.ts';

/**
 * The thresholds at which a lease starts or moves to another node. Simulations change them, so that both happen often.
 */
export const thresholds = {
  /** A lease on one slot starts after this many transactions on the slot in quick succession. */
  oneSlot: 4,
  /** A wide lease starts after this many multi-slot transactions in quick succession. */
  wide: 32,
  /**
   * The lease of a slot is offered to another node once that node's clients dominate the slot's transactions. This is
   * the score (`Demand.lead`) that the node must reach; each of its transactions adds 1, and any other subtracts 3.
   */
  transferLead: 16,
  /** How long a lease stays in place after a transfer, so that it does not bounce between nodes. */
  transferCooldownMs: 10_000,
};

/**
 * The leaseholder keeps a score for the node whose clients send most transactions, to decide whether to offer it the
 * lease. Each transaction from that node adds 1, and each from another node subtracts this much. So the score grows
 * only if the node sends over three quarters of the transactions.
 */
const LEAD_LOST = 3;

/**
 * The maximum number of slots and slot sets for which transactions are counted. When it is reached, all counts are
 * reset.
 */
const MAX_TRACKED = 4_096;

interface Demand {
  /** The number of consecutive transactions without a long gap. `lastMs` is the time of the last of them. */
  count: number;
  lastMs: number;
  /**
   * Until this time, a single transaction is enough to start a lease, because a lease on these slots has just ended.
   */
  eagerUntilMs: number;
  /** No lease is started before this time. */
  backoffUntilMs: number;
  backoffMs: number;
  /**
   * The id of the last journal that had to be closed because a request outside the lease needed its rows. It keeps
   * several such requests from each doubling the backoff.
   */
  revoked: Version;
  /** The node whose clients have lately sent most transactions. `lead` measures how far it is ahead of the others. */
  mainOrigin: MemberId;
  lead: number;
  noTransferUntilMs: number;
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

  /** Counts a transaction that has run without a lease. Returns true if a lease should be acquired now. */
  noteTransaction(span: SpanKey, nowMs: number): boolean {
    const demand = this.demandOf(span, nowMs);
    demand.count = nowMs - demand.lastMs > LEASE_LIMITS.maxGapMs ? 1 : demand.count + 1;
    demand.lastMs = nowMs;
    const isWanted =
      demand.count >= (span.isWide ? thresholds.wide : thresholds.oneSlot) || nowMs < demand.eagerUntilMs;
    if (!isWanted || nowMs < demand.backoffUntilMs) return false;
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
  }

  /**
   * Records that a lease has ended. `lastMs` is the time of its last transaction. A single transaction within `idleMs`
   * of that time starts a new lease. Without a lease, transactions use locks and are slow, so counting them up to the
   * threshold again would take too long.
   */
  noteEnded(span: SpanKey, lastMs: number): void {
    this.demandOf(span, lastMs).eagerUntilMs = lastMs + LEASE_LIMITS.idleMs;
  }

  /** Counts a leased transaction from a client of `origin`. Returns true if that node should hold the lease. */
  noteOrigin(span: SpanKey, origin: MemberId, nowMs: number): boolean {
    const demand = this.demandOf(span, nowMs);
    demand.lead += origin === demand.mainOrigin ? 1 : -LEAD_LOST;
    if (demand.lead <= 0) {
      demand.mainOrigin = origin;
      demand.lead = 1;
    }
    demand.lead = Math.min(demand.lead, thresholds.transferLead);
    return demand.lead === thresholds.transferLead && nowMs >= demand.noTransferUntilMs;
  }

  /** Records that this node has offered the lease or has been offered it, and starts the cooldown between transfers. */
  noteTransfer(span: SpanKey, nowMs: number): void {
    this.demandOf(span, nowMs).noTransferUntilMs = nowMs + thresholds.transferCooldownMs;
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
  noteRevoked(span: SpanKey, id: Version, wallMs: number, nowMs: number): void {
    const { minBackoffMs, maxBackoffMs } = LEASE_LIMITS;
    const demand = this.demandOf(span, nowMs);
    const wasBrief = wallMs - msOfStamp(id.stamp) < maxBackoffMs;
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
      if (demands.size >= MAX_TRACKED) demands.clear();
      demand = {
        count: 0,
        lastMs: nowMs,
        eagerUntilMs: 0,
        backoffUntilMs: 0,
        backoffMs: LEASE_LIMITS.minBackoffMs,
        revoked: ZERO_VERSION,
        mainOrigin: 0,
        lead: 0,
        noTransferUntilMs: 0,
        awaitedMs: Number.NEGATIVE_INFINITY,
      };
      demands.set(key, demand);
    }
    return demand;
  }
}
