/** Trims a change log to its limits. */

import type { StoredEntry } from './log/change-entry.ts';
import type { ChangeLog } from './log/change-log.ts';

/**
 * A log is trimmed by this share of a limit at once, because each trimming leaves a range delete for readers to pass.
 */
const STEP = 1 / 16;

const MAX_GRACE_MS = 60_000;

/**
 * Gives the time by which entries are judged: one that the node has seen a while ago. When the time steps forward, all
 * entries look old at once, and a connected consumer needs that while to read them.
 */
export class SettledTime {
  private settled = 0;
  private seen: { readonly stamp: number; readonly atMs: number } | undefined = undefined;

  /** `atMs` is the monotonic time at which the stamp is current. */
  follow(stamp: number, atMs: number, retentionMs: number): number {
    const { seen } = this;
    if (seen !== undefined && atMs - seen.atMs < Math.min(MAX_GRACE_MS, retentionMs * STEP)) return this.settled;
    this.seen = { stamp, atMs };
    return (this.settled = seen?.stamp ?? 0);
  }
}

export interface Limits {
  /** These two are in stamps. */
  readonly now: number;
  readonly maxAge: number;
  readonly maxBytes: number;
}

/**
 * Returns the oldest entry that is left. Pass that as `oldest` next time, because a cursor makes the engine sort its
 * memtable. Rejects with an `EngineError`.
 */
export async function trimLog(
  log: ChangeLog,
  oldest: StoredEntry | undefined,
  { now, maxAge, maxBytes }: Limits,
): Promise<StoredEntry | undefined> {
  const first = oldest ?? (await log.find({}));
  const { endOffset } = log;
  if (first === undefined || (now - first.position <= maxAge * (1 + STEP) && endOffset - first.offset <= maxBytes))
    return first;
  const isExcess = ({ position, offset }: StoredEntry): boolean =>
    now - position > maxAge || endOffset - offset > maxBytes * (1 - STEP);
  // A binary search for the last such entry: `low` is the position of one, and there is none above `high`.
  let low = first.position;
  let high = (await log.find({ reverse: true }))?.position ?? low;
  while (low < high) {
    const middle = low + Math.floor((high - low) / 2);
    const entry = await log.find({ after: middle });
    if (entry !== undefined && isExcess(entry)) low = entry.position;
    else high = middle;
  }
  log.trim(low);
  return await log.find({ after: low });
}
