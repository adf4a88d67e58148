/**
 * How promptly one peer answers, as a pure state machine (docs/design/hedging.md).
 *
 * A request may wait for a lock or another node, so its duration says little about the peer. But a peer answers a PING
 * at once. So one request at a time is timed, and if it has no answer after one *patience*, the peer
 * is pinged. It is *overdue* once the PING has taken as long again.
 */

import { allowanceMs, smoothed, UNHEALTHY_MS } from './bus-silence.ts';
import { NO_NEWS, type PingNews } from './ping-news.ts';
import { Probation } from './probation.ts';

/** The patience is this many usual round trips, plus the time of a long tick or a minor garbage collection. */
const PATIENCE_ROUND_TRIPS = 3;
export const MIN_PATIENCE_MS = 10;

/** The round trip that is assumed until one has been measured. */
const FIRST_RTT_MS = 20;

/** A false alarm doubles the patience. What it has added halves in this time. */
const HALF_LIFE_MS = 5_000;

/** While either side is late, a long round trip counts only this rarely, so a lasting change takes minutes to be accepted. */
const LATE_SAMPLE_MS = 10_000;

export class PeerTiming {
  /** What the peer has last said in a PING or in the answer to one, and when that arrived. */
  news: PingNews = NO_NEWS;
  newsAtMs = Number.NEGATIVE_INFINITY;
  /** When the latest request was sent that the peer has answered without being overdue. */
  promptAtMs = Number.NEGATIVE_INFINITY;
  private readonly probation = new Probation();
  private usualMs = Number.POSITIVE_INFINITY;
  private sampledMs = 0;
  private penaltyMs = 0;
  private strainMs = 0;
  private decayedMs = 0;
  /** The id of the request that is being timed, or 0. */
  private requestId = 0;
  /** The latest request that was written meanwhile and is not known to be read, or 0. It is timed next. */
  private nextId = 0;
  private nextSentMs = 0;
  private phase: 'idle' | 'asked' | 'pinged' = 'idle';
  private sentMs = 0;
  /** How long this node has listened for an answer in the current phase. */
  private waitedMs = 0;
  /** When an overdue PING was last answered. The requests behind it were not answered promptly either. */
  private overdueUntilMs = Number.NEGATIVE_INFINITY;
  /** When the peer became late, if it has not been prompt since. */
  private alarmMs = Number.NEGATIVE_INFINITY;

  /** How long an answer of this peer may take before it is worth doing without it. */
  get patienceMs(): number {
    return this.patienceWith(this.penaltyMs);
  }

  get rttMs(): number {
    return Number.isFinite(this.usualMs) ? this.usualMs : FIRST_RTT_MS;
  }

  private patienceWith(penaltyMs: number): number {
    const { rttMs } = this;
    const ms = MIN_PATIENCE_MS + PATIENCE_ROUND_TRIPS * rttMs + this.strainMs + penaltyMs;
    return Math.min(ms, UNHEALTHY_MS + allowanceMs(rttMs));
  }

  /** Whether the peer has been overdue while others were prompt, and its probation has not ended. */
  get isAccused(): boolean {
    return this.probation.isRunning;
  }

  get isIdle(): boolean {
    return this.phase === 'idle';
  }

  get isPinged(): boolean {
    return this.phase === 'pinged';
  }

  /** When the request that is being timed was sent. */
  get sinceMs(): number {
    return this.sentMs;
  }

  /** How long this node has listened in vain for the answer to the PING in flight, or 0 if there is none. */
  get silentMs(): number {
    return this.phase === 'pinged' ? this.waitedMs : 0;
  }

  get needsPing(): boolean {
    return this.phase === 'asked' && this.waitedMs >= this.patienceMs;
  }

  /** Whether the PING has taken half of the time that it may take. */
  get isSuspect(): boolean {
    return this.phase === 'pinged' && 2 * this.waitedMs >= this.patienceMs;
  }

  get isOverdue(): boolean {
    return this.phase === 'pinged' && this.waitedMs >= this.patienceMs;
  }

  /** Unlike `isOverdue`, this also holds between an overdue PING and the next prompt answer. */
  get isSlow(): boolean {
    return this.isOverdue || this.overdueUntilMs > this.promptAtMs;
  }

  /** Takes a request that has been written. */
  asked(requestId: number, nowMs: number): void {
    this.nextId = requestId;
    this.nextSentMs = nowMs;
    if (this.phase === 'idle') this.timeNext();
  }

  /** Times a PING that is about to be written. */
  pinged(nowMs: number): void {
    this.begin('pinged', nowMs);
  }

  /** Takes the id of any answer. The ids of a connection rise in the order in which the requests are written. */
  answered(requestId: number): void {
    if (requestId >= this.nextId) this.nextId = 0;
    if (this.phase !== 'asked' || requestId !== this.requestId) return;
    if (this.sentMs >= this.overdueUntilMs) this.promptAtMs = this.sentMs;
    this.timeNext();
  }

  /** Takes the answer to the PING. */
  ponged(nowMs: number): void {
    const tookMs = nowMs - this.sentMs;
    const { isOverdue } = this;
    if (isOverdue) this.overdueUntilMs = nowMs;
    else this.promptAtMs = this.sentMs;
    this.measured(tookMs, nowMs);
    // The peer was prompt again too soon for a failover to pay, so the next delay of that kind is waited out.
    if (!isOverdue && nowMs - this.alarmMs < UNHEALTHY_MS) this.penaltyMs += this.patienceMs;
    if (!isOverdue) this.alarmMs = Number.NEGATIVE_INFINITY;
    this.timeNext();
  }

  /** Takes a round-trip time. A single long one raises the usual time only a little. */
  measured(rttMs: number, nowMs: number): void {
    const limitMs = this.isAccused ? this.patienceWith(0) : this.patienceMs;
    const isUnusual = rttMs > limitMs && Number.isFinite(this.usualMs);
    if (isUnusual && (this.isAccused || this.news.findsUsLate) && nowMs - this.sampledMs < LATE_SAMPLE_MS) return;
    this.usualMs = smoothed(this.usualMs, isUnusual ? limitMs : rttMs);
    this.sampledMs = nowMs;
  }

  /** Stops timing, for example because the connection has ended. */
  reset(): void {
    this.phase = 'idle';
    this.nextId = 0;
  }

  /** Forgets the delays of a carrier that the connection has left, and what the peer has concluded from them. */
  pardon(nowMs: number): void {
    this.probation.isRunning = false;
    this.alarmMs = Number.NEGATIVE_INFINITY;
    this.news = { ...this.news, findsUsLate: false };
    if (this.phase !== 'idle') this.begin(this.phase, nowMs);
  }

  /** Lets time pass, of which this node has listened for `listenedMs`. Its own ticks have lately taken `strainMs`. */
  age(listenedMs: number, nowMs: number, strainMs = 0): void {
    this.strainMs = strainMs;
    this.waitedMs += Math.max(0, Math.min(listenedMs, nowMs - this.sentMs));
    if (this.penaltyMs > 0) this.penaltyMs *= 0.5 ** ((nowMs - this.decayedMs) / HALF_LIFE_MS);
    this.decayedMs = nowMs;
    if (!this.isAccused) return;
    // The penalty must not clear a peer that keeps stalling.
    if (this.isPinged && this.waitedMs >= this.patienceWith(0)) this.probation.renew();
    else this.probation.serve(listenedMs, nowMs);
  }

  /** Requires: `isOverdue`, and not `isAccused`. */
  accuse(nowMs: number): void {
    this.probation.begin(nowMs);
  }

  /** Called when this node begins to do without the peer. */
  alarmed(nowMs: number): void {
    if (this.isOverdue) this.alarmMs = nowMs;
  }

  private timeNext(): void {
    this.requestId = this.nextId;
    this.nextId = 0;
    if (this.requestId === 0) this.phase = 'idle';
    else this.begin('asked', this.nextSentMs);
  }

  private begin(phase: 'asked' | 'pinged', nowMs: number): void {
    this.phase = phase;
    this.sentMs = nowMs;
    this.waitedMs = 0;
  }
}
