/** The interval of the jobs whose frequency is the directive `hz`. */

import type { Config } from './config.ts';

/** A higher `hz` has no effect, as in Redis. */
const MAX_HZ = 500;

export function hzInterval(config: Config): () => number {
  return () => 1000 / Math.min(config.get('hz'), MAX_HZ);
}
