/**
 * The latest requests whose replies took long, with what they have waited for, for LATENCY REQUESTS. The slow log has
 * only those that ran long.
 */

import type { Args } from '../../commands/args.ts';
import type { LongTicks } from './long-ticks.ts';
import type { WaitKind } from './request-waits.ts';
import { shortened } from './slowlog-ring.ts';

const KEPT_REQUESTS = 128;

/** Slow requests come in crowds. Of those that end within this time, one is kept, and a much slower one replaces it. */
const CROWD_US = 100_000;
const MUCH_SLOWER = 1.25;

export interface SlowRequest {
  /** Seconds since 1970. */
  readonly time: number;
  /** On the monotonic clock. */
  readonly startUs: number;
  readonly endUs: number;
  /** The time before its start, in the queue of admission control or behind a pause. */
  readonly queuedUs: number;
  readonly waits: Readonly<Record<WaitKind, number>>;
  /** The time of its handler in a cluster. Undefined if it has not asked other nodes. */
  readonly workUs: number | undefined;
  readonly peer: string;
  readonly clientName: string;
}

/** The parts add up to `us`. */
export interface Breakdown extends Pick<SlowRequest, 'time' | 'peer' | 'clientName'> {
  readonly words: readonly Uint8Array[];
  readonly us: number;
  readonly parts: Readonly<Record<WaitKind | 'peer' | 'run', number>>;
}

export class SlowRequests {
  /** Oldest first. */
  private kept: (SlowRequest & Pick<Breakdown, 'words'>)[] = [];
  private crowdEndUs = -Infinity;

  takes(us: number, endUs: number): boolean {
    const last = this.kept.at(-1);
    return last === undefined || endUs >= this.crowdEndUs || us >= MUCH_SLOWER * durationOf(last);
  }

  /** Requires: `takes` has said yes. `hidden`: indexes of arguments that are secret. */
  record(args: Args, request: SlowRequest, hidden: ReadonlySet<number>): void {
    if (request.endUs < this.crowdEndUs) this.kept.pop();
    else this.crowdEndUs = request.endUs + CROWD_US;
    if (this.kept.push({ ...request, words: shortened(args, hidden) }) > KEPT_REQUESTS) this.kept.shift();
  }

  /** Newest first. A long tick is reported late, so it is taken into account only here. */
  latest(count: number, ticks: LongTicks): Breakdown[] {
    return this.kept
      .toReversed()
      .slice(0, count)
      .map((request) => {
        const { time, peer, clientName, words, startUs, endUs, queuedUs, waits, workUs } = request;
        const restUs = endUs - startUs - waits.queue - waits.disk - waits.lock;
        const run = Math.min(restUs, workUs ?? restUs);
        const behindTicksUs = Math.min(restUs - run, Math.max(0, ticks.overlapUs(startUs, endUs) - run));
        const queue = queuedUs + waits.queue + behindTicksUs;
        const parts = { ...waits, queue, peer: restUs - run - behindTicksUs, run };
        return { time, peer, clientName, words, us: durationOf(request), parts };
      });
  }

  reset(): void {
    this.kept = [];
    this.crowdEndUs = -Infinity;
  }
}

function durationOf({ startUs, endUs, queuedUs }: SlowRequest): number {
  return endUs - startUs + queuedUs;
}
