/**
 * Decides how much of the time background jobs may take while clients are served (docs/design/background.md). The share
 * grows while clients notice nothing, and is halved when they do. This is a pure state machine.
 */

export const MIN_SHARE = 0.1;
export const FIRST_SHARE = 0.2;
export const MAX_SHARE = 0.75;
const GROWTH = 1.25;

/** Waits have grown if they exceed the usual ones by this factor, and by this much besides. */
const TOLERATED_FACTOR = 1.5;
const TOLERATED_US = 1_000;

/** The weight of one period in the usual wait. */
const SMOOTHING = 0.1;

/** The event loop must have this much of the time to spare, and may wait for a processor for no more than this. */
const MIN_IDLE_SHARE = 0.1;
const MAX_PROCESSOR_WAIT_SHARE = 0.15;

/** What happened during one period of about a tenth of a second. */
export interface Period {
  /** The root mean square of the times that clients have waited for replies. Undefined if there were none. */
  readonly waitUs: number | undefined;
  /** The shares of the time in which the event loop had nothing to do, and in which it had no processor. */
  readonly idleShare: number;
  readonly processorWaitShare: number;
  readonly haveJobsWorked: boolean;
}

export class ShareControl {
  share = FIRST_SHARE;
  private usualWaitUs: number | undefined = undefined;

  step({ waitUs, idleShare, processorWaitShare, haveJobsWorked }: Period): void {
    const usualUs = this.usualWaitUs ?? waitUs ?? 0;
    const isNoticed =
      (waitUs ?? 0) > TOLERATED_FACTOR * usualUs + TOLERATED_US ||
      idleShare < MIN_IDLE_SHARE ||
      processorWaitShare > MAX_PROCESSOR_WAIT_SHARE;
    // Waits that stay long beside the smallest share have another cause, and become the usual ones.
    if (waitUs !== undefined && (!haveJobsWorked || this.share === MIN_SHARE || waitUs <= usualUs))
      this.usualWaitUs = usualUs + SMOOTHING * (waitUs - usualUs);
    if (!haveJobsWorked) this.share = isNoticed ? MIN_SHARE : FIRST_SHARE;
    else if (isNoticed) this.share = Math.max(MIN_SHARE, this.share / 2);
    else this.share = Math.min(MAX_SHARE, this.share * GROWTH);
  }
}
