/**
 * Tells the gap that a restore leaves in the archive from the gaps that mean a fault. No moment at which the cluster is
 * loading can be restored, but no client writes then either, so nothing is lost.
 */

/** How far the archive may lag when a restore begins, and how long it may take to resume afterwards. */
const LAG_MS = 60_000;
const RESUME_MS = 10_000;

/** What the archiver has last reported: its newest moment, and the end of its last gap. */
interface Reported {
  readonly toMs: number;
  readonly lastGapMs: number;
}

/** The time for which a restore has kept clients out. */
export interface Outage {
  readonly fromMs: number;
  /** Equal to `fromMs` until the restore has ended. */
  readonly toMs: number;
  /** The end of the last unplanned gap before it, or 0. */
  readonly earlierGapMs: number;
}

/** Returns the outage to remember when a restore begins. It is undefined if the archive is failing already. */
export function beginOutage(last: Outage | undefined, archive: Reported, nowMs: number): Outage | undefined {
  // A restore that is cancelled and begun again at once may leave one gap or two.
  if (last !== undefined && nowMs <= last.toMs + RESUME_MS) return last;
  if (nowMs - archive.toMs > LAG_MS) return undefined;
  return { fromMs: nowMs, toMs: nowMs, earlierGapMs: lastUnplannedGapMs(last, archive) };
}

export function lastUnplannedGapMs(outage: Outage | undefined, { lastGapMs }: Reported): number {
  const isPlanned = outage !== undefined && outage.fromMs <= lastGapMs && lastGapMs <= outage.toMs + RESUME_MS;
  return isPlanned ? outage.earlierGapMs : lastGapMs;
}
