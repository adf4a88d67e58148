/** Splits a command that does the same with each of its keys, such as DEL, into short ones. Its caller keeps them atomic. */

import { Args } from './args.ts';
import type { CommandRow, KeyRange } from './command.ts';
import { ErrorReply, type Reply } from './reply.ts';

/** The keys of one part, which takes about a millisecond. */
const PART_KEYS = 250;

/** Returns the number of keys, or 0 if the command cannot be split. */
export function splittableKeys({ byKey, keys }: CommandRow, { count }: Args): number {
  if (byKey === undefined) return 0;
  const { step } = keys as KeyRange;
  return (count - 1) % step === 0 ? (count - 1) / step : 0;
}

/** The parts share the buffer of the arguments. Requires: `splittableKeys`. */
export function* partsByKey({ keys }: CommandRow, { bytes, starts, ends, count }: Args): Generator<Args, void> {
  const words = PART_KEYS * (keys as KeyRange).step;
  for (let first = 1; first < count; first += words) {
    const part = new Args(bytes, 1 + words);
    part.push(starts[0] as number, ends[0] as number);
    for (let i = first; i < Math.min(first + words, count); i++) part.push(starts[i] as number, ends[i] as number);
    yield part;
  }
}

export function replyOfParts({ byKey }: CommandRow, runs: readonly { readonly reply: Reply }[]): Reply {
  const replies: readonly Reply[] = runs.map(({ reply }) => reply);
  const failed = replies.find((reply) => reply instanceof ErrorReply);
  if (failed !== undefined || byKey === 'last') return failed ?? (replies.at(-1) as Reply);
  if (byKey === 'each') return (replies as readonly Reply[][]).flat();
  return (replies as readonly number[]).reduce((sum, each) => sum + each, 0);
}
