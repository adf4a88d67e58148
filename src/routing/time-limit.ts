/** Tells when scripts, the commands of an EXEC, or slices that are tried have taken too long for a path that other clients share. */

import type { Machine } from '../dispatch/machine.ts';
import type { Clock } from '../env/env.ts';

/** A run that is given up is made again in parts, so a limit near the usual time of a script would only add work. */
const LIMIT_US = 15_000;

/** Most runs end sooner, and need no look at the processor's time. */
const BRIEF_US = 2_000;

export class TimeLimit {
  private readonly machine: Pick<Machine, 'cpu'>;
  private readonly clock: Clock;
  private startUs: number | undefined = undefined;
  /** The processor's time when the run had lasted `BRIEF_US`. */
  private cpuUs: number | undefined = undefined;

  constructor(machine: Pick<Machine, 'cpu'>, clock: Clock) {
    this.clock = clock;
    this.machine = machine;
  }

  clear(): void {
    this.startUs = this.cpuUs = undefined;
  }

  /** The time counts from the first call. Time in which the process did not run would only add load to a busy machine. */
  isOver(nowUs = this.clock.monotonicUs()): boolean {
    const elapsedUs = nowUs - (this.startUs ??= nowUs);
    if (elapsedUs < BRIEF_US) return false;
    this.cpuUs ??= this.usedUs();
    if (elapsedUs < LIMIT_US) return false;
    const usedUs = this.usedUs();
    // Not every machine reports that time.
    return usedUs === 0 || usedUs - this.cpuUs >= LIMIT_US - BRIEF_US;
  }

  private usedUs(): number {
    const { userUs, systemUs } = this.machine.cpu();
    return userUs + systemUs;
  }
}
