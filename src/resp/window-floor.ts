/**
 * The least window of admission control (admission.ts). It keeps an idle node ready for a burst. But in a cluster that gets
 * too little processor time, even that many commands take seconds, and run into the timeouts between nodes.
 *
 * Invariant: it shrinks only while the bus itself is slow. Commands that wait for locks or disks must not keep others out.
 */

export const USUAL_FLOOR = 64;

/** With fewer commands in flight, a node would mostly wait for its peers, and their batches would be too small. */
export const LOWEST_FLOOR = 16;

/** The floor is what the node completes in this many times the target latency, and is reviewed as often. */
export const FLOOR_TARGETS = 5;

/** Nodes of one data centre that take this long to answer a PING are waiting for a processor. */
export const STARVED_RTT_MS = 25;

export class WindowFloor {
  size = USUAL_FLOOR;
  /** The commands that have ended since the last review. */
  completed = 0;
  private sinceUs = 0;
  private readonly nearRttMs: () => number;

  constructor(nearRttMs: () => number) {
    this.nearRttMs = nearRttMs;
  }

  get isLowered(): boolean {
    return this.size < USUAL_FLOOR;
  }

  /** `busyFlows` counts the connections that have commands in flight, or wait for a turn. */
  review(nowUs: number, targetMs: number, busyFlows: number): void {
    const periods = (nowUs - this.sinceUs) / (1000 * FLOOR_TARGETS * targetMs);
    if (periods < 1) return;
    const sustained = Math.floor(this.completed / periods);
    this.completed = 0;
    this.sinceUs = nowUs;
    if (2 * busyFlows < this.size || sustained >= USUAL_FLOOR) this.size = USUAL_FLOOR;
    else if (this.nearRttMs() < STARVED_RTT_MS) this.size = Math.min(USUAL_FLOOR, 2 * this.size);
    else this.size = Math.max(LOWEST_FLOOR, sustained);
  }
}
