/**
 * Hybrid logical clock (Kulkarni et al. 2014). Its timestamps ("stamps") follow the *stamp time* and never go backwards.
 * That is the cluster's wall clock, plus a lead after the wall clock has stepped back (docs/design/time.md).
 *
 * A stamp is one safe integer, `milliseconds × 2048 + counter`, which is exact until the year 2109. Together with the
 * actor (the node's id, u32) it forms a version, which serves as ballot, last-write-wins timestamp, dot and session
 * token.
 *
 * Invariants: issued stamps strictly increase. No stamp exceeds the persisted ceiling, so after a restart the clock
 * starts above every stamp that it has ever issued.
 */

import { EngineError } from '../../engine/engine-error.ts';

export const STAMPS_PER_MS = 2048;

/**
 * The name of the durable value that holds the ceiling. It is copied with the data, so that no stamp is issued twice.
 */
export const CLOCK_CEILING = 'clock-ceiling';

/** How far ahead of the last stamp the ceiling is persisted: one durable write per this time, not per stamp. */
export const CEILING_STEP_MS = 3_000;

/**
 * The step at a start that finds the ceiling more than a normal step ahead, as in a crash loop. It is shorter than a
 * start takes. Otherwise each restart would push the clock further ahead, and the node would be useless to its cluster
 * until the wall clock had caught up.
 */
export const SHORT_STEP_MS = 250;

/** A new ceiling is persisted before the clock comes this close to the old one, so that no write waits for the disk. */
const CEILING_MARGIN_MS = 1_000;

/**
 * The renewal begins at this many times the margin. Within the margin stamps stand still, and forwarded writes would
 * expire until the timer had come and the disk had answered.
 */
const RENEWAL_FACTOR = 1.25;

/**
 * After this long without a stamp, the ceiling is no longer renewed, so that an idle node writes nothing. The next
 * stamp then blocks until a new ceiling is durable. Otherwise it would lag behind the wall clock, and other nodes'
 * stamps would be refused.
 */
export const IDLE_MS = 5_000;

/**
 * A foreign stamp further ahead of the stamp time than this is refused: one far-future value would win over every
 * later write of its row (the default maximum clock offset of CockroachDB and YugabyteDB).
 */
export const MAX_AHEAD_MS = 500;

/** How the stamp time relates to the wall clock: see cluster/cluster-clock.ts. */
export interface StampTime {
  readonly isKnown: boolean;
  readonly leadMs: number;
  stampMs(wallMs: number): number;
  /** Called when stamps must be current, even if no other node has confirmed the time. */
  trust(): void;
  /** Called when a foreign stamp is too far ahead. */
  doubt(): void;
}

const WALL_TIME: StampTime = { isKnown: true, leadMs: 0, stampMs: (ms) => ms, trust() {}, doubt() {} };

export class Hlc {
  /** Resolves when the first ceiling is durable. No stamp may be used before that. */
  readonly ready: Promise<void>;
  private last: number;
  private ceiling: number;
  /** The highest acceptable foreign stamp, as of the last time that the wall clock was read to check one. */
  private nearEnough = 0;
  private raising: Promise<void> | undefined = undefined;
  /** After a short step, `keepAhead` ignores issued stamps up to this one, and looks only at the wall clock. */
  private shortUpTo = 0;
  /** Whether the ceiling has been allowed to fall behind because no stamps were needed. */
  private isIdle = false;
  /** The stamp at which the clock last stopped being idle. */
  private woken = 0;
  /** Whether the stamp time has been close to the last stamp since it last jumped. */
  private hasCaughtUp = false;
  private readonly time: StampTime;
  private readonly persistNow: ((ceiling: number) => boolean) | undefined;
  private readonly wallMs: () => number;
  private readonly persist: (ceiling: number) => void | Promise<void>;
  private readonly ceilingStepMs: number;
  private readonly maxAheadMs: number;
  /** Stamps below the ceiling that are kept back for when the disk is slow to persist the next one. */
  private readonly reserved: number;

  /**
   * `ceiling` is the persisted ceiling, or 0 on a fresh disk. `persist` makes a new ceiling durable before it returns
   * or resolves; after a failure it is called again later. `persistNow` does so synchronously, or returns false.
   * Without `persistNow`, the ceiling is renewed on an idle node too. `stoppedAt` is the last stamp of the previous run,
   * if that is known.
   */
  constructor(options: {
    wallMs(): number;
    time?: StampTime | undefined;
    ceiling: number;
    stoppedAt?: number | undefined;
    persist(ceiling: number): void | Promise<void>;
    persistNow?: (ceiling: number) => boolean;
    ceilingStepMs?: number;
    ceilingMarginMs?: number;
    maxAheadMs?: number;
  }) {
    this.wallMs = () => options.wallMs();
    this.time = options.time ?? WALL_TIME;
    this.persist = (ceiling) => options.persist(ceiling);
    this.persistNow = options.persistNow;
    this.ceilingStepMs = options.ceilingStepMs ?? CEILING_STEP_MS;
    this.maxAheadMs = options.maxAheadMs ?? MAX_AHEAD_MS;
    this.reserved = (options.ceilingMarginMs ?? CEILING_MARGIN_MS) * STAMPS_PER_MS;
    this.ceiling = options.ceiling;
    this.last = Math.max(options.ceiling, this.nowMs() * STAMPS_PER_MS);
    const isShort = this.aheadMs > this.ceilingStepMs && SHORT_STEP_MS < this.ceilingStepMs;
    if (isShort) this.shortUpTo = this.last + (SHORT_STEP_MS / 8) * STAMPS_PER_MS;
    this.ready = this.raiseCeiling(0, isShort ? SHORT_STEP_MS : this.ceilingStepMs);
    if (options.stoppedAt !== undefined) this.last = Math.max(options.stoppedAt, this.nowMs() * STAMPS_PER_MS);
    // Callers that await `ready` see the failure. Otherwise `keepAhead` retries.
    this.ready.catch(() => {});
  }

  /**
   * Returns a stamp above all earlier ones. Pass `wallMs` if the wall clock has just been read.
   *
   * The wall clock may be close to the ceiling or past it, because the disk is slow, the event loop was blocked or the
   * clock was set. Until a higher ceiling is durable, stamps then count up through the 2 million reserved below the
   * ceiling. (They do not continue from the last stamp, which may be hours old on an idle node.) When those are used
   * up, this throws an `EngineError` `refused`, as for a full disk, and changes nothing.
   */
  next(wallMs = this.wallMs()): number {
    if (this.isIdle) this.wake();
    const wall = this.time.stampMs(wallMs) * STAMPS_PER_MS;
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
   * Like `next`, for a stamp that no replica compares with those that it knows, such as the dot of a sibling. It must be
   * above all that this node has issued, also if it has been restored from a snapshot, and only the present time is.
   */
  nextCurrent(): number {
    this.time.trust();
    return this.next();
  }

  /**
   * Whether stamps currently follow the stamp time. If not, it starts to persist a higher ceiling. Last-write-wins
   * needs this check, because a write with a lagging stamp would lose to writes that were made before it.
   */
  isOnTime(): boolean {
    this.time.trust();
    if (this.isIdle) this.wake();
    const isOnTime = this.nowMs() * STAMPS_PER_MS <= Math.max(this.ceiling - this.reserved, this.last);
    if (!isOnTime) this.tryToRaise();
    return isOnTime;
  }

  /**
   * Records another node's stamp, so that later stamps are above it and the durable ceiling is at or above it. Returns
   * false, and records nothing, if the stamp is too far ahead of the stamp time or the ceiling is not durable yet. The
   * caller must then refuse it for now.
   */
  observe(stamp: number): boolean {
    if (stamp <= this.last) return true;
    if (stamp > this.nearEnough) this.nearEnough = (this.nowMs() + this.maxAheadMs) * STAMPS_PER_MS;
    if (stamp > this.nearEnough) {
      this.time.doubt();
      return false;
    }
    if (this.isIdle) this.wake();
    // Foreign stamps must not use up the whole reserve, which this node needs for its own.
    if (stamp > this.ceiling - this.reserved / 4) this.tryToRaise(stamp);
    if (stamp > this.ceiling - this.reserved / 4) return false;
    this.last = stamp;
    return true;
  }

  /** How far a stamp is behind the stamp time, in ms. */
  ageMs(stamp: number): number {
    return this.nowMs() - msOfStamp(stamp);
  }

  /** Returns the wall-clock time of a recent stamp. */
  wallMsOf(stamp: number): number {
    return msOfStamp(stamp) - this.time.leadMs;
  }

  /**
   * Whether other nodes accept this node's stamps, so that it may coordinate writes. Foreign stamps may push it ahead
   * again, but that does not count.
   */
  get isReady(): boolean {
    return this.time.isKnown && (this.hasCaughtUp ||= this.aheadMs < MAX_AHEAD_MS / 2);
  }

  /** The newest ceiling that is durable. */
  get durableCeiling(): number {
    return this.ceiling;
  }

  /** The highest stamp issued or observed. */
  get newest(): number {
    return this.last;
  }

  /**
   * How far the last stamp is ahead of the stamp time, in ms, or 0. After a crash this is up to
   * `CEILING_STEP_MS`, and after several up to twice that. Other nodes refuse ballots that far ahead, so a node
   * coordinates writes only once it `isReady`. It may answer as a replica from the start.
   */
  get aheadMs(): number {
    return Math.max(0, this.last / STAMPS_PER_MS - this.nowMs());
  }

  /** Whether `observe` refuses current stamps until the next ceiling is durable. This node's ballots are then too low. */
  get isHeldBack(): boolean {
    return this.raising !== undefined && this.nowMs() * STAMPS_PER_MS > this.ceiling - this.reserved / 4;
  }

  /** Persists a higher ceiling when the clock gets near it; to be called from a timer. */
  keepAhead(): void {
    // The wall clock may have been set back.
    this.nearEnough = 0;
    const wall = Math.max(this.last < this.shortUpTo ? 0 : this.last, this.nowMs() * STAMPS_PER_MS);
    if (wall + RENEWAL_FACTOR * this.reserved <= this.ceiling || this.raising !== undefined) return;
    this.isIdle = this.persistNow !== undefined && wall - Math.max(this.last, this.woken) > IDLE_MS * STAMPS_PER_MS;
    if (!this.isIdle) this.tryToRaise();
  }

  /** To be called when the stamp time has jumped. If it has passed the ceiling, the next stamp persists one at once. */
  jumped(): void {
    this.nearEnough = 0;
    this.hasCaughtUp = false;
    const isNear = this.nowMs() * STAMPS_PER_MS + this.reserved > this.ceiling;
    if (isNear && this.raising === undefined && this.persistNow !== undefined) this.isIdle = true;
  }

  private nowMs(): number {
    return this.time.stampMs(this.wallMs());
  }

  /**
   * Ends the idle state. If the ceiling cannot be persisted synchronously, callers proceed as they do on a slow disk.
   */
  private wake(): void {
    this.isIdle = false;
    this.woken = Math.max(this.last, this.nowMs() * STAMPS_PER_MS);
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
    const from = Math.max(above, this.last, this.nowMs() * STAMPS_PER_MS);
    const ceiling = Math.max(this.ceiling, from + stepMs * STAMPS_PER_MS);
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
