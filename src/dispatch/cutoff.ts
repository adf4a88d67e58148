/** Chooses the timestamp that separates the writes before a command from those after it (docs/design/deletion.md). */

import { sleep, type Timers } from '../env/env.ts';
import { type Hlc, MAX_AHEAD_MS, STAMPS_PER_MS } from '../keyspace/versions/hlc.ts';
import { STAMP_MS } from '../repl/register/ballot-cache.ts';

const WAIT_MS = 2 * MAX_AHEAD_MS + STAMP_MS;

/**
 * Writes that ended before the call are at or below the result, and those that begin after it resolves are above.
 * With several clocks that takes a wait, like Spanner's commit wait: one may be ahead, another behind, and a write may
 * use a ballot that was issued a little earlier.
 */
export async function takeCutoff(hlc: Hlc, timers: Timers, isShared: boolean): Promise<number> {
  const now = hlc.next();
  if (!isShared) return now;
  await sleep(timers, hlc.aheadMs + WAIT_MS);
  // Stamps that have a lead run slower than the timer.
  if (hlc.ageMs(now) < WAIT_MS) await sleep(timers, 2 * Math.min(WAIT_MS - hlc.ageMs(now), WAIT_MS));
  return now + MAX_AHEAD_MS * STAMPS_PER_MS;
}
