/**
 * What a command does with each of its keys, in the terms of Redis's key specifications: RO, RW, OW (overwrites), RM
 * (removes), and access, update, insert, delete for the value; `not_key`: it is a channel.
 */

import type { Args } from './args.ts';
import type { CommandRow } from './command.ts';

/** `position`: 0 for the first key. */
export function keyFlags({ keyFlags: known, flags }: CommandRow, position: number): readonly string[] {
  if (known === undefined) return flags.includes('readonly') ? ['RO', 'access'] : ['RW', 'access', 'update'];
  const [first, others] = typeof known === 'string' ? [known, known] : known;
  return (position === 0 ? first : others).split(' ');
}

/** Like `keyFlags`, for one call. */
export function keyFlagsOfCall(command: CommandRow, words: Args, position: number): readonly string[] {
  return command.keyFlagsOf?.(words).split(' ') ?? keyFlags(command, position);
}

/** Whether one of these options is among the arguments from `from` on. */
export function hasWord(words: Args, from: number, ...names: readonly string[]): boolean {
  for (let i = from; i < words.count; i++) if (names.includes(words.upper(i))) return true;
  return false;
}
