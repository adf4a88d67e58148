/** How long a coordinator of changes waits, and how much it does at a time. */

import type { RegisterLimits } from './register-deps.ts';

/** How long one phase waits for a quorum, besides `transferMs`. An owner that answers later is as good as gone. */
export const PHASE_TIMEOUT_MS = 1_000;

/** How long a repair waits for the owners beyond a majority. */
export const LAST_OWNERS_MS = 100;

/** Throughput assumed between two nodes that are busy or far apart. */
const SLOW_BYTES_A_MS = 5_000;

/** How much longer a phase may take that sends this many bytes; 0 for nearly all. */
export function transferMs(bytes: number): number {
  return Math.floor(bytes / SLOW_BYTES_A_MS);
}

/** Changes in one ACCEPT: bounds the turn in which their handlers run. */
export const MAX_BATCH = 256;

/** Changes that wait or run at this coordinator; more are refused before anything is sent. */
export const MAX_CHANGES = 100_000;

/**
 * How often timeouts are checked while anything is under way. A timer for each attempt would outlive it by far and
 * keep all it holds in memory: at 60,000 changes a second that was most of the cost.
 */
export const REGISTER_TICK_MS = 4;

/** First wait after a refused attempt: about one round trip within a data centre. It doubles up to the longest. */
export const BACKOFF_MS = 1;
export const MAX_BACKOFF_MS = 64;

/** How far ahead of the clock the ballot of a flush mark may go: well below what others refuse. */
export const MAX_MARK_AHEAD_MS = 64;

export const DEFAULT_LIMITS: RegisterLimits = {
  phaseTimeoutMs: PHASE_TIMEOUT_MS,
  maxBatch: MAX_BATCH,
  maxChanges: MAX_CHANGES,
  tickMs: REGISTER_TICK_MS,
};

/** Wait before attempt `tries` + 1; `chance` in [0, 1) spreads it between half and one and a half times the mean. */
export function backoffMs(tries: number, chance: number): number {
  return Math.min(MAX_BACKOFF_MS, BACKOFF_MS * 2 ** Math.min(tries, 20)) * (0.5 + chance);
}
