/** Where transactions come often enough for a journal, and at which node: what leases.ts decides by. */

import type { MemberId } from '../../cluster/member.ts';
import { msOfStamp } from '../../keyspace/versions/hlc.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { AWAITED_AGAIN_MS } from './chosen-notices.ts';
import type { Span } from '../owner/span.ts';

/**
 * So many transactions, each less than a second after the one before it, are worth a journal. `lending`: the lead over all others at
 * which the node whose clients send them gets the journal of a slot, and how long it then stays where it is.
 */
export const worth = { oneSlot: 4, wide: 32, lending: 16, lendingRestMs: 10_000 };
export const RECENT_MS = 1_000;

/** A journal that nobody has used for so long is closed. */
export const IDLE_MS = 5_000;

/** A transaction of another node takes so much off the lead: only a node with over three quarters of all keeps it. */
const LEAD_LOST = 3;

/** Spans whose transactions are counted. */
const MAX_COUNTED = 4_096;

/** How long a span rests after its journal had to be closed: doubled each time, up to the longest, unless it was open longer. */
const REST_MS = 100;
export const MAX_REST_MS = 10_000;

/** Transactions on the rows of a span. */
interface Count {
  times: number;
  lastMs: number;
  dueUntilMs: number;
  restUntilMs: number;
  restMs: number;
  /** The last journal that had to be closed. */
  disturbed: Version;
  /** The node that most of those in its journal have come from lately. */
  leader: MemberId;
  lead: number;
  staysUntilMs: number;
  /** When its writer was last told that a read waits. */
  awaitedMs: number;
}

type Counted = Pick<Span, 'home' | 'isWide'>;

export class LeaseDemand {
  /** By home; wide ones by −1 − home. */
  private readonly counts = new Map<number, Count>();

  /** A transaction has run without a journal. True: one is to be opened. */
  note(span: Counted, nowMs: number): boolean {
    const count = this.countOf(span, nowMs);
    count.times = nowMs - count.lastMs > RECENT_MS ? 1 : count.times + 1;
    count.lastMs = nowMs;
    const isWorth = count.times >= (span.isWide ? worth.wide : worth.oneSlot) || nowMs < count.dueUntilMs;
    if (!isWorth || nowMs < count.restUntilMs) return false;
    // In case it cannot be opened.
    count.restUntilMs = nowMs + count.restMs;
    return true;
  }

  /**
   * A journal is over whose last transaction came at this time. Unless it was idle the next one is due at once: with locks
   * transactions are too slow to show that soon.
   */
  used(span: Counted, lastMs: number): void {
    this.countOf(span, lastMs).dueUntilMs = lastMs + IDLE_MS;
  }

  /** A transaction in the span's journal has come from this node. True: that one should write it. */
  leads(span: Counted, from: MemberId, nowMs: number): boolean {
    const count = this.countOf(span, nowMs);
    count.lead += from === count.leader ? 1 : -LEAD_LOST;
    if (count.lead <= 0) {
      count.leader = from;
      count.lead = 1;
    }
    count.lead = Math.min(count.lead, worth.lending);
    return count.lead === worth.lending && nowMs >= count.staysUntilMs;
  }

  /** The journal has changed nodes, or was offered to one. */
  lent(span: Counted, nowMs: number): void {
    this.countOf(span, nowMs).staysUntilMs = nowMs + worth.lendingRestMs;
  }

  /** A read waits for an entry. True: the writer is to be told. */
  isAwaitedAnew(span: Counted, nowMs: number): boolean {
    const count = this.countOf(span, nowMs);
    if (nowMs - count.awaitedMs < AWAITED_AGAIN_MS) return false;
    count.awaitedMs = nowMs;
    return true;
  }

  /** The journal that was opened by this change has to be closed. That counts once, however many wait for it. */
  disturbed(span: Counted, id: Version, wallMs: number, nowMs: number): void {
    const count = this.countOf(span, nowMs);
    const isBrief = wallMs - msOfStamp(id.stamp) < MAX_REST_MS;
    const restMs = equalVersions(id, count.disturbed) ? count.restMs : 2 * count.restMs;
    count.disturbed = id;
    this.rest(span, isBrief ? Math.min(restMs, MAX_REST_MS) : REST_MS, nowMs);
  }

  rest(span: Counted, restMs: number, nowMs: number): void {
    const count = this.countOf(span, nowMs);
    count.restMs = restMs;
    count.restUntilMs = nowMs + restMs;
  }

  private countOf({ home, isWide }: Counted, nowMs: number): Count {
    const { counts } = this;
    const key = isWide ? -1 - home : home;
    let count = counts.get(key);
    if (count === undefined) {
      if (counts.size >= MAX_COUNTED) counts.clear();
      count = {
        times: 0,
        lastMs: nowMs,
        dueUntilMs: 0,
        restUntilMs: 0,
        restMs: REST_MS,
        disturbed: ZERO_VERSION,
        leader: 0,
        lead: 0,
        staysUntilMs: 0,
        awaitedMs: Number.NEGATIVE_INFINITY,
      };
      counts.set(key, count);
    }
    return count;
  }
}
