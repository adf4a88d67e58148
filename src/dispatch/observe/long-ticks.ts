/** The latest long ticks of the event loop, for LATENCY TICKS. Every request that arrives during one waits for its end. */

import type { CauseKind } from '../../util/activity.ts';
import type { LongTick } from '../../env/env.ts';

const KEPT_TICKS = 128;

export interface LoggedTick extends LongTick {
  /** Seconds since 1970. */
  readonly time: number;
  /** What has taken most of the tick. `kind` and `name` say what the node was doing meanwhile. */
  readonly cause: CauseKind;
}

export class LongTicks {
  /** The time of all long ticks since the start, by cause. */
  readonly totalUs = new Map<CauseKind, number>();
  /** Oldest first. */
  private kept: LoggedTick[] = [];

  record(tick: LongTick, time: number): LoggedTick {
    const cause = causeOf(tick);
    this.totalUs.set(cause, (this.totalUs.get(cause) ?? 0) + tick.us);
    const logged = { ...tick, time, cause };
    if (this.kept.push(logged) > KEPT_TICKS) this.kept.shift();
    return logged;
  }

  /** Newest first. */
  latest(count: number): LoggedTick[] {
    return this.kept.toReversed().slice(0, count);
  }

  /** Returns how much of this span of the monotonic clock the long ticks have taken. */
  overlapUs(fromUs: number, toUs: number): number {
    const partOf = ({ startUs, us }: LongTick): number => Math.min(toUs, startUs + us) - Math.max(fromUs, startUs);
    return this.kept.reduce((sum, tick) => sum + Math.max(0, partOf(tick)), 0);
  }

  reset(): void {
    this.kept = [];
  }
}

/** A collection that has lost its processor counts in both figures, so the wait is tested first. */
function causeOf({ us, processorWaitUs, collectionUs, kind }: LongTick): CauseKind {
  if (2 * processorWaitUs > us) return 'processor';
  return 2 * collectionUs > us - processorWaitUs ? 'garbage-collection' : kind;
}
