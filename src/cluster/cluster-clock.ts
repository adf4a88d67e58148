/**
 * The clock that every part of a node reads. It shows the cluster's time (docs/design/time.md), which the monotonic
 * clock carries from one verdict of time-core.ts to the next. So a step of the machine's clock changes nothing by itself,
 * unless that clock is all that the node has.
 */

import { type Clock, monotonicMs } from '../env/env.ts';
import { Emitter } from '../util/emitter.ts';
import { needOf, STAMP_SLACK_MS, type Standing, type Verdict } from './time-core.ts';

/** The machine's clock has stepped if it is further than this from the carried time. Until then it is shown as it is. */
const STEP_MS = 50;

/**
 * Stamps run slower by this share until their lead is gone. Timeouts that are counted in stamps grow by as much, and
 * they all have more to spare.
 */
export const LEAD_DECAY = 0.1;

export class ClusterClock implements Clock {
  standing: Standing = 'sole';
  /** Emitted when the stamp time has jumped, or has begun to be current. */
  readonly onJump = new Emitter();
  /** Emitted when a stamp was refused, which suggests that another node has a later stamp time. */
  readonly onDoubt = new Emitter();
  /** Emitted with the size of each step of the time. */
  readonly onStep = new Emitter<[ms: number]>();
  private readonly machine: Clock;
  /** The time minus the monotonic clock. */
  private offsetMs: number;
  /** When the lead will be gone, on the monotonic clock, or 0 if there is none. */
  private leadEndsMs = 0;
  /** The most that the stamp time may be, as an offset from the monotonic clock. */
  private capMs = Infinity;

  constructor(machine: Clock) {
    this.machine = machine;
    this.offsetMs = machine.wallMs() - monotonicMs(machine);
  }

  wallMs(): number {
    const { machine } = this;
    const nowMs = monotonicMs(machine);
    const clockMs = machine.wallMs();
    const carriedMs = nowMs + this.offsetMs;
    if (Math.abs(clockMs - carriedMs) <= STEP_MS) return clockMs;
    if (this.standing === 'agreed' || this.standing === 'disputed') return Math.floor(carriedMs);
    this.moveTo(clockMs - nowMs, this.offsetMs + this.leadAt(nowMs), nowMs);
    return clockMs;
  }

  monotonicUs(): number {
    return this.machine.monotonicUs();
  }

  /** The wall clock of the machine. */
  ownMs(): number {
    return this.machine.wallMs();
  }

  /** Returns the stamp time at the moment `wallMs`, which has just been read. */
  stampMs(wallMs = this.wallMs()): number {
    if (this.leadEndsMs === 0 && this.capMs === Infinity) return wallMs;
    const nowMs = monotonicMs(this.machine);
    return Math.floor(Math.min(wallMs + this.leadAt(nowMs), nowMs + this.capMs));
  }

  /** How far the stamp time is ahead of the time. */
  get leadMs(): number {
    return this.leadEndsMs === 0 ? 0 : Math.floor(this.leadAt(monotonicMs(this.machine)));
  }

  /** Whether the node may act on its time. */
  get isKnown(): boolean {
    return this.standing !== 'starting' && this.standing !== 'disputed';
  }

  /** Whether the stamp time has caught up with the time since `distrust`. */
  get isCurrent(): boolean {
    return this.capMs === Infinity;
  }

  /**
   * Makes the node wait for the time of the others. Its stamps go on from `ceilingMs` meanwhile, because one stamp from
   * a clock that is fast would put all later ones into the future.
   */
  distrust(ceilingMs: number): void {
    this.standing = 'starting';
    this.capMs = ceilingMs - monotonicMs(this.machine);
  }

  /** Lets the stamps follow the time, whether it is confirmed or not. */
  trust(): void {
    if (this.isCurrent) return;
    this.capMs = Infinity;
    this.onJump.emit();
  }

  doubt(): void {
    this.onDoubt.emit();
  }

  /** Gives the stamps of a node without peers the lead that they need to get past `newestMs`. */
  catchUpWith(newestMs: number): void {
    const stamp = needOf({ stamp: this.stampMs(), newest: newestMs });
    const nowMs = monotonicMs(this.machine);
    this.moveTo(this.offsetMs, stamp - nowMs, nowMs);
  }

  follow({ standing, time, stamp }: Verdict): void {
    this.standing = standing;
    this.moveTo(time, stamp, monotonicMs(this.machine));
  }

  /** `time` and `stamp` are offsets from the monotonic clock. */
  private moveTo(time: number, stamp: number, nowMs: number): void {
    const stepMs = time - this.offsetMs;
    const stampBefore = this.offsetMs + this.leadAt(nowMs);
    // The machine's clock has whole milliseconds, so two readings of it differ by up to one.
    const leadMs = stamp - time > STEP_MS ? stamp - time : 0;
    this.offsetMs = time;
    this.leadEndsMs = leadMs === 0 ? 0 : nowMs + leadMs / LEAD_DECAY;
    if (Math.abs(time + leadMs - stampBefore) > STAMP_SLACK_MS) this.onJump.emit();
    if (Math.abs(stepMs) > STAMP_SLACK_MS) this.onStep.emit(stepMs);
  }

  private leadAt(nowMs: number): number {
    if (this.leadEndsMs <= nowMs) this.leadEndsMs = 0;
    return this.leadEndsMs === 0 ? 0 : (this.leadEndsMs - nowMs) * LEAD_DECAY;
  }
}
