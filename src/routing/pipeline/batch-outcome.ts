/**
 * Decides what the commands of one line are told when a fault has hit their batch. A command may run again only if it
 * has had no effect and no later write may have had one, since it would otherwise take effect out of order.
 */

import { failureText, readFailureText } from '../../commands/errors-cluster.ts';
import { failedRun, type Run } from '../../dispatch/effects/run.ts';
import type { Fate } from '../../repl/batch/batch-row.ts';
import type { AnyCommand } from '../../dispatch/client.ts';

export interface RanCommand {
  readonly rows: readonly { readonly fate: Fate }[];
  /** Whether it is a write that has changed its only row. */
  readonly hasChanged: boolean;
}

export type Verdict = 'reply' | 'no-quorum' | 'uncertain';

/** Returns the number of commands up to the last write that has, or may have, taken effect. */
export function fixedCount(commands: readonly RanCommand[]): number {
  return commands.findLastIndex(({ rows, hasChanged }) => hasChanged && rows[0]?.fate !== 'void') + 1;
}

/** Returns a verdict for each of the first commands. The others run again. */
export function verdictsOf(commands: readonly RanCommand[]): Verdict[] {
  const fixed = fixedCount(commands);
  const verdicts: Verdict[] = [];
  let isIntact = true;
  for (const { rows, hasChanged } of commands) {
    const at = verdicts.length;
    const isOrdered = rows.every(({ fate }) => fate === 'ordered');
    isIntact &&= isOrdered;
    if (!isIntact && at >= fixed) break;
    // A write that has taken effect late is still in order if nothing on another key has followed it.
    const isLast = (): boolean => commands.slice(at, fixed).every((each) => each.rows.every((row) => row === rows[0]));
    if (isOrdered || (rows[0]?.fate === 'applied' && isLast())) verdicts.push('reply');
    else verdicts.push(hasChanged && rows[0]?.fate !== 'void' ? 'uncertain' : 'no-quorum');
  }
  return verdicts;
}

/** Returns the error for a command that has failed, and counts it. */
export function failureRun(
  { access }: AnyCommand,
  verdict: Verdict,
  counts: { uncertain: number; noQuorum: number },
): Run {
  const failure = verdict === 'uncertain' ? verdict : 'no-quorum';
  counts[failure === 'uncertain' ? failure : 'noQuorum']++;
  return failedRun(access === 'read' ? readFailureText(failure) : failureText(failure));
}
