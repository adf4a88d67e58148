/** Keys of commands that say how many follow (LMPOP, ZUNION, SINTERCARD, …). */

import type { Args } from './args.ts';
import type { KeyFinder, KeyRange } from './command.ts';
import { CommandError } from './errors.ts';
import { clampToSafe, parseInt64, parseSafeInteger } from './number.ts';
import { optionName, syntaxError } from './options.ts';

const NOWHERE: KeyRange = { first: 0, last: 0, step: 0 };

/** Finds the keys after the number at argument `at`; with `destination` also the key in argument 1. */
export function numberedKeys(at: number, destination = false): KeyFinder {
  return {
    range: destination ? { first: 1, last: 1, step: 1 } : NOWHERE,
    find(args) {
      const keys = destination ? [1] : [];
      const end = Math.min(at + 1 + numberAt(args, at), args.count);
      for (let i = at + 1; i < end; i++) keys.push(i);
      return keys;
    },
  };
}

/** The number of keys at argument `at`; 0 if that is invalid. */
function numberAt(args: Args, at: number): number {
  const count = parseSafeInteger(args.bytes, args.starts[at] as number, args.ends[at] as number);
  return count >= 1 ? count : 0;
}

/** The arguments of LMPOP, ZMPOP and their blocking forms: arguments [first, end) are the keys. */
export interface PopRequest<End> {
  readonly args: Args;
  readonly first: number;
  readonly end: number;
  readonly from: End;
  readonly most: number;
}

/** Parses `numkeys key … end [COUNT count]` from argument `at` on; `endOf` parses the end. Throws `CommandError`. */
export function popRequest<End>(args: Args, at: number, endOf: (args: Args, i: number) => End): PopRequest<End> {
  const first = at + 1;
  const end = first + positiveAt(args, at, 'ERR numkeys should be greater than 0');
  if (end >= args.count) throw syntaxError();
  const from = endOf(args, end);
  let most: number | undefined;
  for (let i = end + 1; i < args.count; i += 2) {
    if (most !== undefined || optionName(args, i) !== 'COUNT' || i + 1 >= args.count) throw syntaxError();
    most = positiveAt(args, i + 1, 'ERR count should be greater than 0');
  }
  return { args, first, end, from, most: most ?? 1 };
}

/** Argument i as a number of at least 1; else throws a `CommandError` with `message`. */
function positiveAt(args: Args, i: number, message: string): number {
  const value = parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number);
  if (value === undefined || value < 1) throw new CommandError(message);
  return clampToSafe(value);
}
