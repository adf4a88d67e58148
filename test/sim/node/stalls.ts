/** Stops every node again and again for a moment, as a machine with too few cores does. So each in turn becomes late. */

import type { EventLoop } from '../event-loop.ts';
import type { Prng } from '../prng.ts';
import type { Machine } from './machine.ts';

/** This is long enough to be late, and too short for the failure detector. */
const MAX_STALL_MS = 150;
const MAX_RUN_MS = 250;

export class Stalls {
  private readonly machines: readonly Machine[];
  private isOver = false;

  constructor({ loop, machines }: { readonly loop: EventLoop; readonly machines: readonly Machine[] }, random: Prng) {
    this.machines = machines;
    const life = loop.life();
    const run = (machine: Machine): void => {
      machine.resume();
      life.after(random.next() * MAX_RUN_MS, () => stall(machine));
    };
    const stall = (machine: Machine): void => {
      if (this.isOver) return;
      machine.pause();
      life.after(random.next() * MAX_STALL_MS, () => run(machine));
    };
    for (const machine of machines) run(machine);
  }

  end(): void {
    this.isOver = true;
    for (const machine of this.machines) machine.resume();
  }
}
