/**
 * Lua values in JavaScript: nil is undefined, numbers and booleans are themselves, a string has one character per byte.
 * Tables, functions and coroutines are objects of their classes; a pointer is any other object, such as `cjson.null`.
 */

export type LuaValue = undefined | boolean | number | string | LuaTable | LuaFunction | Coroutine | Pointer;

/**
 * What a call returns: one value as itself, and none or several in an array, which is never a Lua value. Use `first` to
 * get one value.
 */
export type Results = LuaValue | readonly LuaValue[];

export type Plain = (...args: LuaValue[]) => Results;

/** Yields to the scheduler (coroutine.ts). */
export type Steps = Generator<Steps | undefined, Results, Results>;

export type Pausable = (...args: LuaValue[]) => Steps;

/** No value at all. */
export const NONE: readonly LuaValue[] = Object.freeze([]);

export class LuaFunction {
  /** Runs it to its end. */
  readonly plain: Plain;
  /** Runs it so that it can pause. Undefined if `plain` is short. Only a function that `callsBack` may change it. */
  pausable: Pausable | undefined;
  /** It is of a library, and may run code of the script, or pause. */
  callsBack = false;
  /** Like `plain`, for a call whose results are unused. Only some library functions have it. */
  forEffect: Plain | undefined = undefined;

  constructor(plain: Plain, pausable?: Pausable) {
    this.plain = plain;
    this.pausable = pausable;
  }
}

/** Its stack: coroutine.ts runs it. */
export class Coroutine {
  status: 'suspended' | 'running' | 'normal' | 'dead' = 'suspended';
  /** Undefined once it has begun. */
  entry: LuaFunction | undefined;
  readonly frames: Steps[] = [];
  /** For each frame the site of the call that it waits for. */
  readonly sites: number[] = [];
  /** Whether each frame took the place of its caller. */
  readonly tails: boolean[] = [];
  resumer: Coroutine | undefined = undefined;
  /** `run.levels` when it was resumed. */
  levels = 0;

  constructor(entry?: LuaFunction) {
    this.entry = entry;
  }
}

/** Functions of libraries that always return one value. */
export const SINGLE: WeakSet<LuaFunction> = new WeakSet();

/** Light userdata. */
export class Pointer {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
}

/** The value behind `cjson.null`. */
export const NULL_POINTER: Pointer = new Pointer('userdata: (nil)');

export function first(results: Results): LuaValue {
  return Array.isArray(results) ? (results as readonly LuaValue[])[0] : (results as LuaValue);
}

/** The results as an array. */
export function all(results: Results): readonly LuaValue[] {
  return Array.isArray(results) ? (results as readonly LuaValue[]) : [results as LuaValue];
}

// --- tables ----------------------------------------------------------------------------------------------------------

/** Up to this many keys are compared one by one. */
export const FEW_KEYS = 16;

/** Positions of a traversal from here on are those of `keys`. */
const KEYS_AT = 2 ** 30;

/** Longest list. */
const MAX_ITEMS = 2 ** 26;

// Both are shared by all tables that have no items, or no keys, and are never written.
const NO_ITEMS: LuaValue[] = [undefined];
const NO_KEYS: LuaValue[] = [];

/**
 * A Lua table: a list of the values at 1, 2, 3 …, and for all other keys two parallel lists in the order of insertion,
 * with an index once they are many.
 *
 * Invariants:
 * - `items[0]` is unused; `items[i]` is the value at i. The first key after the list, `items.length`, is not among `keys`
 *   with a value.
 * - A field that is cleared keeps its place in `keys` until the next new key needs room, so a traversal may clear
 *   fields.
 * - Nothing of a table is a property of a JavaScript object, so no key has a meaning of its own.
 */
export class LuaTable {
  items: LuaValue[] = NO_ITEMS;
  keys: LuaValue[] = NO_KEYS;
  values: LuaValue[] = NO_KEYS;
  private index: Map<LuaValue, number> | undefined = undefined;
  /** Keys that fit before cleared ones are dropped. */
  private room = 0;
  /** How many items Lua would have room for: where there are holes, `length` depends on it. */
  private capacity = 0;
  private hasHoles = false;
  private hasNumbers = false;
  isReadonly = false;
  metatable: LuaTable | undefined = undefined;

  /** A table of these items; takes over the array, whose element 0 is unused. */
  static of(items: LuaValue[]): LuaTable {
    const table = new LuaTable();
    if (items.length === 1) return table;
    table.items = items;
    table.capacity = items.length - 1;
    if (items.indexOf(undefined, 1) > 0) {
      table.hasHoles = true;
      table.capacity = roundedSize(table.capacity);
    }
    return table;
  }

  /** A table of these fields; takes over the arrays. Requires: the keys are few, differ, and are texts. */
  static ofFields(keys: LuaValue[], values: LuaValue[]): LuaTable {
    const table = new LuaTable();
    if (keys.length === 0) return table;
    table.keys = keys;
    table.values = values;
    table.room = Math.max(keys.length, 4);
    return table;
  }

  /** Sets the items of a constructor, whose element 0 is unused. Takes over the array. */
  fill(items: LuaValue[]): void {
    for (let i = 1; i < items.length; i++) this.set(i, items[i]);
    if (this.items === NO_ITEMS || this.items.length <= items.length) {
      if (items.length > 1) Object.assign(this, { items, capacity: roundedSize(items.length - 1) });
      this.hasHoles ||= items.indexOf(undefined, 1) > 0;
    }
  }

  getString(key: string): LuaValue {
    const { keys } = this;
    if (this.index !== undefined) {
      const at = this.index.get(key);
      return at === undefined ? undefined : this.values[at];
    }
    for (let i = 0; i < keys.length; i++) if (keys[i] === key) return this.values[i];
    return undefined;
  }

  get(key: LuaValue): LuaValue {
    if (typeof key === 'number') {
      const i = key | 0;
      if (i === key && i > 0 && i < this.items.length) return this.items[i];
    }
    const at = this.find(key);
    return at < 0 ? undefined : this.values[at];
  }

  /** Requires: the key is neither nil nor NaN. */
  set(key: LuaValue, value: LuaValue): void {
    if (typeof key === 'number') {
      const i = key | 0;
      if (i === key && i > 0) {
        const { length } = this.items;
        if (i < length) {
          if (value === undefined) this.clearItem(i);
          else this.items[i] = value;
          return;
        }
        if (i === length && i < MAX_ITEMS) {
          if (value !== undefined) this.append(value);
          return;
        }
      }
    }
    this.setField(key, value);
  }

  /** Sets a key that is not in the list. */
  setField(key: LuaValue, value: LuaValue): void {
    const at = this.find(key);
    if (at >= 0) this.values[at] = value;
    else if (value !== undefined) this.add(key, value);
  }

  private find(key: LuaValue): number {
    if (this.index !== undefined) return this.index.get(key) ?? -1;
    const { keys } = this;
    for (let i = 0; i < keys.length; i++) if (keys[i] === key) return i;
    return -1;
  }

  private add(key: LuaValue, value: LuaValue): void {
    if (this.keys.length >= this.room) this.makeRoom();
    if (typeof key === 'number') {
      this.hasNumbers = true;
      // Tells no negative zero from zero.
      if (key === 0) key = 0;
    }
    const at = this.keys.push(key) - 1;
    this.values.push(value);
    if (this.index !== undefined) this.index.set(key, at);
    else if (at >= FEW_KEYS) this.index = indexOf(this.keys);
  }

  /** Drops cleared keys, and doubles the room if most are in use. */
  private makeRoom(): void {
    const { keys, values } = this;
    if (this.room === 0) {
      this.keys = [];
      this.values = [];
      this.room = 4;
      return;
    }
    let live = 0;
    for (let i = 0; i < keys.length; i++) {
      if (values[i] === undefined) continue;
      keys[live] = keys[i];
      values[live++] = values[i];
    }
    const isChanged = live < keys.length;
    if (live > this.room / 2) this.room *= 2;
    if (!isChanged) return;
    keys.length = values.length = live;
    this.index = live > FEW_KEYS ? indexOf(keys) : undefined;
  }

  private append(value: LuaValue): void {
    if (this.items === NO_ITEMS) this.items = [undefined];
    const { length } = this.items;
    this.items.push(value);
    if (length > this.capacity) this.capacity = length < 5 ? (length > 2 ? 4 : length) : this.capacity * 2;
    if (this.hasNumbers) this.takeOver();
  }

  /** Moves items that were set ahead of the list into it. */
  private takeOver(): void {
    for (;;) {
      const at = this.find(this.items.length);
      const value = at < 0 ? undefined : this.values[at];
      if (value === undefined) return;
      this.values[at] = undefined;
      this.items.push(value);
    }
  }

  private clearItem(i: number): void {
    if (i === this.items.length - 1) this.items.pop();
    else {
      this.items[i] = undefined;
      this.hasHoles = true;
    }
  }

  /** `#table`: a border, which with holes is the one that Lua finds. */
  length(): number {
    const { items } = this;
    const last = items.length - 1;
    if (!this.hasHoles) return last;
    let high = Math.max(this.capacity, last);
    if (items[high] !== undefined) return high;
    let low = 0;
    while (high - low > 1) {
      const middle = (low + high) >>> 1;
      if (items[middle] === undefined) high = middle;
      else low = middle;
    }
    return low;
  }

  /** The values at 1 to `length`, behind an unused one, to be changed in place. Requires: length is that of the table. */
  list(length: number): LuaValue[] {
    while (this.items.length <= length) this.append(this.get(this.items.length) ?? false);
    return this.items;
  }

  // --- traversal ---------------------------------------------------------------------------------------------------

  /** The position of the first entry after this position; 0: there is none. Starts with 0. */
  after(position: number): number {
    let next = position + 1;
    if (next < KEYS_AT) {
      const { items } = this;
      for (; next < items.length; next++) if (items[next] !== undefined) return next;
      next = KEYS_AT;
    }
    const { values } = this;
    for (let i = next - KEYS_AT; i < values.length; i++) if (values[i] !== undefined) return KEYS_AT + i;
    return 0;
  }

  keyAt(position: number): LuaValue {
    return position < KEYS_AT ? position : this.keys[position - KEYS_AT];
  }

  valueAt(position: number): LuaValue {
    return position < KEYS_AT ? this.items[position] : this.values[position - KEYS_AT];
  }

  /** Sets a field whose position is known. Requires: no key was added since. */
  setAt(position: number, value: LuaValue): void {
    this.values[position - KEYS_AT] = value;
  }

  /** The position of a key, as `after` returns it; -1: it cannot have been in the table. nil is at 0. */
  positionOf(key: LuaValue): number {
    if (key === undefined) return 0;
    const isPlace = typeof key === 'number' && Number.isInteger(key) && key > 0;
    if (isPlace && key <= this.items.length) return key;
    const at = this.find(key);
    if (at >= 0) return KEYS_AT + at;
    // The list may have become shorter since the traversal was there.
    return isPlace ? this.items.length : -1;
  }
}

function indexOf(keys: readonly LuaValue[]): Map<LuaValue, number> {
  const index = new Map<LuaValue, number>();
  for (let i = 0; i < keys.length; i++) index.set(keys[i], i);
  return index;
}

/** The room that Lua makes for a constructor of `count` items. */
function roundedSize(count: number): number {
  let size = count;
  let exponent = 0;
  for (; size >= 16; exponent++) size = (size + 1) >> 1;
  return size << exponent;
}
