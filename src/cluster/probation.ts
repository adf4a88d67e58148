/** The time for which a late node must be prompt before it stops being late (docs/design/hedging.md). */

/** The time doubles if the node is late again within `RELAPSE_MS`. */
const MIN_PROBATION_MS = 500;
const MAX_PROBATION_MS = 4_000;
const RELAPSE_MS = 2_000;

export class Probation {
  isRunning = false;
  private lengthMs = MIN_PROBATION_MS;
  private leftMs = 0;
  private endedMs = Number.NEGATIVE_INFINITY;

  /** Requires: not `isRunning`. */
  begin(nowMs: number): void {
    const isRelapse = nowMs - this.endedMs < RELAPSE_MS;
    this.lengthMs = isRelapse ? Math.min(2 * this.lengthMs, MAX_PROBATION_MS) : MIN_PROBATION_MS;
    this.isRunning = true;
    this.renew();
  }

  /** Starts a running probation over. */
  renew(): void {
    this.leftMs = this.lengthMs;
  }

  /** Counts time in which the node has been prompt. */
  serve(promptMs: number, nowMs: number): void {
    if (!this.isRunning) return;
    this.leftMs -= promptMs;
    if (this.leftMs > 0) return;
    this.isRunning = false;
    this.endedMs = nowMs;
  }
}
