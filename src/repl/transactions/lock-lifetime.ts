/** How long a transaction may hold its locks undecided, before other nodes abort it. */

import type { RowLock } from '../../keyspace/state/row-lock.ts';
import { msOfStamp } from '../../keyspace/versions/hlc.ts';

/**
 * The lifetime of a first attempt, which doubles with each retry. It matters only if the transaction's node seems well,
 * and so it allows for long scripts and for waits at other locks.
 */
export const LOCK_MS = 500;
export const MAX_LOCK_MS = 32 * LOCK_MS;

/**
 * How many round trips between data centres one step of two-phase commit may take: one to forward it to the row's
 * coordinator, one for PREPARE and one for ACCEPT.
 */
export const STEP_ROUND_TRIPS = 3;

/** A transaction holds its locks for two steps before it is decided, and may wait for a third. */
export function firstLifetimeMs(remoteRttMs: number): number {
  return LOCK_MS + 3 * STEP_ROUND_TRIPS * remoteRttMs;
}

/** A transaction begins attempts that yield for this share of its time, but for no longer than `MAX_PATIENT_MS`. */
const PATIENT_SHARE = 0.4;
const MAX_PATIENT_MS = 8 * LOCK_MS;

/** A lock with a longer lifetime does not yield. Nodes of earlier releases judge it by the same figure. */
const MAX_YIELDING_MS = 12 * LOCK_MS;

/**
 * Returns the lifetime of the attempt after an aborted one. A node that stalls again and again loses many attempts within a
 * second, and would then hold up the clients of the others. So its locks yield for a share of the request's time.
 * A node that is always slow needs the rest to end its last such attempt, and to make one that is left alone.
 */
export function nextLifetimeMs(lifetimeMs: number, spentMs: number, leftMs: number): number {
  const doubledMs = Math.min(2 * lifetimeMs, MAX_LOCK_MS);
  if (spentMs >= Math.min(PATIENT_SHARE * (spentMs + leftMs), MAX_PATIENT_MS))
    return Math.max(doubledMs, 2 * MAX_PATIENT_MS);
  return doubledMs < MAX_YIELDING_MS ? doubledMs : lifetimeMs;
}

/**
 * Whether the transaction may be aborted merely because its node is late. A long script makes its own node late, so after
 * a while it is left to finish. An upload has the longest lifetime from the start.
 */
export function yieldsWhenLate({ id, deadlineMs }: RowLock): boolean {
  return deadlineMs - msOfStamp(id.stamp) < MAX_YIELDING_MS;
}
