/** Background jobs for a part that is tested without a node. */

import type { Env } from '../../src/env/env.ts';
import { type JobGroup, withJobs } from '../../src/background/scheduler.ts';
import { silent } from './silent-log.ts';

const STILL_CLOCK = { wallMs: () => 0, monotonicUs: () => 0 };

/** Adds a scheduler, and a silent log and a clock that stands still if there are none. */
export function testEnv<E extends Pick<Env, 'timers'>>(
  env: E,
): NoInfer<E> & Pick<Env, 'clock' | 'log'> & { readonly jobs: JobGroup } {
  return withJobs({ clock: STILL_CLOCK, log: silent, ...env });
}
