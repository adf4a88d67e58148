/**
 * Holds back the writes of a slot while its flush marker is promised but not yet accepted. The marker's ballot must be
 * above every promise in the slot, so in a busy slot new writes would otherwise outbid the marker every time.
 */

import type { Timer, Timers } from '../../env/env.ts';

/** The longest time for which a slot's writes wait for a promised flush marker. It allows for a few round trips. */
const MAX_WAIT_MS = 25;

interface Queue {
  readonly timer: Timer;
  readonly waiting: (() => void)[];
}

export class MarkQueues {
  private readonly timers: Timers;
  /** The queues by slot. */
  private readonly slots = new Map<number, Queue>();

  constructor(timers: Timers) {
    this.timers = timers;
  }

  /** Whether any slot is waiting for its flush marker. */
  get isOn(): boolean {
    return this.slots.size > 0;
  }

  begin(slot: number): void {
    if (this.slots.has(slot)) return;
    const timer = this.timers.after(MAX_WAIT_MS, () => this.end(slot));
    this.slots.set(slot, { timer, waiting: [] });
  }

  /** Stops holding back the slot's writes, and runs the writes that have waited for the flush marker. */
  end(slot: number): void {
    const queue = this.slots.get(slot);
    if (queue === undefined) return;
    this.slots.delete(slot);
    queue.timer.cancel();
    for (const run of queue.waiting) run();
  }

  /** Returns the queue of writes that wait for the slot's marker, or undefined if no marker is expected. */
  queueOf(slot: number): (() => void)[] | undefined {
    return this.slots.get(slot)?.waiting;
  }

  /** Cancels the timers. Waiting writes are never run. */
  close(): void {
    for (const { timer } of this.slots.values()) timer.cancel();
  }
}
