/** Resolves the uncertain outcome of a write that this node has proposed itself (repl/forwarding/own-runs.ts). */

import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import type { Forwarder } from '../repl/forwarding/forward.ts';
import type { OwnRun } from '../repl/forwarding/own-runs.ts';

/**
 * Finds out which execution of a write's handler, among `runs`, took effect, and returns it. If none did, returns
 * `again`, or `no-quorum` once the deadline has passed. Returns `uncertain` if the search cannot tell. The caller
 * passes undefined for `runs` if no execution changed anything, and the write then certainly had no effect.
 */
export async function findOwnOutcome<T>(
  { coordinator, forwarder }: { readonly coordinator: Coordinator; readonly forwarder: Forwarder },
  runs: OwnRun<T> | undefined,
  deadlineMs: number,
): Promise<OwnRun<T> | 'again' | 'no-quorum' | 'uncertain'> {
  const outcome = runs === undefined ? 'not-applied' : await forwarder.outcomes?.ofOwn(runs, deadlineMs);
  if (typeof outcome === 'object') return outcome.result;
  if (outcome !== 'not-applied') return 'uncertain';
  return coordinator.nowMs() < deadlineMs ? 'again' : 'no-quorum';
}
