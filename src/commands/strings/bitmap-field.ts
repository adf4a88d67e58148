/**
 * BITFIELD: integers of any width up to 64 bits at any position of a string. Values are BigInts: widths beyond 53
 * bits need them, and one representation is easier to get right than two.
 */

import { maxOf } from '../../util/arrays.ts';
import { copyOf } from '../../util/bytes.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../args.ts';
import { bitmapCommand, bitmapDoc, bitOffsetOf, bytesWithin } from './bitmap-row.ts';
import type { Command, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { int64Of } from '../number.ts';
import { optionName, syntaxError } from '../options.ts';
import type { Reply } from '../reply.ts';
import { editString } from './string-edit.ts';
import { stringRowAt } from './string-row.ts';
import { each } from '../events.ts';
import { hasWord } from '../key-flags.ts';

const BAD_TYPE = 'ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.';

const FIELD_COMPLEXITY = 'O(1) for each subcommand';

export const bitfieldCommands: readonly Command[] = [
  bitmapCommand({
    name: 'bitfield',
    syntax:
      'key [(GET encoding offset:i)|([OVERFLOW (WRAP|SAT|FAIL)] ((SET encoding offset:i value:i)|(INCRBY encoding offset:i increment:i)))]...',
    keyFlags: 'RW access update variable_flags',
    keyFlagsOf: (args) => (hasWord(args, 2, 'SET', 'INCRBY') ? 'RW access update' : 'RO access'),
    events: each('$', 'setbit'),
    arity: -2,
    flags: ['write', 'denyoom'],
    access: 'update',
    doc: bitmapDoc('Reads, sets and increments integers of any width in a string.', '3.2.0', FIELD_COMPLEXITY),
    run: (view, args, context) => bitfield(view, args, context, false),
  }),
  bitmapCommand({
    name: 'bitfield_ro',
    arity: -2,
    syntax: 'key [(GET encoding offset:i)]..',
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: bitmapDoc('Reads integers of any width from a string.', '6.0.0', FIELD_COMPLEXITY),
    run: (view, args, context) => bitfield(view, args, context, true),
  }),
];

type Overflow = 'WRAP' | 'SAT' | 'FAIL';

interface FieldType {
  readonly signed: boolean;
  /** 1 to 64, unsigned up to 63. */
  readonly bits: number;
}

interface FieldStep {
  readonly kind: 'GET' | 'SET' | 'INCRBY';
  readonly type: FieldType;
  /** In bits. */
  readonly offset: number;
  readonly operand: bigint;
  readonly overflow: Overflow;
}

function bitfield(view: View, args: Args, context: Context, readOnly: boolean): Reply {
  const steps = stepsOf(args, context.maxBulkBytes, readOnly);
  const row = stringRowAt(view, args, 1);
  const writes = steps.filter(({ kind }) => kind !== 'GET');
  if (writes.length === 0) return steps.map((step) => narrow(fieldOf(view, row, step)));
  const length = maxOf(writes.map((step) => bytesOfField(step).end));
  return change(view, row, steps, length, context);
}

/** The bytes [start, end) that contain a field. */
function bytesOfField({ type, offset }: FieldStep): { readonly start: number; readonly end: number } {
  return { start: Math.floor(offset / 8), end: Math.ceil((offset + type.bits) / 8) };
}

/** Throws `Miss`. */
function fieldOf(view: View, row: Row, step: FieldStep): bigint {
  const { start, end } = bytesOfField(step);
  return readField(bytesWithin(view, row, start, end), step.type, step.offset % 8);
}

/** The string grows to `length` even if no field changes, as in Redis. */
function change(view: View, row: Row, steps: readonly FieldStep[], length: number, context: Context): Reply {
  let edit = row.live && length <= view.stringLength(row) ? undefined : editString(view, row, length, context);
  return steps.map((step) => {
    const { kind, type, offset, operand, overflow } = step;
    const old = fieldOf(view, row, step);
    if (kind === 'GET') return narrow(old);
    // As in Redis, a value for an unsigned field is read as an unsigned 64-bit number.
    const wanted =
      kind === 'INCRBY' ? old + operand : type.signed ? farOperand(operand, type) : BigInt.asUintN(64, operand);
    const value = fit(wanted, type, overflow);
    if (value === undefined) return null;
    if (value !== old) {
      const { start, end } = bytesOfField(step);
      const bytes = copyOf(view.stringPart(row, start, end));
      writeField(bytes, type, offset % 8, value);
      (edit ??= editString(view, row, length, context)).write(start, bytes);
    }
    return narrow(kind === 'SET' ? old : value);
  });
}

function stepsOf(args: Args, maxBytes: number, readOnly: boolean): FieldStep[] {
  const steps: FieldStep[] = [];
  let overflow: Overflow = 'WRAP';
  let writes = false;
  for (let i = 2; i < args.count;) {
    const name = optionName(args, i);
    const left = args.count - i - 1;
    if (name === 'OVERFLOW' && left >= 1) {
      overflow = overflowOf(optionName(args, i + 1));
      i += 2;
      continue;
    }
    const isGet = name === 'GET' && left >= 2;
    if (!isGet && !((name === 'SET' || name === 'INCRBY') && left >= 3)) throw syntaxError();
    const type = typeOf(args.text(i + 1));
    const offset = bitOffsetOf(args, i + 2, maxBytes, type.bits);
    const operand = isGet ? 0n : BigInt(int64Of(args, i + 3));
    const kind = isGet ? 'GET' : name === 'SET' ? 'SET' : 'INCRBY';
    if (!isGet) writes = true;
    steps.push({ kind, type, offset, operand, overflow });
    i += isGet ? 3 : 4;
  }
  if (readOnly && writes) throw new CommandError('ERR BITFIELD_RO only supports the GET subcommand');
  return steps;
}

function overflowOf(name: string): Overflow {
  if (name === 'WRAP' || name === 'SAT' || name === 'FAIL') return name;
  throw new CommandError('ERR Invalid OVERFLOW type specified');
}

function typeOf(text: string): FieldType {
  const match = /^([iu])([1-9][0-9]?)$/.exec(text);
  const signed = match?.[1] === 'i';
  const bits = Number(match?.[2] ?? 0);
  if (bits < 1 || bits > (signed ? 64 : 63)) throw new CommandError(BAD_TYPE);
  return { signed, bits };
}

/** The integer at this position; bits beyond the end of the string are 0. */
export function readField(bytes: Uint8Array, { signed, bits }: FieldType, offset: number): bigint {
  const first = Math.floor(offset / 8);
  const last = Math.floor((offset + bits - 1) / 8);
  let value = 0n;
  for (let at = first; at <= last; at++) value = (value << 8n) | BigInt(bytes[at] ?? 0);
  value >>= BigInt((last + 1) * 8 - offset - bits);
  return signed ? BigInt.asIntN(bits, value) : BigInt.asUintN(bits, value);
}

/** Requires: the string reaches that far. */
export function writeField(bytes: Uint8Array, { bits }: FieldType, offset: number, value: bigint): void {
  const last = Math.floor((offset + bits - 1) / 8);
  const behind = BigInt((last + 1) * 8 - offset - bits);
  let mask = BigInt.asUintN(bits, -1n) << behind;
  let rest = BigInt.asUintN(bits, value) << behind;
  for (let at = last; mask !== 0n; at--) {
    const kept = (bytes[at] as number) & ~Number(mask & 0xffn);
    bytes[at] = kept | Number(rest & 0xffn);
    mask >>= 8n;
    rest >>= 8n;
  }
}

/**
 * As Redis does, which computes the difference to the greatest value in 64 bits: a value so far below the range that
 * the difference overflows counts as above it. Its lowest bits, which WRAP keeps, are the same.
 */
function farOperand(operand: bigint, { bits }: FieldType): bigint {
  const most = (1n << BigInt(bits - 1)) - 1n;
  return bits < 64 && most - operand >= 1n << 63n ? operand + (1n << 64n) : operand;
}

/** `value` as stored in the type. Returns undefined if it overflows, and OVERFLOW is FAIL. */
function fit(value: bigint, { signed, bits }: FieldType, overflow: Overflow): bigint | undefined {
  const wrapped = signed ? BigInt.asIntN(bits, value) : BigInt.asUintN(bits, value);
  if (wrapped === value || overflow === 'WRAP') return wrapped;
  if (overflow === 'FAIL') return undefined;
  const most = (1n << BigInt(signed ? bits - 1 : bits)) - 1n;
  if (value > most) return most;
  return signed ? -most - 1n : 0n;
}

function narrow(value: bigint): number | bigint {
  const number = Number(value);
  return Number.isSafeInteger(number) ? number : value;
}
