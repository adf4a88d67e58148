/**
 * A stored time is not negative, and has eight big-endian bytes: an f64, or if it is wide, a one and its 63 bits.
 * Release 53a3ffc2 would take a wide time for a negative double, so storing one needs the feature `wide-timestamps`.
 */

import type { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { clampToSafe, narrow } from '../../util/integer-text.ts';
import { requireFeature } from '../features.ts';
import { isWide, MAX_TIME, type Time } from './time.ts';

export const WIDE_TIMESTAMPS = 'wide-timestamps';

const WIDE_BIT = 1n << 63n;

const scratch = new DataView(new ArrayBuffer(8));
const scratchBytes = new Uint8Array(scratch.buffer);

/** Writes to the first eight bytes of the target. */
export function setTime(target: DataView, time: Time): void {
  if (isWide(time)) target.setBigUint64(0, WIDE_BIT | time);
  else target.setFloat64(0, time);
}

export function writeTime(out: ByteWriter, time: Time): ByteWriter {
  setTime(scratch, time);
  return out.raw(scratchBytes);
}

export function readTime(from: ByteReader): Time {
  scratch.setUint32(0, from.u32());
  scratch.setUint32(4, from.u32());
  return scratch.getInt8(0) < 0 ? narrow(scratch.getBigUint64(0) & MAX_TIME) : scratch.getFloat64(0);
}

/** Returns a timestamp that is about to be stored. Throws `Miss` and `CommandError`. */
export function admitTime(view: View, time: Time): Time {
  if (isWide(time)) requireFeature(view, WIDE_TIMESTAMPS);
  return time;
}

/**
 * Like `admitTime`, for a setting such as the retention. Release 53a3ffc2 accepts a wide one and clamps it, so the same
 * happens while the feature is held back.
 */
export function admitSetting(view: View, time: Time): Time {
  return isWide(time) && view.keyspace.features.isAvailable(WIDE_TIMESTAMPS)
    ? admitTime(view, time)
    : clampToSafe(time);
}
