/** How long a part waits before it tries again. The delay depends on who waits and for what, not on the part. */

export const retryMs = {
  /** A client awaits the outcome, and the obstacle is usually gone within a round trip. */
  REQUEST: 10,
  /** A step of a protocol between members, such as a move, holds up its next steps. */
  STEP: 50,
  /** A node fetches state that it has missed. */
  CATCH_UP: 100,
  /** The receiver has refused a message or is not reachable, but may be starting. */
  DELIVERY: 250,
  /** Nobody awaits the work, or another event usually triggers it earlier. */
  UPKEEP: 500,
  /** A server or a disk has failed, which lasts seconds at least. */
  OUTAGE: 1_000,
} as const;

/** A delay that doubles with each consecutive failure. */
export class Backoff {
  private readonly firstMs: number;
  private readonly maxMs: number;
  private nextMs: number;

  constructor({ firstMs, maxMs }: { readonly firstMs: number; readonly maxMs: number }) {
    this.firstMs = firstMs;
    this.maxMs = maxMs;
    this.nextMs = firstMs;
  }

  /** Counts a failure, and returns how long to wait. */
  next(): number {
    const delayMs = this.nextMs;
    this.nextMs = Math.min(2 * delayMs, this.maxMs);
    return delayMs;
  }

  reset(): void {
    this.nextMs = this.firstMs;
  }
}
