/**
 * Timestamps and durations, which have 63 bits. A time is a number whenever it is a safe integer, and otherwise a bigint,
 * which is called wide. So comparisons, sets and maps are exact, and only arithmetic needs these functions.
 * The infinities stand for open ends.
 */

import { INT64_MAX, narrow } from '../../util/integer-text.ts';

export type Time = number | bigint;

export const MAX_TIME = INT64_MAX;

export function isWide(time: Time): time is bigint {
  return typeof time === 'bigint';
}

/** It avoids comparing a number with a bigint, which is slow. Requires: the time is finite. */
export function isTooLate(time: Time): boolean {
  return isWide(time) && time > MAX_TIME;
}

export function plus(a: Time, b: Time): Time {
  if (typeof a === 'number' && typeof b === 'number' && Math.abs(a + b) <= Number.MAX_SAFE_INTEGER) return a + b;
  return isInfinite(a) || isInfinite(b) ? Number(a) + Number(b) : narrow(BigInt(a) + BigInt(b));
}

export function minus(a: Time, b: Time): Time {
  if (typeof a === 'number' && typeof b === 'number' && Math.abs(a - b) <= Number.MAX_SAFE_INTEGER) return a - b;
  return plus(a, -b);
}

function isInfinite(time: Time): boolean {
  return typeof time === 'number' && !Number.isFinite(time);
}

/** The result is not negative. Requires: the duration is positive. */
export function modulo(time: Time, duration: Time): Time {
  const rest = isWide(time) || isWide(duration) ? narrow(BigInt(time) % BigInt(duration)) : time % duration;
  return rest < 0 ? plus(rest, duration) : rest;
}

/** Rounds down. */
export function half(duration: Time): Time {
  return isWide(duration) ? narrow(duration >> 1n) : Math.floor(duration / 2);
}

/** The time between two timestamps as a double, for calculations with values. */
export function elapsed(from: Time, to: Time): number {
  return Number(minus(to, from));
}

export function minTime(a: Time, b: Time): Time {
  return a < b ? a : b;
}

export function maxTime(a: Time, b: Time): Time {
  return a > b ? a : b;
}

/** Returns the nearest valid timestamp. Requires: the time is finite. */
export function clampTime(time: Time): Time {
  return isTooLate(time) ? MAX_TIME : maxTime(time, 0);
}

/** Returns the time before which samples are past the retention. */
export function horizonOf(newest: Time, retentionMs: Time): Time {
  return retentionMs === 0 ? 0 : maxTime(minus(newest, retentionMs), 0);
}
