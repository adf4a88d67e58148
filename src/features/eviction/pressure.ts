/**
 * Decides from the stored bytes whether writes run, wait or are refused. It is a pure state machine.
 *
 * ```
 * 0 ............ target ..... limit ............ ceiling ............▶ stored bytes
 *                  │ eviction runs                  │ writes wait for eviction
 *                               │ writes get OOM if nothing can be evicted
 * ```
 *
 * Eviction starts a little below the limit, so that writes rarely wait for it. The ceiling is normally the limit. When
 * the limit is lowered, the ceiling starts at the stored bytes and falls by half of what is freed. So writes go on
 * while a large excess is evicted, as in Redis, and the excess still shrinks.
 */

import { evictionHeadroomBytes } from '../../config/eviction-options.ts';

/** Whether writes that add data may run. A higher number is stricter. The numbers are sent to other nodes. */
export const room = { FREE: 0, WAIT: 1, FULL: 2 } as const;
export type Room = (typeof room)[keyof typeof room];

/** Other nodes delay their writes only if this node is above its ceiling by this many times the headroom. */
const HEADROOMS_FOR_OTHERS = 2;

/** A longer time between two steps means that the process was frozen, which must not count as a failure to evict. */
const MAX_STEP_MS = 500;

export interface PressureInput {
  readonly nowMs: number;
  readonly storedBytes: number;
  /** The bytes that have been evicted since the last step. */
  readonly freedBytes: number;
  /** False if it is certain that nothing can be evicted. */
  readonly hasVictims: boolean;
  /** How long writes wait for an eviction that frees nothing. */
  readonly patienceMs: number;
}

export class Pressure {
  /** `maxmemory`, or infinity if there is no limit. */
  limitBytes = Infinity;
  headroomBytes = 0;
  /** Whether eviction cannot bring the stored bytes below the limit. */
  private isBlocked = false;
  private ceilingBytes = Infinity;
  /** When the stored bytes last rose above the limit, or undefined while they are within it. */
  private exceededAtMs: number | undefined = undefined;
  private earlierExceededMs = 0;
  /** For how long eviction has had victims and an excess, but has freed nothing. */
  private stalledMs = 0;
  private steppedAtMs = 0;

  get targetBytes(): number {
    return this.limitBytes - this.headroomBytes;
  }

  /** Sets `maxmemory`, where 0 means no limit. */
  setLimit(maxmemory: number, storedBytes: number): void {
    this.limitBytes = this.ceilingBytes = maxmemory === 0 ? Infinity : maxmemory;
    this.headroomBytes = evictionHeadroomBytes(maxmemory);
    this.tolerate(storedBytes);
  }

  /** Raises the ceiling for an excess that writes have not caused. */
  tolerate(storedBytes: number): void {
    if (storedBytes > this.ceilingBytes) this.ceilingBytes = storedBytes + this.headroomBytes;
  }

  step({ nowMs, storedBytes, freedBytes, hasVictims, patienceMs }: PressureInput): void {
    const isOver = storedBytes > this.limitBytes;
    const isStalled = isOver && hasVictims && freedBytes === 0;
    this.stalledMs = isStalled ? this.stalledMs + Math.min(nowMs - this.steppedAtMs, MAX_STEP_MS) : 0;
    this.steppedAtMs = nowMs;
    this.isBlocked = !hasVictims || (isStalled && this.stalledMs >= patienceMs);
    const lowered = Math.min(this.ceilingBytes - freedBytes / 2, storedBytes + 2 * this.headroomBytes);
    this.ceilingBytes = Math.max(this.limitBytes, lowered);
    if (isOver) this.exceededAtMs ??= nowMs;
    else {
      this.earlierExceededMs += this.exceededMs(nowMs);
      this.exceededAtMs = undefined;
    }
  }

  /** Called when an evictable key has appeared, so that the next write waits for its eviction instead of failing. */
  unblock(): void {
    this.isBlocked = false;
  }

  /** Returns the room for this node's own clients. */
  roomAt(storedBytes: number): Room {
    if (storedBytes <= this.limitBytes) return room.FREE;
    if (this.isBlocked) return room.FULL;
    return storedBytes > this.ceilingBytes ? room.WAIT : room.FREE;
  }

  /** Returns the room that this node announces. A short wait is not worth a message to every member. */
  roomForOthers(storedBytes: number): Room {
    const own = this.roomAt(storedBytes);
    const isFarBehind = storedBytes > this.ceilingBytes + HEADROOMS_FOR_OTHERS * this.headroomBytes;
    return own === room.WAIT && !isFarBehind ? room.FREE : own;
  }

  /** Returns how long the stored bytes have been above the limit without a break. */
  exceededMs(nowMs: number): number {
    return this.exceededAtMs === undefined ? 0 : nowMs - this.exceededAtMs;
  }

  totalExceededMs(nowMs: number): number {
    return this.earlierExceededMs + this.exceededMs(nowMs);
  }

  resetStats(): void {
    this.earlierExceededMs = 0;
  }
}
