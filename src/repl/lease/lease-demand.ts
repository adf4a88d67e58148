/** Counts transactions for each span, to decide where a lease pays off and which node should hold it. */

import type { MemberId } from '../../cluster/member.ts';
import { msOfStamp } from '../../keyspace/versions/hlc.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { Span } from '../owner/span.ts';
import { LEASE_LIMITS } from './lease-limits.ts';

/** When leases start and move. Simulations change these values, so that both happen often. */
export const thresholds = {
  /** This many frequent transactions on one slot start a lease on it. */
  oneSlot: 4,
  /** This many frequent transactions across slots start a wide lease. */
  wide: 32,
  /** The lead over all other nodes at which a node is offered the lease of a slot. */
  transferLead: 16,
  /** How long a lease stays in place after a transfer, so that it does not bounce between nodes. */
  transferCooldownMs: 10_000,
};

/** What a transaction of another node takes off the lead. Only a node with over three quarters of them gains ground. */
const LEAD_LOST = 3;

/** The number of spans that are tracked. When it is reached, all counts start again. */
const MAX_TRACKED = 4_096;

interface Demand {
  /** The number of consecutive transactions without a long gap, and the time of the last one. */
  count: number;
  lastMs: number;
  /** Until this time a single transaction is enough to start a lease. */
  eagerUntilMs: number;
  /** No lease is started before this time. */
  backoffUntilMs: number;
  backoffMs: number;
  /** The id of the last journal that had to be closed for a waiting request. */
  revoked: Version;
  /** The node whose clients have lately sent most transactions, and its lead over the others. */
  mainOrigin: MemberId;
  lead: number;
  noTransferUntilMs: number;
  /** When this node last sent AWAITED to the leaseholder. */
  awaitedMs: number;
}

type SpanKey = Pick<Span, 'home' | 'isWide'>;

export class LeaseDemand {
  /** The key is the home slot, or −1 − home for a wide span. */
  private readonly demands = new Map<number, Demand>();

  /** Counts a transaction that has run without a lease. Returns true if a lease should be acquired now. */
  noteTransaction(span: SpanKey, nowMs: number): boolean {
    const demand = this.demandOf(span, nowMs);
    demand.count = nowMs - demand.lastMs > LEASE_LIMITS.maxGapMs ? 1 : demand.count + 1;
    demand.lastMs = nowMs;
    const isWanted =
      demand.count >= (span.isWide ? thresholds.wide : thresholds.oneSlot) || nowMs < demand.eagerUntilMs;
    if (!isWanted || nowMs < demand.backoffUntilMs) return false;
    // If this attempt fails, the next one has to wait.
    demand.backoffUntilMs = nowMs + demand.backoffMs;
    return true;
  }

  /**
   * Records that a lease has ended, with the time of its last transaction. Unless it was idle, the next transaction
   * starts a new one. Transactions with locks are too slow to prove the demand again quickly.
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

  /** Records that this node has offered the lease, or has been offered it. */
  noteTransfer(span: SpanKey, nowMs: number): void {
    this.demandOf(span, nowMs).noTransferUntilMs = nowMs + thresholds.transferCooldownMs;
  }

  /** Records that a read waits for a commit notice. Returns true if AWAITED should be sent to the leaseholder. */
  noteWaitingRead(span: SpanKey, nowMs: number): boolean {
    const demand = this.demandOf(span, nowMs);
    if (nowMs - demand.awaitedMs < LEASE_LIMITS.awaitedRepeatMs) return false;
    demand.awaitedMs = nowMs;
    return true;
  }

  /**
   * Records that the journal `id` has to be closed for a waiting request. This doubles the backoff once for each
   * journal, however many requests wait. A journal that has lasted long resets the backoff instead.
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
