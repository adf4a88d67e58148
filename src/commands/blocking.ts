/**
 * What blocking commands share: their timeout, and the layout of their arguments. The commands themselves are with
 * their types: blocking-list.ts, blocking-sorted-set.ts.
 */

import { latin1 } from '../util/bytes.ts';
import type { RowType } from '../keyspace/rows/head.ts';
import { Args } from './args.ts';
import type { Blocking } from './command.ts';
import { CommandError } from './errors.ts';
import type { Reply } from './reply.ts';
import { parseLongDouble } from './strings/string-long-double.ts';

/** Milliseconds are 64 bits in Redis; beyond that they count as negative. */
const TIMEOUT_CEILING_MS = 2 ** 63;

/** The usual timeout, which needs no arithmetic on long doubles. */
const WHOLE_SECONDS = /^\d{1,9}$/;

/** Argument i, seconds with a fraction, in ms; 0 seconds: Infinity. Throws `CommandError`. */
export function timeoutAt(args: Args, i: number): number {
  const text = args.text(i);
  if (WHOLE_SECONDS.test(text)) return Number(text) * 1000 || Number.POSITIVE_INFINITY;
  const parsed = parseLongDouble(text);
  if (parsed === undefined) throw new CommandError('ERR timeout is not a float or out of range');
  const seconds = parsed.infinity === 0 ? Number(parsed.mantissa) * 2 ** parsed.exponent : Number.POSITIVE_INFINITY;
  const ms = Math.ceil(seconds * 1000);
  if (ms < 0 || parsed.infinity !== 0 || ms >= TIMEOUT_CEILING_MS) throw new CommandError('ERR timeout is negative');
  // A time above zero may be too short for a double.
  if (ms === 0) return parsed.mantissa > 0n ? 1 : Number.POSITIVE_INFINITY;
  return ms;
}

/** For commands with the arguments `name key … timeout`. */
export function blocksOnKeys(type: RowType, undo: NonNullable<Blocking['undo']>): Blocking {
  return {
    type,
    timeoutMs: (args) => timeoutAt(args, args.count - 1),
    only: (args, i) => Args.of(args.at(0), args.at(i), args.at(args.count - 1)),
    undo,
  };
}

/** For commands with the arguments `name timeout numkeys key … where [COUNT count]`. */
export function blocksOnNumberedKeys(type: RowType, undo: NonNullable<Blocking['undo']>): Blocking {
  return {
    type,
    timeoutMs: (args) => timeoutAt(args, 1),
    only: (args, i) => {
      const behind = 3 + Number(latin1(args.at(2)));
      const rest = Array.from({ length: args.count - behind }, (_, n) => args.at(behind + n));
      return Args.ofList([args.at(0), args.at(1), '1', args.at(i), ...rest]);
    },
    undo,
  };
}

/** The bytes of an item in a reply. */
export function bytesOf(reply: Reply | undefined): Uint8Array {
  return reply instanceof Uint8Array ? reply : Buffer.from(String(reply));
}
