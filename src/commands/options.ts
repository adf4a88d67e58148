/** Options that several commands share: expiry, and names of options. */

import type { Bytes } from '../util/bytes.ts';
import type { Args } from './args.ts';
import { CommandError, invalidExpire, SYNTAX_ERROR } from './errors.ts';
import { clampToSafe, INT64_MAX, INT64_MIN, int64Of } from './number.ts';

/** The unit of an expiry: seconds or milliseconds, from now or since 1970. */
export interface ExpiryUnit {
  readonly seconds: boolean;
  readonly absolute: boolean;
}

export const EX: ExpiryUnit = { seconds: true, absolute: false };
export const PX: ExpiryUnit = { seconds: false, absolute: false };
export const EXAT: ExpiryUnit = { seconds: true, absolute: true };
export const PXAT: ExpiryUnit = { seconds: false, absolute: true };

/** The unit of the option EX, PX, EXAT or PXAT; `name` in upper case. */
export function expiryUnit(name: string): ExpiryUnit | undefined {
  switch (name) {
    case 'EX':
      return EX;
    case 'PX':
      return PX;
    case 'EXAT':
      return EXAT;
    case 'PXAT':
      return PXAT;
    default:
      return undefined;
  }
}

/**
 * The deadline in argument `at`, in ms since 1970, clamped to safe integers (the year 287,396). Throws `CommandError`
 * if the argument is not an integer or the deadline does not fit into 64 bits.
 */
export function deadlineOf(args: Args, at: number, unit: ExpiryUnit, nowMs: number, command: string): number {
  const time = int64Of(args, at);
  if (typeof time === 'number') {
    const deadline = (unit.seconds ? time * 1000 : time) + (unit.absolute ? 0 : nowMs);
    if (Number.isSafeInteger(deadline)) return deadline;
  }
  let deadline = BigInt(time);
  if (unit.seconds) deadline *= 1000n;
  if (deadline > INT64_MAX || deadline < INT64_MIN) throw new CommandError(invalidExpire(command));
  if (!unit.absolute) deadline += BigInt(nowMs);
  if (deadline > INT64_MAX) throw new CommandError(invalidExpire(command));
  const safe = Number(deadline);
  return Number.isSafeInteger(safe) ? safe : clampToSafe(deadline);
}

/** Like `deadlineOf`, for commands that accept only positive times (SET, GETEX, SETEX, …). */
export function positiveDeadlineOf(args: Args, at: number, unit: ExpiryUnit, nowMs: number, command: string): number {
  if (int64Of(args, at) <= 0) throw new CommandError(invalidExpire(command));
  return deadlineOf(args, at, unit, nowMs, command);
}

export function syntaxError(): CommandError {
  return new CommandError(SYNTAX_ERROR);
}

/** Length of the longest option name of any command. */
const MAX_OPTION_LENGTH = 16;

/** The names that were read last, as clients write them. */
const recent: (RecentName | undefined)[] = Array.from({ length: 64 }, () => undefined);

interface RecentName {
  readonly bytes: Uint8Array;
  readonly upper: string;
}

/** Argument i in upper case if it can be an option name, else the empty string. */
export function optionName(args: Args, i: number): string {
  const { bytes } = args;
  const start = args.starts[i] as number;
  const length = args.length(i);
  if (length > MAX_OPTION_LENGTH || length === 0) return '';
  // Making a text costs more than comparing a name.
  const place = (length * 11 + (bytes[start] as number) + (bytes[start + length - 1] as number) * 5) & 63;
  const known = recent[place];
  if (known !== undefined && isName(known.bytes, bytes, start, length)) return known.upper;
  const upper = args.upper(i);
  recent[place] = { bytes: args.at(i).slice(), upper };
  return upper;
}

function isName(name: Uint8Array, bytes: Bytes, start: number, length: number): boolean {
  if (name.length !== length) return false;
  for (let i = 0; i < length; i++) if (name[i] !== bytes[start + i]) return false;
  return true;
}
