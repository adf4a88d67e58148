/**
 * Throttles all moves that a node drives. Short bursts of work wait for the background budget, so that clients never wait long
 * behind a move, either here or at the replicas that it reads from.
 *
 * The operator's limit on bytes per second is a token bucket. The size of a row is known only once it has been read, so
 * a copy is paid for afterwards, and further copies wait while the bucket is in debt. Lists do not wait for tokens,
 * because their requests would time out. A bulk copy (bulk-copy.ts) takes its tokens from the same bucket, but in advance,
 * because several run at once.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import { addsRedundancy } from '../../cluster/replicas.ts';
import type { JobSpec } from '../../util/jobs.ts';
import { monotonicMs, sleep, type Env } from '../../env/env.ts';

/** A burst takes about half a millisecond. It lists one page of rows, or copies up to this many rows. */
export const BURST_COPIES = 12;

export const MOVE_JOB = { name: 'move' } as const;
const REFILL_JOB = { name: 'refill', priority: 'urgent' } as const;

/** The job that pays for a slot's bulk copy. A refill hurries, because the slot has too few copies until it ends. */
export function copyJobOf(view: Pick<ClusterView, 'replicas' | 'isHealthy'>, slot: number): JobSpec {
  return addsRedundancy(view.replicas(slot), (id) => view.isHealthy(id)) ? REFILL_JOB : MOVE_JOB;
}

const MIN_PAUSE_MS = 1;

/** The bucket holds the tokens of this long, which makes up for the gap between two batches of moves. */
const BUCKET_MS = 300;

/** The longest wait for tokens, after which the throttle checks whether the limit has changed. */
const MAX_WAIT_MS = 100;

/** A bulk copy is granted the tokens of this long at a time, so that it proceeds evenly. */
const GRANT_MS = 25;

/** The largest grant. It bounds how long a bulk copy goes on after a pause or a new limit. */
const MAX_GRANT_BYTES = 16 * 1024 * 1024;

export class MovePace {
  private readonly env: Pick<Env, 'clock' | 'timers' | 'jobs'>;
  private readonly limit: () => number;
  private readonly pages: (() => void)[] = [];
  private readonly copies: (() => void)[] = [];
  private isPaused = false;
  private wasPage = false;
  private tokens = 0;
  private refilledMs = 0;
  /** The size of the latest copy, from which the throttle guesses how many more the tokens will cover. */
  private lastBytes = 1;

  /** `limit` returns the bytes per second that may be copied, or 0 for no limit. */
  constructor(env: Pick<Env, 'clock' | 'timers' | 'jobs'>, limit: () => number = () => 0) {
    this.env = env;
    this.limit = limit;
  }

  /** Calls `begin`, which lists a page of rows, when the throttle allows it. That may be immediately. */
  list(begin: () => void): void {
    this.pages.push(begin);
    this.proceed();
  }

  /** The same for copying a row. The bytes must be reported with `spend`. */
  copy(begin: () => void): void {
    this.copies.push(begin);
    this.proceed();
  }

  spend(bytes: number): void {
    this.tokens -= bytes;
    this.lastBytes = Math.max(1, bytes);
  }

  /** Resolves to the bytes that a bulk copy may send next, or to 0 if it has waited `maxWaitMs` in vain. */
  async reserve(maxWaitMs: number): Promise<number> {
    const { clock, timers } = this.env;
    const untilMs = monotonicMs(clock) + maxWaitMs;
    for (let nowMs = monotonicMs(clock); nowMs < untilMs; nowMs = monotonicMs(clock)) {
      const perMs = this.refill(nowMs);
      if (perMs === 0) return MAX_GRANT_BYTES;
      if (this.tokens >= 0) {
        const bytes = Math.min(MAX_GRANT_BYTES, Math.ceil(perMs * GRANT_MS));
        this.tokens -= bytes;
        return bytes;
      }
      await sleep(timers, Math.max(MIN_PAUSE_MS, this.debtMs()));
    }
    return 0;
  }

  /** Returns the part of a grant that was not used. It is negative if the last row has exceeded the grant. */
  refund(bytes: number): void {
    this.tokens += bytes;
  }

  private proceed(): void {
    const { pages, copies } = this;
    if (this.isPaused || pages.length + copies.length === 0) return;
    const { clock, timers, jobs } = this.env;
    const beganMs = monotonicMs(clock);
    this.isPaused = true;
    const allowed = Math.min(copies.length, this.allowedCopies(beganMs));
    // Pages and copies take turns.
    this.wasPage = pages.length > 0 && (allowed === 0 || !this.wasPage);
    const burst = this.wasPage ? pages.splice(0, 1) : copies.splice(0, allowed);
    for (const begin of burst) begin();
    const paced = jobs.pace(MOVE_JOB, monotonicMs(clock) - beganMs);
    const paused = sleep(timers, Math.max(MIN_PAUSE_MS, burst.length > 0 ? 0 : this.debtMs()));
    void Promise.all([paced, paused]).then(() => {
      this.isPaused = false;
      this.proceed();
    });
  }

  /** How long to wait for tokens. */
  private debtMs(): number {
    return Math.min(MAX_WAIT_MS, (-1000 * this.tokens) / this.limit());
  }

  /** Refills the bucket, and returns the limit in bytes per millisecond. */
  private refill(nowMs: number): number {
    const perMs = this.limit() / 1000;
    this.tokens = perMs === 0 ? 0 : Math.min(perMs * BUCKET_MS, this.tokens + perMs * (nowMs - this.refilledMs));
    this.refilledMs = nowMs;
    return perMs;
  }

  /** Refills the bucket, and returns how many copies the next burst may begin. */
  private allowedCopies(nowMs: number): number {
    if (this.refill(nowMs) === 0) return BURST_COPIES;
    return this.tokens < 0 ? 0 : Math.min(BURST_COPIES, 1 + Math.floor(this.tokens / this.lastBytes));
  }
}
