/** Periodic work whose frequency is the directive `hz`. */

import type { Config } from '../config/config.ts';
import type { Env, Timer } from '../env/env.ts';

/** A higher `hz` has no effect, as in Redis. */
const MAX_HZ = 500;

export function everyHz({ timers }: Env, config: Config, work: () => void): Timer {
  let timer: Timer | undefined;
  let isCancelled = false;
  config.follow('hz', (hz) => {
    timer?.cancel();
    if (!isCancelled) timer = timers.every(1000 / Math.min(hz, MAX_HZ), work);
  });
  return {
    cancel() {
      isCancelled = true;
      timer?.cancel();
    },
  };
}
