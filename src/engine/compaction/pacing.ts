/**
 * How hard compaction works: a pure function of its backlog. With little to do it trickles at a low priority, so that
 * reads find the device and the processor free. It speeds up with the backlog, and is at full speed and the usual
 * priority before writers are delayed (write-stall.ts).
 */

import type { StallLimits } from '../write-stall.ts';

/** The words of the memory that the event loop shares with a running compaction. */
export const control = {
  /** Nonzero cancels the job. */
  CANCEL: 0,
  /** KiB written per second at most; 0: no limit. */
  PACE: 1,
  /** The job reports how many records it has read. */
  RECORDS: 2,
} as const;

export function newControl(): Int32Array {
  return new Int32Array(new SharedArrayBuffer(4 * Object.keys(control).length));
}

/** The pace doubles so often on the way to an urgent backlog. */
const DOUBLINGS = 4;

/** Debt takes disk space, so it is urgent at this part of the debt that delays writers. */
const URGENT_DEBT_PART = 1 / 16;

export interface PacingLimits {
  /** The pace without a backlog; 0: compaction is not paced. */
  readonly pacedBytesPerSecond: number;
  readonly picker: { readonly level0Tables: number };
  readonly stall: StallLimits;
}

export interface Pacing {
  /** 0: no limit. */
  readonly bytesPerSecond: number;
  readonly isUrgent: boolean;
  readonly delaysWriters: boolean;
}

/** `stalling` is the backlog of level 0 as writers feel it (`stallingBacklog`). */
export function pacingOf(level0: number, debtBytes: number, limits: PacingLimits, stalling = level0): Pacing {
  const { pacedBytesPerSecond, picker, stall } = limits;
  // Level 0 is urgent halfway between being due and delaying writers.
  const pressure = Math.max(
    (2 * (level0 - picker.level0Tables)) / Math.max(1, stall.slowLevel0 - picker.level0Tables),
    debtBytes / (URGENT_DEBT_PART * stall.slowDebtBytes),
  );
  const delaysWriters = stalling >= stall.slowLevel0 || debtBytes >= stall.slowDebtBytes;
  const isUrgent = pressure >= 1 || delaysWriters;
  return { bytesPerSecond: isUrgent ? 0 : pacedBytesPerSecond * 2 ** (DOUBLINGS * pressure), isUrgent, delaysWriters };
}
