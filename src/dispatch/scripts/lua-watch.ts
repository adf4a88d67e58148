/**
 * Looks after a running script: how long it may run before it pauses or ends, and how much memory it takes.
 *
 * The plain form cannot pause. If the script may, it changes its form after PLAIN_MS of the processor's time, since on
 * a busy machine the other form would only make all clients wait longer; otherwise it is ended when its time is up. In
 * the pausable form it pauses after each SLICE_MS, except within a metamethod or the function of a `tostring`: if such
 * a call lasts for STUCK_MS, the script is ended.
 */

import type { Clock } from '../../env/env.ts';
import { Fatal, FormChange, LuaError } from '../../lua/errors.ts';
import { placeText } from '../../lua/sites.ts';
import { run, type Watch } from '../../lua/run-state.ts';
import { ScriptStopped } from '../handler-faults.ts';
import { budget } from '../../util/budget.ts';
import { LuaMemory, type Gauge } from './lua-memory.ts';
import type { ScriptWorld } from './lua-redis.ts';

/** How long a script runs in its plain form, if it can change to the other one. */
const PLAIN_MS = 3;

/** The same by the clock, if the process gets little of the processor. */
const MAX_PLAIN_MS = 100;

/** Most scripts end sooner, and need no look at the processor's time, which takes some µs. */
const BRIEF_US = 1_000;

/** How long a pausing script runs in between. */
const SLICE_MS = 1;

/** How long a script may run on where it cannot pause, once it should. */
const STUCK_MS = 5_000;

/** Time between two measurements of memory, in which a script makes some 20 MB of tables. */
const MEMORY_US = 16_000;

export interface WatchOptions {
  readonly clock: Clock;
  limitMs(): number;
  readonly machine: Gauge;
  /** A script that makes a longer string ends with an error. */
  maxStringBytes(): number;
}

type WatchedWorld = Pick<ScriptWorld, 'mayRest' | 'checkTime'>;

export class ScriptWatch implements Watch {
  private readonly options: WatchOptions;
  private readonly memory = new LuaMemory();
  private world: WatchedWorld | undefined = undefined;
  private isPausable = false;
  /** Whether it may pause. */
  private mayRest = false;
  /** When it must pause, or change its form. */
  private dueUs = 0;
  /** When it is ended where it cannot pause. */
  private endUs = 0;
  /** The script has got an error for lack of memory, which it may have caught. */
  private wasRefused = false;
  private measuredUs = 0;
  private startUs = 0;
  /** The CPU time measured after BRIEF_US, or undefined if the script has not run that long yet. */
  private cpuUs: number | undefined = undefined;

  constructor(options: WatchOptions) {
    this.options = options;
  }

  /** A script starts. */
  begin(world: WatchedWorld | undefined): void {
    const { options } = this;
    const mayRest = world?.mayRest === true;
    this.world = world;
    const limitMs = options.limitMs();
    const nowUs = options.clock.monotonicUs();
    this.isPausable = false;
    this.mayRest = mayRest;
    this.cpuUs = undefined;
    this.wasRefused = false;
    this.memory.begin(options.machine, options.maxStringBytes());
    this.measuredUs = this.startUs = nowUs;
    this.endUs = limitMs > 0 ? nowUs + limitMs * 1000 : Number.POSITIVE_INFINITY;
    this.dueUs = mayRest ? nowUs + PLAIN_MS * 1000 : this.endUs;
  }

  end(): void {
    this.world = undefined;
  }

  nowUs(): number {
    return this.options.clock.monotonicUs();
  }

  /** Called when the script continues, in a new slice or in its other form within the same tick. Returns the time. */
  resume(isPausable: boolean): number {
    this.isPausable = isPausable;
    this.memory.isActive = true;
    // The plain form begins when the script does.
    if (!isPausable) return this.startUs;
    const nowUs = this.nowUs();
    if (!this.mayRest) return nowUs;
    this.dueUs = nowUs + SLICE_MS * 1000;
    this.endUs = this.dueUs + STUCK_MS * 1000;
    return nowUs;
  }

  stop(): void {
    this.memory.isActive = false;
  }

  look(): void {
    const nowUs = this.measure();
    if (this.mayRest && !this.isPausable) {
      if (nowUs > this.dueUs && (nowUs > this.endUs || this.hasWorked(PLAIN_MS, nowUs))) throw new FormChange('time');
      return;
    }
    this.checkTime(nowUs);
  }

  private checkTime(nowUs: number): void {
    try {
      this.world?.checkTime?.(nowUs);
    } catch (thrown) {
      throw new Fatal(thrown);
    }
    if (nowUs > this.endUs) throw new Fatal(new ScriptStopped());
  }

  isDue(): boolean {
    const nowUs = this.measure();
    this.checkTime(nowUs);
    return nowUs > this.dueUs && this.mayRest;
  }

  /** Whether the process has worked for this long since the script began. */
  private hasWorked(leastMs: number, nowUs: number): boolean {
    const cpuUs = this.usedUs();
    if (cpuUs === 0 || nowUs - this.startUs > MAX_PLAIN_MS * 1000) return true;
    return this.cpuUs !== undefined && cpuUs - this.cpuUs > leastMs * 1000;
  }

  private usedUs(): number {
    const { userUs, systemUs } = this.options.machine.cpu();
    return userUs + systemUs;
  }

  private measure(): number {
    const nowUs = this.nowUs();
    // Its first millisecond counts as work.
    if (this.cpuUs === undefined && nowUs - this.startUs > BRIEF_US) this.cpuUs = this.usedUs() - BRIEF_US;
    if (nowUs - this.measuredUs > MEMORY_US) {
      this.measuredUs = nowUs;
      this.limited(() => this.memory.look());
    }
    return nowUs;
  }

  take(bytes: number): void {
    this.limited(() => this.memory.string(bytes));
  }

  /** What is too much is an error of the script. */
  private limited(check: () => void): void {
    try {
      check();
    } catch (thrown) {
      if (!(thrown instanceof RangeError)) throw thrown;
      if (this.wasRefused) endIfHeapIsFull();
      this.wasRefused = true;
      throw new LuaError(placeText(run.site) + thrown.message, run.site);
    }
  }
}

/** A script that catches its memory errors and keeps allocating is ended, whatever it catches. */
function endIfHeapIsFull(): void {
  try {
    budget.check();
  } catch (thrown) {
    throw new Fatal(thrown);
  }
}
