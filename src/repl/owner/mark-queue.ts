/**
 * Holds back changes of a slot's rows while the slot's flush mark is promised but not set: its ballot must be above
 * every promise of the slot, so in a busy slot it would be refused for ever.
 */

import type { Timer, Timers } from '../../env/env.ts';

/** How long they wait at most: a few round trips. */
const MAX_WAIT_MS = 25;

interface Queue {
  readonly timer: Timer;
  readonly waiting: (() => void)[];
}

export class MarkQueues {
  private readonly timers: Timers;
  /** By slot. */
  private readonly slots = new Map<number, Queue>();

  constructor(timers: Timers) {
    this.timers = timers;
  }

  /** Whether some slot's mark is on its way. */
  get isOn(): boolean {
    return this.slots.size > 0;
  }

  begin(slot: number): void {
    if (this.slots.has(slot)) return;
    const timer = this.timers.after(MAX_WAIT_MS, () => this.end(slot));
    this.slots.set(slot, { timer, waiting: [] });
  }

  /** Runs what waits. */
  end(slot: number): void {
    const queue = this.slots.get(slot);
    if (queue === undefined) return;
    this.slots.delete(slot);
    queue.timer.cancel();
    for (const run of queue.waiting) run();
  }

  /** The changes that wait for the slot's mark; undefined: none is on its way. */
  queueOf(slot: number): (() => void)[] | undefined {
    return this.slots.get(slot)?.waiting;
  }

  /** Waiting changes are dropped. */
  close(): void {
    for (const { timer } of this.slots.values()) timer.cancel();
  }
}
