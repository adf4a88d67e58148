/**
 * How promptly this node's disk makes writes durable and answers reads, as a pure state machine (docs/design/hedging.md).
 *
 * A PING does not wait for the disk, so peers cannot see that it is slow. The node therefore times one write and one read
 * after another itself, and adds up the time in which either is slow. If the sum is high, and far above that of most peers,
 * the disk is *lagging* and the node calls itself late. A stall that all disks share thus makes no node late.
 */

import { Probation } from './probation.ts';

/** A write or a read is slow if it waits this long for the disk. */
const SLOW_MS = 20;

/** The lost time from which the disk may be lagging. One long fsync can reach it, or several in a row. */
const MIN_STALLED_MS = 100;

/** A failover takes about this many round trips, so waiting for the disk is cheaper until it has lost as much. */
const FAILOVER_ROUND_TRIPS = 10;

/** The lost time is limited to this, and halves in `HALF_LIFE_MS` in which nothing is slow. */
const MAX_STALLED_MS = 1_000;
const HALF_LIFE_MS = 200;

/** A peer's disk is prompt in comparison if it has lost at most this share of the time. */
const PROMPT_SHARE = 1 / 4;
const MIN_PROMPT_PEERS = 2;

/** A disk without a write in this time may have stalled too, so it is not compared. */
const IDLE_MS = 1_000;

/** A disk that lags for longer is taken to be a slower one, and then only a write of `STUCK_MS` makes it stuck. */
const LASTING_MS = 60_000;
const STUCK_MS = 1_000;

export interface DiskProgress {
  readonly lastSequence: number;
  readonly durableSequence: number;
  /** Whether writes are refused until an overdue fsync ends, be it of the log, the clock's ceiling or the topology. */
  readonly isLogBlocked: boolean;
  /** Identifies the read that has been at the device for the longest. Those of compactions do not count. */
  readonly oldestRead: number | undefined;
}

export class DiskTiming {
  private readonly disk: DiskProgress;
  private readonly probation = new Probation();
  /** The write that is being timed, and how long it has waited while this node was running. */
  private sequence: number | undefined = undefined;
  private writeMs = 0;
  /** The same for a read. */
  private read: number | undefined = undefined;
  private readMs = 0;
  private stalledMs = 0;
  private decayedMs = 0;
  private seenSequence: number;
  private writtenMs = Number.NEGATIVE_INFINITY;
  private laggingSinceMs = 0;

  constructor(disk: DiskProgress) {
    this.disk = disk;
    this.seenSequence = disk.lastSequence;
  }

  /** Whether any write or read waits for the disk. */
  get isAwaited(): boolean {
    return this.isLogAwaited || this.disk.oldestRead !== undefined;
  }

  private get isLogAwaited(): boolean {
    return this.disk.durableSequence < this.disk.lastSequence || this.disk.isLogBlocked;
  }

  get isLagging(): boolean {
    return this.probation.isRunning;
  }

  /** Whether enough time is lost to be worth asking the peers about their disks. */
  get isSuspect(): boolean {
    return this.isSlow && 2 * this.stalledMs >= MIN_STALLED_MS;
  }

  private get waitedMs(): number {
    return Math.max(this.writeMs, this.readMs);
  }

  private get isSlow(): boolean {
    return this.waitedMs >= SLOW_MS;
  }

  /** Whether the disk is lagging and holds up a write right now, so that clients are better off at another node. */
  isStuck(nowMs: number): boolean {
    const isLasting = nowMs - this.laggingSinceMs >= LASTING_MS;
    return this.isLagging && this.writeMs >= (isLasting ? STUCK_MS : SLOW_MS);
  }

  /** Returns the time that the disk has lost recently, or undefined if it is idle. */
  report(nowMs: number): number | undefined {
    this.advance(nowMs);
    return this.isSlow || nowMs - this.writtenMs < IDLE_MS ? Math.round(this.stalledMs) : undefined;
  }

  /** Lets time pass, of which this node has been running for `listenedMs`. */
  age(listenedMs: number, nowMs: number): void {
    const { disk } = this;
    this.advance(nowMs);
    const wasSlow = this.isSlow;
    if (this.sequence !== undefined && (disk.durableSequence < this.sequence || disk.isLogBlocked))
      this.writeMs += listenedMs;
    else {
      this.sequence = this.isLogAwaited ? disk.lastSequence : undefined;
      this.writeMs = 0;
    }
    const { oldestRead } = disk;
    this.readMs = oldestRead !== undefined && oldestRead === this.read ? this.readMs + listenedMs : 0;
    this.read = oldestRead;
    if (this.isSlow) this.stalledMs = Math.min(this.stalledMs + (wasSlow ? listenedMs : this.waitedMs), MAX_STALLED_MS);
    // The peers' disks may be idle by now, which must not clear a disk that still holds up the same operation.
    if (this.waitedMs >= MIN_STALLED_MS) this.probation.renew();
    else this.probation.serve(listenedMs, nowMs);
  }

  /** Takes the peers' answers to `report` since the disk became suspect, and the round trip to the nearest peer. */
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
    if (this.disk.lastSequence !== this.seenSequence) this.writtenMs = nowMs;
    this.seenSequence = this.disk.lastSequence;
    if (!this.isSlow && this.stalledMs > 0) this.stalledMs *= 0.5 ** ((nowMs - this.decayedMs) / HALF_LIFE_MS);
    this.decayedMs = nowMs;
  }
}
