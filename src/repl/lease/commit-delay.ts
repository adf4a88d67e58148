/**
 * The commit delay of a group commit. Senders that were answered together usually send again together, but the first of
 * them would start a small batch, which the others just miss. So a small batch waits briefly for them.
 *
 * A lone sender never waits. Senders that do not come back in time make the delay pause for ever more batches.
 */

import type { Timer } from '../../env/env.ts';
import { LEASE_LIMITS } from './lease-limits.ts';

/** A batch with this many commands has spread its fixed costs. Waiting would only keep the next node idle. */
const LARGE_BATCH = 48;
/** A batch waits for as long as the one before it may still take, and this many times the usual wait. */
const USUAL_WAITS = 2;
const SMOOTHING = 0.1;
const MAX_PAUSE = 256;
/** A wait in vain doubles the next pause, and any other shortens it by this factor. So most waits must succeed. */
const RELIEF = 0.75;

export interface DelayDeps {
  nowMs(): number;
  after(ms: number, run: () => void): Timer;
}

export class CommitDelay<Sender> {
  private readonly deps: DelayDeps;
  private readonly resume: () => void;
  private readonly awaited = new Set<Sender>();
  private startedMs = 0;
  private batchMs = 0;
  private heldMs = 0;
  private usualWaitMs = 0;
  private untilMs = 0;
  private commands = 0;
  private timer: Timer | undefined = undefined;
  private pause = 0;
  private pauseLeft = 0;

  /** `resume` is called when a batch has waited in vain. */
  constructor(deps: DelayDeps, resume: () => void) {
    this.deps = deps;
    this.resume = resume;
  }

  /** Called when a batch starts, before `expect` is called for each of its senders. */
  started(): void {
    if (this.timer !== undefined) {
      this.pause = Math.floor(this.pause * RELIEF);
      this.endWait();
    }
    this.startedMs = this.deps.nowMs();
    this.untilMs = Infinity;
    this.commands = 0;
    if (this.awaited.size > 0) this.awaited.clear();
    if (this.pauseLeft > 0) this.pauseLeft--;
  }

  expect(sender: Sender): void {
    if (this.pauseLeft === 0) this.awaited.add(sender);
  }

  answered(): void {
    const nowMs = this.deps.nowMs();
    this.batchMs += SMOOTHING * (nowMs - this.startedMs - this.batchMs);
    this.untilMs = nowMs + this.limitMs;
  }

  private get limitMs(): number {
    return Math.min(LEASE_LIMITS.commitDelayMs, 1 + Math.ceil(this.batchMs + USUAL_WAITS * this.usualWaitMs));
  }

  arrived(sender: Sender, commands: number): void {
    this.awaited.delete(sender);
    this.commands += commands;
  }

  /** Whether the batch that could start now should wait. */
  holdsBack(): boolean {
    if (this.awaited.size === 0 || this.commands >= LARGE_BATCH) return false;
    if (this.timer !== undefined) return true;
    this.heldMs = this.deps.nowMs();
    if (this.heldMs >= this.untilMs) return false;
    this.timer = this.deps.after(this.limitMs, this.giveUp);
    return true;
  }

  private endWait(): void {
    this.timer?.cancel();
    this.timer = undefined;
    const waitMs = Math.min(LEASE_LIMITS.commitDelayMs, this.deps.nowMs() - this.heldMs);
    this.usualWaitMs += SMOOTHING * (waitMs - this.usualWaitMs);
  }

  private readonly giveUp = (): void => {
    this.endWait();
    this.awaited.clear();
    this.pauseLeft = this.pause = Math.min(MAX_PAUSE, 2 * this.pause + 1);
    this.resume();
  };
}
