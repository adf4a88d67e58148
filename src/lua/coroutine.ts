/**
 * Runs the pausable form of a script. Each function that runs is a generator; what it yields says what is next:
 *
 * ```
 * another generator ─▶ a call: it runs until it returns, then this one goes on with its results
 * undefined         ─▶ an order (resume or yield of a coroutine); without one the script pauses
 * ```
 *
 * So the script's own stack is a list here, not the stack of JavaScript: it may be as deep as in Lua, tail calls take no
 * room, and the script can stop anywhere.
 */

import { errorOf, LuaError } from './errors.ts';
import { NO_SITE, placeText } from './sites.ts';
import { run, TAIL } from './run-state.ts';
import { all, Coroutine, LuaFunction, type LuaValue, type Results, type Steps } from './values.ts';

/** Deepest nesting of calls, as in Lua. */
const MAX_DEPTH = 19_999;

export const PAUSED: unique symbol = Symbol('paused');

type Order =
  | { readonly kind: 'resume'; readonly coroutine: Coroutine; readonly values: readonly LuaValue[] }
  | { readonly kind: 'yield'; readonly values: readonly LuaValue[] };

export class Scheduler {
  current = new Coroutine();
  private order: Order | undefined = undefined;
  /** What the topmost generator gets next. */
  private sent: Results = undefined;
  private thrown: LuaError | undefined = undefined;

  constructor(main: Steps) {
    this.current.status = 'running';
    this.push(this.current, main, false);
  }

  /** Whether the running code belongs to the script itself, not to a coroutine of its own. */
  get isMain(): boolean {
    return this.current.resumer === undefined;
  }

  /** To be followed by a `yield` without a value. */
  give(order: Order): void {
    this.order = order;
  }

  /** Runs until the script returns or pauses. Throws its error, and whatever must end it. */
  advance(): Results | typeof PAUSED {
    for (;;) {
      const { current } = this;
      const top = current.frames.at(-1) as Steps;
      let step: IteratorResult<Steps | undefined, Results>;
      try {
        const { thrown, sent } = this;
        if (thrown === undefined) step = top.next(sent);
        else {
          this.thrown = undefined;
          step = top.throw(thrown);
        }
      } catch (error) {
        this.fail(errorOf(error));
        continue;
      }
      if (step.done === true) {
        if (step.value === TAIL) {
          this.pop();
          this.push(current, run.tail as Steps, true);
          this.sent = undefined;
          continue;
        }
        this.pop();
        this.sent = step.value;
        if (current.frames.length > 0) continue;
        if (current.resumer === undefined) return step.value;
        this.leave(current, [true, ...all(step.value)]);
        continue;
      }
      this.sent = undefined;
      if (step.value !== undefined) this.enter(step.value);
      else if (this.order === undefined) return PAUSED;
      else this.obey(this.order);
    }
  }

  private push(coroutine: Coroutine, steps: Steps, isTail: boolean): void {
    coroutine.frames.push(steps);
    coroutine.sites.push(NO_SITE);
    coroutine.tails.push(isTail);
  }

  private pop(): void {
    const { frames, sites, tails } = this.current;
    frames.pop();
    sites.pop();
    tails.pop();
  }

  private enter(steps: Steps): void {
    const { current } = this;
    const { frames, sites } = current;
    sites[sites.length - 1] = run.site;
    if (frames.length < MAX_DEPTH) this.push(current, steps, false);
    else this.thrown = new LuaError(`${placeText(run.site)}stack overflow`, run.site);
  }

  /** The topmost function has failed: its caller gets the error. */
  private fail(error: LuaError): void {
    const { current } = this;
    run.defers = false;
    this.pop();
    if (current.frames.length > 0) this.thrown = error;
    else if (current.resumer === undefined) throw error;
    else this.leave(current, [false, error.value]);
  }

  private leave(coroutine: Coroutine, results: Results): void {
    coroutine.status = 'dead';
    this.goBack(coroutine, results);
  }

  private goBack(coroutine: Coroutine, results: Results): void {
    const resumer = coroutine.resumer as Coroutine;
    coroutine.resumer = undefined;
    run.levels = coroutine.levels;
    resumer.status = 'running';
    this.current = resumer;
    this.sent = results;
  }

  private obey(order: Order): void {
    this.order = undefined;
    const { current } = this;
    if (order.kind === 'yield') {
      current.status = 'suspended';
      this.goBack(current, [true, ...order.values]);
      return;
    }
    const { coroutine, values } = order;
    const { entry } = coroutine;
    current.status = 'normal';
    coroutine.status = 'running';
    coroutine.resumer = current;
    coroutine.levels = run.levels;
    run.levels++;
    this.current = coroutine;
    if (entry === undefined) this.sent = values;
    else {
      coroutine.entry = undefined;
      this.push(coroutine, stepsOf(entry, values), false);
    }
  }

  /** The place of a function that called others: level 1 is the running one, 2 its caller. */
  placeAt(level: number): string {
    const { frames, sites, tails } = this.current;
    let left = level - 1;
    for (let i = frames.length - 1; i > 0; i--) {
      if (tails[i] === true && --left === 0) return '';
      if (--left === 0) return placeText(sites[i - 1] as number);
    }
    return '';
  }
}

/** A call of any function as a generator. */
function* stepsOf(callee: LuaFunction, values: readonly LuaValue[]): Steps {
  run.site = NO_SITE;
  return callee.pausable === undefined ? callee.plain(...values) : yield callee.pausable(...values);
}

/** The scheduler of the running script. Undefined if it runs in its plain form. */
export const scheduled: { by: Scheduler | undefined } = { by: undefined };
