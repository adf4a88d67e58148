/** The limits of gathering, each with its reason. Simulations change them, so that it happens often. */

export const gatherLimits = {
  /** The rebalancer collects the samples of this time in one window, and decides as often. */
  windowMs: 2_000,
  /** Each node reports its samples at this interval. */
  reportMs: 500,
  /** A window ends early once one slot has had this many transactions, since those would take locks until the decision. */
  busyCount: 100,
  /** A decision rests on this many windows, all of which follow the last moves. */
  windows: 6,
  /** A slot is steady if it occurs in this many of them. The slot of a short job's own key does not. */
  steadyWindows: 4,
  /** Fewer transactions a second cost too little to be worth a move, or an operator's attention. */
  minPerSecond: 10,
  /** A group with more of its transactions on unsteady slots would keep taking locks, which hold up its lease. */
  maxStrayShare: 0.25,
  /** A larger group is no longer a few busy keys, and one replica set should not get all its load. */
  maxGroupSlots: 128,
};

export function reportIntervalMs(): number {
  return Math.min(gatherLimits.reportMs, gatherLimits.windowMs);
}

/** A node keeps this many transactions for one report. A group of the largest size then shows each slot a few times. */
export const MAX_SAMPLES = 512;

/** A transaction with more keys is bulk work, and is not sampled. */
export const MAX_SAMPLED_KEYS = 64;
