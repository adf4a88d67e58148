/**
 * The state that the running script's compiled code shares with the libraries. There is only one, since only one script
 * runs at a time. The code that starts or resumes a script sets it.
 */

import type { LuaTable, LuaValue, Results, Steps } from './values.ts';

/** Looks after a running script: time and memory. */
export interface Watch {
  nowUs(): number;
  /** Called now and then where the script cannot pause. Throws what must end it, or change its form. */
  look(): void;
  /** Whether the script, which can pause here, must do so. Throws what must end it. */
  isDue(): boolean;
  /** A string or table of this many bytes is about to be made. Throws `LuaError`. */
  take(bytes: number): void;
}

/** Time between two looks at the clock, in µs. */
const LOOK_US = 250;
const MIN_FUEL = 50;
const MAX_FUEL = 100_000;

/** Most calls within calls that go through a library function or a metamethod, as in Lua. */
export const MAX_LEVELS = 200;

class RunState {
  /** Loops and calls until the next look at the clock. */
  fuel = 0;
  /** Where the script is: the last call or operator that left the fast path. */
  site = 0;
  /** Calls within calls that go through a library function or a metamethod. */
  levels = 0;
  /** Whether an operator leaves the call of a metamethod to its caller, in `pending`. */
  defers = false;
  pending: Steps | undefined = undefined;
  /** The call that takes the place of the one that returns `TAIL`. */
  tail: Steps | undefined = undefined;
  /** The tables KEYS and ARGV. They are undefined for functions. */
  keys: LuaTable | undefined = undefined;
  argv: LuaTable | undefined = undefined;
  /** The globals while a library is loaded, which are few. */
  loading: LuaTable | undefined = undefined;
  /** What `("x").name` looks names up in. */
  strings: LuaTable | undefined = undefined;
  watch: Watch = { nowUs: () => 0, look: () => {}, isDue: () => false, take: () => {} };
  private lookedUs = 0;
  private refill = 1000;

  /** Sets what belongs to one script, and starts its clock. */
  begin(watch: Watch, nowUs: number): void {
    this.watch = watch;
    this.lookedUs = nowUs;
    this.fuel = this.refill = 1000;
    this.site = 0;
    this.defers = false;
    this.pending = this.tail = undefined;
  }

  /** Fuel for about `LOOK_US`, judged by how long the last lasted. */
  private fill(): void {
    const nowUs = this.watch.nowUs();
    const tookUs = Math.max(nowUs - this.lookedUs, 1);
    this.lookedUs = nowUs;
    const factor = Math.min(LOOK_US / tookUs, 8);
    // A small integer, which V8 keeps in the object: decrementing any other number would allocate memory.
    this.fuel = this.refill = Math.max(MIN_FUEL, Math.min(this.refill * factor, MAX_FUEL)) | 0;
  }

  /** The fuel is used up where the script cannot pause. */
  look(site = this.site): void {
    this.site = site;
    this.fill();
    this.watch.look();
  }

  /** The fuel is used up where the script can pause: whether it must. */
  isDue(site = this.site): boolean {
    this.site = site;
    this.fill();
    return this.watch.isDue();
  }
}

export const run: RunState = new RunState();

/** Work of a library function on this many bytes. Throws if the script must end. */
export function spend(bytes: number): void {
  run.fuel = (run.fuel - bytes / 64) | 0;
  if (run.fuel < 0) run.look();
}

/** Returned by an operator: its caller must run `run.pending`. */
export const MORE: Results = Object.freeze([]) as readonly LuaValue[];

/** Returned by a function: `run.tail` gives the results. */
export const TAIL: Results = Object.freeze([]) as readonly LuaValue[];
