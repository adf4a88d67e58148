/**
 * A message about a lease may overtake the topology that has caused it. Without that topology, a replica would hold or
 * compare other slots than the candidate, and a leaseholder would not know that its lease should go on in a new journal.
 */

import { monotonicMs } from '../../env/env.ts';
import type { LeaseDeps } from './lease-deps.ts';
import { LEASE_LIMITS } from './lease-limits.ts';

/** Calls `run` as soon as this node has the epoch, or with false after a short wait. */
export function whenInEpoch(
  { env, view }: Pick<LeaseDeps, 'env' | 'view'>,
  epoch: number,
  run: (isThere: boolean) => void,
): void {
  const untilMs = monotonicMs(env.clock) + LEASE_LIMITS.epochWaitMs + 2 * view.remoteRttMs();
  const check = (): void => {
    const isThere = (view.topology?.epoch ?? 0) >= epoch;
    if (isThere || monotonicMs(env.clock) >= untilMs) run(isThere);
    else env.timers.after(1, check);
  };
  check();
}
