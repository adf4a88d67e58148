/**
 * `table.sort`: Lua's quicksort, so that elements of equal rank end in the same order as in Redis. The pivot is the median of the
 * first, the middle and the last element.
 *
 * The algorithm asks for one comparison after the other, so that it is the same where the script can pause and where it
 * cannot. Lists of numbers, or of strings, without a function of the script are left to V8: equal ones cannot be told
 * apart.
 */

import { LuaError } from './errors.ts';
import { call, invoke } from './lib-base.ts';
import { fail, isLess as isLessByDefault, isTrue } from './operators.ts';
import { run } from './run-state.ts';
import { placeText } from './sites.ts';
import { first, type LuaFunction, type LuaTable, type LuaValue, type Results, type Steps } from './values.ts';

/** What is being compared. */
const step = { BEGIN: 0, ENDS: 1, MIDDLE_FIRST: 2, LAST_MIDDLE: 3, UP: 4, DOWN: 5 } as const;

class Quicksort {
  /** Is `a` less than `b`? */
  a: LuaValue = undefined;
  b: LuaValue = undefined;
  private readonly items: LuaValue[];
  private readonly site: number;
  private readonly parts: number[] = [];
  private low = 1;
  private high: number;
  private middle = 0;
  private pivot: LuaValue = undefined;
  private i = 0;
  private j = 0;
  private at: number = step.BEGIN;

  constructor(items: LuaValue[], length: number) {
    this.items = items;
    this.high = length;
    this.site = run.site;
  }

  /** Goes on with the answer. Returns false if the list is sorted. Otherwise `a` and `b` are to be compared. */
  next(isLess: boolean): boolean {
    const { items } = this;
    for (;;) {
      switch (this.at) {
        case step.BEGIN:
          if (this.low >= this.high) {
            if (this.parts.length === 0) return false;
            this.high = this.parts.pop() as number;
            this.low = this.parts.pop() as number;
            continue;
          }
          return this.ask(step.ENDS, items[this.high], items[this.low]);
        case step.ENDS:
          if (isLess) this.swap(this.low, this.high);
          if (this.high - this.low === 1) {
            this.low = this.high;
            this.at = step.BEGIN;
            continue;
          }
          this.middle = Math.floor((this.low + this.high) / 2);
          return this.ask(step.MIDDLE_FIRST, items[this.middle], items[this.low]);
        case step.MIDDLE_FIRST:
          if (!isLess) return this.ask(step.LAST_MIDDLE, items[this.high], items[this.middle]);
          this.swap(this.middle, this.low);
          this.split();
          break;
        case step.LAST_MIDDLE:
          if (isLess) this.swap(this.middle, this.high);
          this.split();
          break;
        case step.UP:
          if (isLess) {
            if (this.i > this.high) fail('invalid order function for sorting', this.site);
            return this.ask(step.UP, items[++this.i], this.pivot);
          }
          return this.ask(step.DOWN, this.pivot, items[--this.j]);
        default:
          if (isLess) {
            if (this.j < this.low) fail('invalid order function for sorting', this.site);
            return this.ask(step.DOWN, this.pivot, items[--this.j]);
          }
          if (this.j >= this.i) {
            this.swap(this.i, this.j);
            return this.ask(step.UP, items[++this.i], this.pivot);
          }
          this.divide();
      }
      if (this.at === step.UP) return this.ask(step.UP, items[++this.i], this.pivot);
    }
  }

  private ask(at: number, a: LuaValue, b: LuaValue): true {
    this.at = at;
    this.a = a;
    this.b = b;
    return true;
  }

  /** The three are in order: begins to move smaller elements before the pivot. */
  private split(): void {
    const { low, high, middle } = this;
    if (high - low === 2) {
      this.low = high;
      this.at = step.BEGIN;
      return;
    }
    this.pivot = this.items[middle];
    this.swap(middle, high - 1);
    this.i = low;
    this.j = high - 1;
    this.at = step.UP;
  }

  /** The pivot is in its place: the smaller part is next, the larger one waits. */
  private divide(): void {
    const { low, high, i } = this;
    this.swap(high - 1, i);
    if (i - low < high - i) {
      this.parts.push(i + 1, high);
      this.high = i - 1;
    } else {
      this.parts.push(low, i - 1);
      this.low = i + 1;
    }
    this.at = step.BEGIN;
  }

  private swap(i: number, j: number): void {
    const { items } = this;
    const kept = items[i];
    items[i] = items[j];
    items[j] = kept;
  }
}

/** An error without a place: here no code of the script compares. */
function byDefault(a: LuaValue, b: LuaValue): Results {
  const { site } = run;
  try {
    return isLessByDefault(a, b, site);
  } catch (thrown) {
    if (!(thrown instanceof LuaError) || typeof thrown.value !== 'string') throw thrown;
    throw new LuaError(thrown.value.slice(placeText(site).length), site);
  }
}

/** Sorts numbers, or strings. Returns false if they are neither. */
function sortAlike(items: LuaValue[], length: number): boolean {
  const type = typeof items[1];
  if (type !== 'number' && type !== 'string') return false;
  for (let i = 1; i <= length; i++) {
    const item = items[i];
    if (typeof item !== type || item !== item) return false;
  }
  const sorted =
    type === 'number'
      ? Float64Array.from(items.slice(1, length + 1) as number[]).sort()
      : items.slice(1, length + 1).sort();
  for (let i = 0; i < length; i++) items[i + 1] = sorted[i];
  return true;
}

export function sortPlainly(table: LuaTable, order: LuaFunction | undefined): void {
  const length = table.length();
  const items = table.list(length);
  if (order === undefined && sortAlike(items, length)) return;
  const sort = new Quicksort(items, length);
  let isLess = false;
  while (sort.next(isLess)) {
    if (--run.fuel < 0) run.look();
    isLess = isTrue(first(order === undefined ? byDefault(sort.a, sort.b) : invoke(order, sort.a, sort.b)));
  }
}

/** The same where the script can pause. */
export function* sortSteps(table: LuaTable, order: LuaFunction | undefined): Steps {
  const length = table.length();
  const items = table.list(length);
  if (order === undefined && sortAlike(items, length)) return undefined;
  const isBrief = order?.pausable === undefined;
  const sort = new Quicksort(items, length);
  let isLess = false;
  while (sort.next(isLess)) {
    if (--run.fuel < 0 && run.isDue()) yield;
    if (order === undefined) isLess = isTrue(byDefault(sort.a, sort.b));
    else if (isBrief) isLess = isTrue(first(invoke(order, sort.a, sort.b)));
    else isLess = isTrue(first(yield* call(order, sort.a, sort.b)));
  }
  return undefined;
}
