/** The time of day in microseconds, for TIME and MONITOR. */

import type { Clock } from '../env/env.ts';

/** The wall clock is followed at once if it jumps by more than this; otherwise the finer clock is used. */
const WALL_CLOCK_SLACK_US = 2_000;

/** Microseconds since 1970, from the wall clock's milliseconds and the monotonic clock's microseconds. */
export class WallClockUs {
  private readonly clock: Clock;
  private offsetUs: number;

  constructor(clock: Clock) {
    this.clock = clock;
    this.offsetUs = clock.wallMs() * 1000 - clock.monotonicUs();
  }

  now(): number {
    const monotonicUs = this.clock.monotonicUs();
    const wallUs = this.clock.wallMs() * 1000;
    const drift = monotonicUs + this.offsetUs - wallUs;
    if (drift < -WALL_CLOCK_SLACK_US || drift > WALL_CLOCK_SLACK_US) this.offsetUs = wallUs - monotonicUs;
    return monotonicUs + this.offsetUs;
  }
}
