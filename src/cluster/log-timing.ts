/**
 * How promptly this node's log makes writes durable, as a pure state machine (docs/design/hedging.md).
 *
 * A PING does not wait for the disk, so peers cannot see that it is slow. The node therefore times one write after
 * another itself, and adds up the time of the slow ones. If the sum is high, and far above that of most peers, the log is
 * *lagging* and the node calls itself late. A stall that all disks share thus makes no node late.
 */

import { Probation } from './probation.ts';

/** A write is slow if it waits this long for the log. */
const SLOW_WRITE_MS = 20;

/** The time lost to slow writes from which the log may be lagging. One long fsync can reach it, or several in a row. */
const MIN_STALLED_MS = 100;

/** A failover takes about this many round trips, so waiting for the log is cheaper until it has lost as much. */
const FAILOVER_ROUND_TRIPS = 10;

/** The lost time is limited to this, and halves in `HALF_LIFE_MS` without a slow write. */
const MAX_STALLED_MS = 1_000;
const HALF_LIFE_MS = 200;

/** A peer's log is prompt in comparison if it has lost at most this share of the time. */
const PROMPT_SHARE = 1 / 4;
const MIN_PROMPT_PEERS = 2;

/** A log without a write in this time may be on a stalled disk too, so it is not compared. */
const IDLE_MS = 1_000;

/** A log that lags for longer is taken to be on a slower disk, and then only a write of `STUCK_MS` makes it stuck. */
const LASTING_MS = 60_000;
const STUCK_MS = 1_000;

export interface LogProgress {
  readonly lastSequence: number;
  readonly durableSequence: number;
  /** Whether writes are refused until an overdue fsync ends, be it of the log, the clock's ceiling or the topology. */
  readonly isLogBlocked: boolean;
}

export class LogTiming {
  private readonly log: LogProgress;
  private readonly probation = new Probation();
  /** The write that is being timed, and how long it has waited while this node was running. */
  private sequence: number | undefined = undefined;
  private waitedMs = 0;
  private stalledMs = 0;
  private decayedMs = 0;
  private seenSequence: number;
  private writtenMs = Number.NEGATIVE_INFINITY;
  private laggingSinceMs = 0;

  constructor(log: LogProgress) {
    this.log = log;
    this.seenSequence = log.lastSequence;
  }

  /** Whether any write waits for the log. */
  get isAwaited(): boolean {
    return this.log.durableSequence < this.log.lastSequence || this.log.isLogBlocked;
  }

  get isLagging(): boolean {
    return this.probation.isRunning;
  }

  /** Whether enough time is lost to be worth asking the peers about their logs. */
  get isSuspect(): boolean {
    return this.isSlow && 2 * this.stalledMs >= MIN_STALLED_MS;
  }

  private get isSlow(): boolean {
    return this.waitedMs >= SLOW_WRITE_MS;
  }

  /** Whether the log is lagging and holds up a write right now, so that clients are better off at another node. */
  isStuck(nowMs: number): boolean {
    const isLasting = nowMs - this.laggingSinceMs >= LASTING_MS;
    return this.isLagging && this.waitedMs >= (isLasting ? STUCK_MS : SLOW_WRITE_MS);
  }

  /** Returns the time that the log has lost recently, or undefined if it is idle. */
  report(nowMs: number): number | undefined {
    this.advance(nowMs);
    return this.isSlow || nowMs - this.writtenMs < IDLE_MS ? Math.round(this.stalledMs) : undefined;
  }

  /** Lets time pass, of which this node has been running for `listenedMs`. */
  age(listenedMs: number, nowMs: number): void {
    const { log } = this;
    this.advance(nowMs);
    if (this.sequence !== undefined && (log.durableSequence < this.sequence || log.isLogBlocked)) {
      const wasSlow = this.isSlow;
      this.waitedMs += listenedMs;
      if (this.isSlow)
        this.stalledMs = Math.min(this.stalledMs + (wasSlow ? listenedMs : this.waitedMs), MAX_STALLED_MS);
    } else {
      this.sequence = this.isAwaited ? log.lastSequence : undefined;
      this.waitedMs = 0;
    }
    // The peers' logs may be idle by now, which must not clear a log that still holds up the same write.
    if (this.waitedMs >= MIN_STALLED_MS) this.probation.renew();
    else this.probation.serve(listenedMs, nowMs);
  }

  /** Takes the peers' answers to `report` since the log became suspect, and the round trip to the nearest peer. */
  compare(reports: readonly number[], rttMs: number, nowMs: number): void {
    const failoverMs = Math.min(FAILOVER_ROUND_TRIPS * rttMs, MAX_STALLED_MS);
    if (!this.isSlow || this.stalledMs < Math.max(MIN_STALLED_MS, failoverMs)) return;
    const prompt = reports.filter((ms) => ms <= PROMPT_SHARE * this.stalledMs).length;
    if (prompt < MIN_PROMPT_PEERS || 2 * prompt <= reports.length) return;
    if (this.isLagging) this.probation.renew();
    else {
      this.probation.begin(nowMs);
      this.laggingSinceMs = nowMs;
    }
  }

  private advance(nowMs: number): void {
    if (this.log.lastSequence !== this.seenSequence) this.writtenMs = nowMs;
    this.seenSequence = this.log.lastSequence;
    if (!this.isSlow && this.stalledMs > 0) this.stalledMs *= 0.5 ** ((nowMs - this.decayedMs) / HALF_LIFE_MS);
    this.decayedMs = nowMs;
  }
}
