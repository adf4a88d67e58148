/** Finds the load that this machine sustains, so that an error is the cluster's fault and not that of an overloaded test. */

import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Site } from './site.ts';

/** A soak begins at this pace, since nodes are slowest before their code is optimized. */
const LEAST = 0.1;
const MOST = 2;
const INTERVAL_MS = 6_000;

/** The veteran's event loop should run, or wait for a core, for this share of the time. The rest is left for peaks. */
const TARGET_BUSY = 0.4;

/** The steps are damped, because bursts and tools make one interval unlike the next. */
export function nextPace(pace: number, busy: number): number {
  const factor = Math.min(1.2, Math.sqrt(TARGET_BUSY / busy));
  return Math.min(MOST, Math.max(LEAST, pace * factor));
}

/** The time for which the main thread has run or waited for a core. */
function busyMsOf(pid: number): number {
  const [runNs, waitNs] = readFileSync(`/proc/${pid}/schedstat`, 'latin1').split(' ');
  return (Number(runNs) + Number(waitNs)) / 1e6;
}

export class Pace {
  /** The pauses of clients and chores are divided by this. */
  value: number;
  private isHeld: boolean;

  constructor(fixed: number | undefined) {
    this.value = fixed ?? LEAST;
    this.isHeld = fixed !== undefined;
  }

  /** Adjusts the pace until it is held. */
  async adjust({ veteran, timeline }: Site): Promise<void> {
    while (!this.isHeld) {
      const pid = veteran.isUp ? veteran.pid : undefined;
      const [sinceMs, busyMs] = [performance.now(), pid === undefined ? 0 : busyMsOf(pid)];
      await sleep(INTERVAL_MS);
      if (!veteran.isUp || veteran.pid !== pid) continue;
      const next = nextPace(this.value, (busyMsOf(veteran.pid) - busyMs) / (performance.now() - sinceMs));
      // Clients that wait for a fault or a restore to end only make the machine seem idle.
      if (next < this.value || !timeline.wasDisturbed(sinceMs, ['restore'])) this.value = next;
    }
    timeline.note(`the pace stays at ${this.value.toFixed(2)}`);
  }

  /** Resources can be compared over time only under a steady load. */
  hold(): void {
    this.isHeld = true;
  }
}
