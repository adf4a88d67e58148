/** What ends a script, or a call that it protects. */

import type { LuaValue } from './values.ts';

/** A chunk does not compile. The message names chunk and line. */
export class LuaSyntaxError extends Error {
  override readonly name = 'LuaSyntaxError';
}

/** An error that a script may catch with `pcall`. Not a JavaScript error, since a stack trace costs much more. */
export class LuaError {
  /** Any value; mostly a text that begins with the place. */
  readonly value: LuaValue;
  /** Where it was raised: a site, see sites.ts. */
  readonly site: number;
  constructor(value: LuaValue, site: number) {
    this.value = value;
    this.site = site;
  }
}

/**
 * Thrown where the plain form of a script cannot continue: it must start over in the form that can pause. No `pcall`
 * catches it.
 */
export class FormChange {
  readonly why: 'time' | 'depth' | 'coroutine' | 'place';
  /** What the script waits for, if it has to. */
  readonly awaited: (() => Promise<void>) | undefined;
  constructor(why: FormChange['why'], awaited?: () => Promise<void>) {
    this.why = why;
    this.awaited = awaited;
  }
}

/** Ends a script, whatever it catches. */
export class Fatal {
  readonly thrown: unknown;
  constructor(thrown: unknown) {
    this.thrown = thrown;
  }
}

/**
 * The error of the script behind what was thrown in its pausable form. Whatever must end the script is thrown again,
 * and so is a bug.
 */
export function errorOf(thrown: unknown): LuaError {
  if (thrown instanceof LuaError) return thrown;
  if (!(thrown instanceof RangeError)) throw thrown;
  return new LuaError(isStackFull(thrown) ? 'stack overflow' : 'not enough memory', 0);
}

/** The same in the plain form, which goes deeper in the other one. */
export function plainErrorOf(thrown: unknown): LuaError {
  if (thrown instanceof RangeError && isStackFull(thrown)) throw new FormChange('depth');
  return errorOf(thrown);
}

export function isStackFull(thrown: RangeError): boolean {
  return thrown.message.includes('call stack');
}
