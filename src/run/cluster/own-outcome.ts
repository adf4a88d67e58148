/** Resolves the uncertain outcome of a write that this node has proposed itself (repl/forwarding/own-runs.ts). */

import type { Reply } from '../../commands/reply.ts';
import type { Coordinator } from '../../repl/coordinator/coordinator.ts';
import type { Forwarder } from '../../repl/forwarding/forward.ts';
import type { OwnRun } from '../../repl/forwarding/own-runs.ts';
import type { Note } from '../pubsub/notify-events.ts';

/** The result of running a command on one key. */
export interface RowResult {
  readonly reply: Reply;
  readonly notes: readonly Note[];
}

/**
 * Returns the run that took effect, or `again` if none did and there is time to retry. `runs` is undefined if no run
 * has changed anything, and then the outcome is never uncertain.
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
