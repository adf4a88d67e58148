/** The arguments of HEXPIRE and its variants, HGETEX and HSETEX, whose options may come before or after the fields. */

import type { Args } from '../args.ts';
import { CommandError, invalidExpire } from '../errors.ts';
import { int32Of } from '../key-row.ts';
import { int64Of } from '../number.ts';
import { type ExpiryUnit, expiryUnit, optionName, syntaxError } from '../options.ts';

/** Latest deadline of a field, in ms since 1970, as in Redis. */
const DEADLINE_MAX_MS = 2 ** 46 - 1;

/** The fields, with their values if any, are the arguments from `first` to `end` - 1. */
export interface FieldWords {
  readonly first: number;
  readonly end: number;
}

/** The deadline in argument i, in ms since 1970. Throws `CommandError`. */
export function fieldDeadlineOf(args: Args, i: number, unit: ExpiryUnit, nowMs: number, command: string): number {
  const time = int64Of(args, i);
  if (time < 0) throw new CommandError('ERR invalid expire time, must be >= 0');
  const baseMs = unit.absolute ? 0 : nowMs;
  const ms = Number(time) * (unit.seconds ? 1000 : 1);
  if (ms > DEADLINE_MAX_MS - baseMs) throw new CommandError(invalidExpire(command));
  return ms + baseMs;
}

/** Parses `FIELDS numfields …` at argument `at`. `countError`: the error for an invalid number. */
function fieldWordsAt(args: Args, at: number, wordsPerField: number, countError: string): FieldWords {
  const count = at + 1 < args.count ? int32Of(args, at + 1) : undefined;
  if (count === undefined || count < 1) throw new CommandError(countError);
  const end = at + 2 + count * wordsPerField;
  if (end > args.count) throw new CommandError(WRONG_COUNT);
  return { first: at + 2, end };
}

const WRONG_COUNT = 'ERR wrong number of arguments';
const FIELDS_TWICE = 'ERR FIELDS keyword specified multiple times';
const NO_FIELDS = 'ERR missing FIELDS argument';

function unknownArgument(args: Args, i: number): CommandError {
  return new CommandError(`ERR unknown argument: ${args.text(i).split('\0', 1)[0]}`);
}

export type Condition = 'NX' | 'XX' | 'GT' | 'LT';

export interface ExpireOptions extends FieldWords {
  readonly condition: Condition | undefined;
}

/** Parses the arguments after the time of HEXPIRE and its variants. Throws `CommandError`. */
export function expireOptions(args: Args): ExpireOptions {
  let fields: FieldWords | undefined;
  const conditions = new Set<Condition>();
  for (let i = 3; i < args.count; i++) {
    const name = optionName(args, i);
    if (name === 'FIELDS') {
      if (fields !== undefined) throw new CommandError(FIELDS_TWICE);
      if (i + 2 >= args.count) throw new CommandError('ERR FIELDS requires at least numfields and one field argument');
      fields = fieldWordsAt(args, i, 1, 'ERR Parameter `numFields` should be greater than 0');
      i = fields.end - 1;
    } else if (name === 'NX' || name === 'XX' || name === 'GT' || name === 'LT') conditions.add(name);
    else throw unknownArgument(args, i);
  }
  if (fields === undefined) throw new CommandError(NO_FIELDS);
  if (conditions.size > 1) throw new CommandError('ERR Multiple condition flags specified');
  const [condition] = conditions;
  return { ...fields, condition };
}

export interface AccessOptions extends FieldWords {
  readonly condition: 'FNX' | 'FXX' | undefined;
  /** Valkey's condition on the key. */
  readonly keyCondition: 'NX' | 'XX' | undefined;
  readonly deadlineMs: number | undefined;
  /** PERSIST for HGETEX, KEEPTTL for HSETEX. */
  readonly hasFlag: boolean;
}

/** Parses the arguments after the key of HGETEX or HSETEX. Throws `CommandError`. */
export function accessOptions(args: Args, command: 'hgetex' | 'hsetex', nowMs: number): AccessOptions {
  const isSet = command === 'hsetex';
  const flag = isSet ? 'KEEPTTL' : 'PERSIST';
  let fields: FieldWords | undefined;
  let condition: AccessOptions['condition'];
  let keyCondition: AccessOptions['keyCondition'];
  let deadlineMs: number | undefined;
  let hasFlag = false;
  for (let i = 2; i < args.count; i++) {
    const name = optionName(args, i);
    const unit = expiryUnit(name);
    if (name === 'FIELDS') {
      if (fields !== undefined) throw new CommandError(FIELDS_TWICE);
      if (i + 1 >= args.count) throw new CommandError(`${WRONG_COUNT} for '${command}' command`);
      fields = fieldWordsAt(args, i, isSet ? 2 : 1, 'ERR invalid number of fields');
      i = fields.end - 1;
    } else if (unit !== undefined || name === flag) {
      if (deadlineMs !== undefined || hasFlag) {
        throw new CommandError(`ERR Only one of EX, PX, EXAT, PXAT or ${flag} arguments can be specified`);
      }
      if (unit === undefined) hasFlag = true;
      else if (++i >= args.count) throw new CommandError('ERR missing expire time');
      else deadlineMs = fieldDeadlineOf(args, i, unit, nowMs, command);
    } else if (isSet && (name === 'FNX' || name === 'FXX')) {
      if (condition !== undefined) throw new CommandError('ERR Only one of FXX or FNX arguments can be specified');
      condition = name;
    } else if (isSet && (name === 'NX' || name === 'XX')) {
      if ((keyCondition ??= name) !== name) throw syntaxError();
    } else throw unknownArgument(args, i);
  }
  if (fields === undefined) throw new CommandError(NO_FIELDS);
  return { ...fields, condition, keyCondition, deadlineMs, hasFlag };
}
