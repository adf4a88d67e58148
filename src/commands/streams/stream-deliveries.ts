/**
 * The delivery counter of a pending entry. Clients see a 64-bit integer, which XNACK FATAL sets to its maximum. It is
 * stored as a safe integer, which every release can read and increment: the top of the 64-bit range is moved down to
 * just below 2^53.
 */

import { INT64_MAX } from '../number.ts';

/** How many values at the top of the range are exact. */
const TOP_RANGE = 2 ** 32;

/** The stored form of 2^63 - 1. Earlier releases increment it without a limit, so it leaves room above. */
export const MAX_DELIVERIES = 2 ** 53 - TOP_RANGE;

const MAX_PLAIN = MAX_DELIVERIES - TOP_RANGE;

/** Requires: count >= 0. */
export function storedDeliveries(count: number | bigint): number {
  if (count <= MAX_PLAIN) return Number(count);
  const belowMax = Math.max(Number(INT64_MAX - BigInt(count)), 0);
  return Math.max(MAX_DELIVERIES - belowMax, MAX_PLAIN);
}

export function shownDeliveries(stored: number): number | bigint {
  return stored <= MAX_PLAIN ? stored : INT64_MAX - BigInt(Math.max(MAX_DELIVERIES - stored, 0));
}

export function oneMoreDelivery(stored: number): number {
  return Math.min(stored + 1, MAX_DELIVERIES);
}
