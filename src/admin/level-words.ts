/** Parses levels of consistency: `one`, `quorum`, …, or `R n`, `W n`, `R n W m`. */

import { type Level, levelNamed, levelOfCounts } from '../repl/coordinator/level.ts';
import { LEVEL_NAMES } from '../config/levels.ts';
import type { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { clampedIntegerOf } from '../commands/number.ts';

/** Highest number for R and W. */
const MAX_COUNT = 30;

const UNKNOWN = `ERR no such level: ${LEVEL_NAMES.join(', ')}, or R <replicas> and W <replicas>`;

/** The level that begins at argument `at`, and the index after it. Throws `CommandError`. */
export function levelAt(args: Args, at: number): { readonly level: Level; readonly next: number } {
  const name = args.text(at).toLowerCase();
  if (name !== 'r' && name !== 'w') {
    const level = levelNamed(name);
    if (level === undefined) throw new CommandError(UNKNOWN);
    return { level, next: at + 1 };
  }
  let r: number | undefined;
  let w: number | undefined;
  let i = at;
  for (; i + 1 < args.count; i += 2) {
    const word = args.text(i).toLowerCase();
    if (word === 'r' && r === undefined) r = countAt(args, i + 1);
    else if (word === 'w' && w === undefined) w = countAt(args, i + 1);
    else break;
  }
  if (i === at) throw new CommandError(UNKNOWN);
  return { level: levelOfCounts(r, w), next: i };
}

function countAt(args: Args, i: number): number {
  const count = clampedIntegerOf(args, i);
  if (count < 1 || count > MAX_COUNT)
    throw new CommandError(`ERR the number of replicas must be from 1 to ${MAX_COUNT}`);
  return count;
}
