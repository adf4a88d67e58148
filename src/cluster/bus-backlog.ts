/**
 * Keeps a peer that reads slowly from falling far behind (docs/design/overload.md).
 *
 * A majority of replicas can answer without the slowest one, so nothing else limits what is sent to it. Its socket buffers
 * would fill with many seconds of requests. Gossip and the answers to its own requests would wait behind them, and it
 * would look dead. So a busy connection is probed with pings, whose answers tell how far the peer has read. Once a probe
 * is overdue, the peer is *slow*, and may have only as many unread bytes as it reads in `TARGET_LAG_MS`.
 *
 * All times are in listening time (bus-silence.ts), so a pause of this node does not make its peers slow.
 */

import { allowanceMs, UNHEALTHY_MS } from './bus-silence.ts';

/** A probe is sent once this many bytes are not known to be read. A slow peer may always have this many unread. */
export const MIN_UNREAD_BYTES = 32 * 1024;

/** How far behind a slow peer may be, in addition to two round trips. This is well within the timeout of a Paxos phase. */
export const TARGET_LAG_MS = 200;

/** A peer stops being slow when it has kept up for this long. */
export const RECOVERED_AFTER_MS = 5_000;

export class Backlog {
  private sentBytes = 0;
  private readBytes = 0;
  /** The unanswered probe, and the number of bytes that were sent before it. */
  private probe: { readonly sinceMs: number; readonly afterBytes: number } | undefined = undefined;
  private shortestRttMs = Infinity;
  /** Infinity unless the peer is slow. */
  private limitBytes = Infinity;
  private lastFullMs = 0;

  get isSlow(): boolean {
    return this.limitBytes !== Infinity;
  }

  /** Whether the peer has as much to read as it may have. */
  get isFull(): boolean {
    return this.sentBytes - this.readBytes >= this.limitBytes;
  }

  /** Records a round-trip time. The shortest one is the peer's distance, without any backlog. */
  measured(rttMs: number): void {
    this.shortestRttMs = Math.min(this.shortestRttMs, rttMs);
  }

  sent(bytes: number): void {
    this.sentBytes += bytes;
  }

  /** Called regularly. If it returns true, the caller must send a probe, and call `answered` when that has ended. */
  round(nowMs: number): boolean {
    const { probe } = this;
    if (probe !== undefined && !this.isSlow && nowMs - probe.sinceMs >= UNHEALTHY_MS + this.distanceMs) {
      this.limitBytes = MIN_UNREAD_BYTES;
    }
    if (this.isFull) this.lastFullMs = nowMs;
    else if (nowMs - this.lastFullMs >= RECOVERED_AFTER_MS) this.limitBytes = Infinity;
    if (probe !== undefined || this.sentBytes - this.readBytes < MIN_UNREAD_BYTES) return false;
    this.probe = { sinceMs: nowMs, afterBytes: this.sentBytes };
    return true;
  }

  answered(nowMs: number): void {
    const { probe } = this;
    if (probe === undefined) return;
    const rttMs = nowMs - probe.sinceMs;
    if (this.isSlow) {
      // The limit at most doubles, because a short probe says little about the peer's rate.
      const factor = Math.min(2, (TARGET_LAG_MS + this.distanceMs) / Math.max(1, rttMs));
      const fitting = Math.max(MIN_UNREAD_BYTES, factor * (probe.afterBytes - this.readBytes));
      this.limitBytes = factor < 1 ? fitting : Math.max(this.limitBytes, fitting);
    }
    this.readBytes = probe.afterBytes;
    this.probe = undefined;
  }

  private get distanceMs(): number {
    return 2 * allowanceMs(this.shortestRttMs);
  }
}
