/**
 * Hybrid logical clock (Kulkarni et al. 2014): stamps that follow the wall clock and never go back.
 *
 * A stamp is one safe integer, `milliseconds × 2048 + counter`, exact until the year 2109. Together with the actor
 * (the node, u32) it is a version: ballot, last-write-wins timestamp, dot and session token in one.
 *
 * Invariants: stamps given strictly increase; no stamp above the persisted ceiling is given, so that after a restart
 * the clock starts above every stamp it ever gave.
 */

import { EngineError } from '../../engine/engine-error.ts';

export const STAMPS_PER_MS = 2048;

/** Name of the durable value that holds the ceiling. It moves with the data, so that no stamp is ever given twice. */
export const CLOCK_CEILING = 'clock-ceiling';

/** How far ahead of the last stamp the ceiling is persisted: one durable write per this time, not per stamp. */
export const CEILING_STEP_MS = 3_000;

/**
 * The same at a start that finds the ceiling more than a step ahead, as in a loop of crashes. It is less than a start takes: otherwise
 * each would put the clock further ahead, and the node would be of no use to its cluster until the wall clock had caught up.
 */
export const SHORT_STEP_MS = 250;

/** Persist when the clock comes this near to the ceiling, so that nobody waits for the disk. */
const CEILING_MARGIN_MS = 1_000;

/**
 * After this long without a stamp the ceiling is no longer kept ahead, so that an idle node writes nothing. The next stamp then
 * blocks until a ceiling is durable: without that it would lag behind the wall clock, and foreign ones would be refused.
 */
export const IDLE_MS = 5_000;

/**
 * A foreign stamp further ahead of the wall clock than this is refused: one far-future value would win over every
 * later write of its row (the default maximum clock offset of CockroachDB and YugabyteDB).
 */
export const MAX_AHEAD_MS = 500;

export class Hlc {
  /** Settles when the first ceiling is durable: no stamp may be used before that. */
  readonly ready: Promise<void>;
  private last: number;
  private ceiling: number;
  /** The highest foreign stamp that was acceptable when the wall clock was last read for one. */
  private nearEnough = 0;
  private raising: Promise<void> | undefined = undefined;
  /** A short step is enough until stamps pass this one, or the wall clock comes near. */
  private shortUpTo = 0;
  /** The ceiling has fallen behind since no stamps were needed. */
  private isIdle = false;
  /** The stamp of the wall clock when it last ceased to be idle. */
  private woken = 0;
  private readonly persistNow: ((ceiling: number) => boolean) | undefined;
  private readonly wallMs: () => number;
  private readonly persist: (ceiling: number) => void | Promise<void>;
  private readonly ceilingStepMs: number;
  private readonly ceilingMarginMs: number;
  private readonly maxAheadMs: number;
  /** Stamps below the ceiling that are kept back for when the disk is slow to persist the next one. */
  private readonly reserved: number;

  /**
   * `ceiling` is the persisted one (0 on a fresh disk). `persist` makes a new ceiling durable before it returns or
   * its promise is fulfilled; after a failure it is called again later. `persistNow` does the same at once, or returns
   * false; without it the ceiling is kept ahead on an idle node too.
   */
  constructor(options: {
    wallMs(): number;
    ceiling: number;
    persist(ceiling: number): void | Promise<void>;
    persistNow?: (ceiling: number) => boolean;
    ceilingStepMs?: number;
    ceilingMarginMs?: number;
    maxAheadMs?: number;
  }) {
    this.wallMs = () => options.wallMs();
    this.persist = (ceiling) => options.persist(ceiling);
    this.persistNow = options.persistNow;
    this.ceilingStepMs = options.ceilingStepMs ?? CEILING_STEP_MS;
    this.ceilingMarginMs = options.ceilingMarginMs ?? CEILING_MARGIN_MS;
    this.maxAheadMs = options.maxAheadMs ?? MAX_AHEAD_MS;
    this.reserved = this.ceilingMarginMs * STAMPS_PER_MS;
    this.ceiling = options.ceiling;
    this.last = Math.max(options.ceiling, this.wallMs() * STAMPS_PER_MS);
    const isShort = this.aheadMs > this.ceilingStepMs && SHORT_STEP_MS < this.ceilingStepMs;
    if (isShort) this.shortUpTo = this.last + (SHORT_STEP_MS / 8) * STAMPS_PER_MS;
    this.ready = this.raiseCeiling(0, isShort ? SHORT_STEP_MS : this.ceilingStepMs);
    // Whoever awaits `ready` sees the failure; for all others `keepAhead` tries again.
    this.ready.catch(() => {});
  }

  /**
   * A stamp above all given before. While the wall clock is close to the ceiling or ahead of it (the disk is slow,
   * the loop was blocked, or the clock was set), stamps count on from where it came close until a higher ceiling is
   * durable: 2 million are left then. (Not from the last one: of a node that was idle that may be hours old.) When they are used up it throws an `EngineError` `refused`, as for a full disk, and
   * nothing has changed. `wallMs`: the wall clock, if the caller has just read it.
   */
  next(wallMs = this.wallMs()): number {
    if (this.isIdle) this.wake();
    const wall = wallMs * STAMPS_PER_MS;
    if (wall > this.ceiling) this.tryToRaise();
    const stamp = Math.max(Math.min(wall, this.ceiling - this.reserved), this.last + 1);
    if (stamp > this.ceiling) {
      this.tryToRaise();
      if (stamp > this.ceiling)
        throw new EngineError('refused', 'failed to persist the upper bound of the hybrid logical clock');
    }
    this.last = stamp;
    return stamp;
  }

  /**
   * Whether stamps follow the wall clock now; if not, a higher ceiling is being made durable. Where nothing but the stamps decides
   * which write is the newest, one that lags behind would lose to others that were made before it.
   */
  isOnTime(): boolean {
    if (this.isIdle) this.wake();
    const isOnTime = this.wallMs() * STAMPS_PER_MS <= Math.max(this.ceiling - this.reserved, this.last);
    if (!isOnTime) this.tryToRaise();
    return isOnTime;
  }

  /**
   * Notes a foreign stamp: stamps given from now on are above it, and the durable ceiling is at or above it. False:
   * it is too far ahead of the wall clock, or the ceiling is not durable yet; nothing was noted, and the caller must
   * refuse it for now.
   */
  observe(stamp: number): boolean {
    if (stamp <= this.last) return true;
    if (stamp > this.nearEnough) this.nearEnough = (this.wallMs() + this.maxAheadMs) * STAMPS_PER_MS;
    if (stamp > this.nearEnough) return false;
    if (this.isIdle) this.wake();
    // Foreign stamps do not use up all that is reserved for this node's.
    if (stamp > this.ceiling - this.reserved / 4) this.tryToRaise(stamp);
    if (stamp > this.ceiling - this.reserved / 4) return false;
    this.last = stamp;
    return true;
  }

  /** The newest ceiling that is durable. */
  get durableCeiling(): number {
    return this.ceiling;
  }

  /** The highest stamp given or noted. */
  get newest(): number {
    return this.last;
  }

  /**
   * How far the last stamp is ahead of the wall clock, in ms; 0 if it is not. After a quick restart that is up to
   * `CEILING_STEP_MS`, after several twice that, and other nodes refuse ballots so far ahead: a node coordinates only once this is below half
   * of `MAX_AHEAD_MS`. As an owner it may answer from the start.
   */
  get aheadMs(): number {
    return Math.max(0, this.last / STAMPS_PER_MS - this.wallMs());
  }

  /** Persists a higher ceiling when the clock gets near it; to be called from a timer. */
  keepAhead(): void {
    // The wall clock may have been set back.
    this.nearEnough = 0;
    const wall = Math.max(this.last < this.shortUpTo ? 0 : this.last, this.wallMs() * STAMPS_PER_MS);
    if (wall + this.ceilingMarginMs * STAMPS_PER_MS <= this.ceiling || this.raising !== undefined) return;
    this.isIdle = this.persistNow !== undefined && wall - Math.max(this.last, this.woken) > IDLE_MS * STAMPS_PER_MS;
    if (!this.isIdle) this.tryToRaise();
  }

  /** If the ceiling cannot be persisted at once, the callers go on as they do when the disk is slow. */
  private wake(): void {
    this.isIdle = false;
    this.woken = Math.max(this.last, this.wallMs() * STAMPS_PER_MS);
    const ceiling = this.woken + this.ceilingStepMs * STAMPS_PER_MS;
    if (ceiling <= this.ceiling) return;
    if (this.persistNow?.(ceiling) === true) this.ceiling = ceiling;
    else this.tryToRaise();
  }

  private tryToRaise(above = 0): void {
    // A failure shows when the stamps run out; until then the next call tries again.
    if (this.raising === undefined) this.raiseCeiling(above).catch(() => {});
  }

  private raiseCeiling(above: number, stepMs = this.ceilingStepMs): Promise<void> {
    const from = Math.max(above, this.last, this.wallMs() * STAMPS_PER_MS);
    const ceiling = from + stepMs * STAMPS_PER_MS;
    const persisted = this.persist(ceiling);
    if (persisted === undefined) {
      this.ceiling = ceiling;
      return Promise.resolve();
    }
    const raising = persisted
      .then(() => {
        this.ceiling = ceiling;
      })
      .finally(() => {
        this.raising = undefined;
      });
    this.raising = raising;
    return raising;
  }
}

/** Milliseconds since 1970 of a stamp. */
export function msOfStamp(stamp: number): number {
  return Math.floor(stamp / STAMPS_PER_MS);
}
