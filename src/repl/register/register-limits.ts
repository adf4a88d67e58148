/** Timeouts and limits of the proposer (register-core.ts). */

import type { RegisterLimits } from './register-deps.ts';

/** How long one Paxos phase waits for a quorum, in addition to `transferMs`. A slower replica is treated as down. */
export const PHASE_TIMEOUT_MS = 1_000;

/** How long the PREPARE of a no-op write waits for the remaining replicas once a majority has answered. */
export const LAST_REPLICAS_MS = 100;

/** The throughput that is assumed between two nodes that are busy or far apart. */
const SLOW_BYTES_A_MS = 5_000;

/** Returns the extra time that a Paxos phase is allowed for sending this many bytes. It is 0 for nearly all writes. */
export function transferMs(bytes: number): number {
  return Math.floor(bytes / SLOW_BYTES_A_MS);
}

/**
 * The maximum number of writes in one ACCEPT. Their handlers all run in one tick, so this limits how long they block
 * the event loop.
 */
export const MAX_BATCH = 256;

/** The maximum number of pending writes at this coordinator. Further writes are refused before anything is sent. */
export const MAX_CHANGES = 100_000;

/**
 * How often timeouts are checked while writes are in progress. One timer per attempt would cost too much, because each
 * timer would far outlive its attempt and keep the attempt's data in memory.
 */
export const REGISTER_TICK_MS = 4;

/**
 * The first backoff after a refused attempt: about one round trip within a data centre. It doubles up to the maximum.
 */
export const BACKOFF_MS = 1;
export const MAX_BACKOFF_MS = 64;

/**
 * How far a proposer may move its hybrid logical clock ahead to get a ballot above all promises in a slot. Writes of a
 * flush marker or of a lease's journal need such a ballot. The limit is well below the clock skew at which replicas
 * refuse a ballot.
 */
export const MAX_MARK_AHEAD_MS = 64;

/**
 * A replica that has crashed counts its clock's ceiling as promised, which is ahead of all clocks. A proposer that followed
 * it would have its ballots refused by nodes whose clocks are behind. So it does that only after this many refused attempts.
 */
export const CEILING_TRIES = 3;

/** How often a proposer retries without a pause after its ACCEPT was outbid with an unknown outcome. */
export const PROMPT_RETRIES = 1;

export const DEFAULT_LIMITS: RegisterLimits = {
  phaseTimeoutMs: PHASE_TIMEOUT_MS,
  maxBatch: MAX_BATCH,
  maxChanges: MAX_CHANGES,
  tickMs: REGISTER_TICK_MS,
};

/**
 * Returns how long to wait after a refused Paxos attempt. `tries` is the number of earlier refusals, and `chance` is a
 * random number in [0, 1) that adds a jitter of ±50 %.
 *
 * With several data centres, the wait must also let a competing proposer finish its two round trips. So the second
 * refusal adds a random wait of up to two round trips, and later ones up to four. The first refusal adds none, because
 * it usually means only that the ballot was too low.
 */
export function backoffMs(tries: number, chance: number, remoteRttMs = 0): number {
  const remoteMs = 2 * Math.min(tries, 2) * remoteRttMs * chance;
  return Math.min(MAX_BACKOFF_MS, BACKOFF_MS * 2 ** Math.min(tries, 20)) * (0.5 + chance) + remoteMs;
}
