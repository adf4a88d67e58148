/** Commands that scan a range of bits: BITCOUNT, BITPOS. They skip gaps, and read a large string in slices. */

import type { Bytes } from '../../util/bytes.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { countOnesOfBits, findBit } from './bitmap-bits.ts';
import { bitmapCommand, bitmapDoc } from './bitmap-row.ts';
import type { Command } from '../command.ts';
import { CommandError } from '../errors.ts';
import { clampedIntegerOf } from '../number.ts';
import { optionName, syntaxError } from '../options.ts';
import type { Sliced } from '../sliced.ts';
import { rowAt, stringRowAt } from './string-row.ts';
import { eachPieceSliced, hasManyPieces } from './string-slices.ts';

export const bitScanCommands: readonly Command[] = [
  bitmapCommand({
    name: 'bitcount',
    arity: -2,
    syntax: 'key [start:i end:i [BYTE|BIT]]',
    flags: ['readonly'],
    access: 'read',
    doc: bitmapDoc('Counts the set bits of a string, or of a range of it.', '2.6.0'),
    ...scanning(count),
  }),
  bitmapCommand({
    name: 'bitpos',
    arity: -3,
    syntax: 'key bit:i [start:i [end:i [BYTE|BIT]]]',
    flags: ['readonly'],
    access: 'read',
    doc: bitmapDoc('Finds the first bit that is 1, or 0, in a string or in a range of it.', '2.8.7'),
    ...scanning(position),
  }),
];

/** A scan over the bits [first, last] of a string. */
abstract class BitScan {
  readonly row: Row;
  readonly first: number;
  readonly last: number;

  constructor(row: Row, { first, last }: { readonly first: number; readonly last: number }) {
    this.row = row;
    this.first = first;
    this.last = last;
  }

  /** The bytes [start, end) contain the bits. */
  get start(): number {
    return Math.floor(this.first / 8);
  }

  get end(): number {
    return Math.floor(this.last / 8) + 1;
  }

  /** Takes the stored parts of those bytes, in order. Returns false once the answer is known. */
  readonly visit = (offset: number, bytes: Bytes): boolean => {
    const from = 8 * offset;
    return this.take(bytes, from, Math.max(this.first - from, 0), Math.min(this.last - from, 8 * bytes.length - 1));
  };

  /** Takes the bits [first, last] of `bytes`, which begin at bit `from` of the string. */
  protected abstract take(bytes: Bytes, from: number, first: number, last: number): boolean;

  abstract answer(): number;
}

class BitCount extends BitScan {
  private ones = 0;

  protected take(bytes: Bytes, _from: number, first: number, last: number): boolean {
    this.ones += countOnesOfBits(bytes, first, last);
    return true;
  }

  answer(): number {
    return this.ones;
  }
}

class FirstOne extends BitScan {
  private found = -1;

  protected take(bytes: Bytes, from: number, first: number, last: number): boolean {
    const at = findBit(bytes, 1, first, last);
    if (at >= 0) this.found = from + at;
    return at < 0;
  }

  answer(): number {
    return this.found;
  }
}

class FirstZero extends BitScan {
  /** Without an end in the arguments, the string counts as followed by zeros for ever. */
  isOpenEnded = false;
  /** All bits of the range below this one are ones. */
  private next = this.first;

  protected take(bytes: Bytes, from: number, first: number, last: number): boolean {
    const followsGap = from + first > this.next;
    if (followsGap) return false;
    const at = findBit(bytes, 0, first, last);
    this.next = from + (at < 0 ? last + 1 : at);
    return at < 0;
  }

  answer(): number {
    return this.next <= this.last || this.isOpenEnded ? this.next : -1;
  }
}

/** Parses a command. Returns its scan, or its reply if that needs none. Throws `Miss`, `CommandError`. */
type Plan = (view: View, args: Args) => BitScan | number;

function scanning(plan: Plan): Required<Pick<Command, 'run' | 'isLong' | 'runSliced'>> {
  return {
    run: (view, args) => scanNow(view, plan(view, args)),
    isLong(view, args) {
      if (!rowAt(view, args, 1).isInPieces) return false;
      const scan = plan(view, args);
      return typeof scan !== 'number' && hasManyPieces(view, scan.row, scan.end - scan.start);
    },
    runSliced: (view, args) => scanSliced(view, args, plan),
  };
}

function scanNow(view: View, scan: BitScan | number): number {
  if (typeof scan === 'number') return scan;
  const { row, start, end, visit } = scan;
  if (row.isInPieces) view.pieces(row).each(start, end, visit);
  else visit(start, view.stringPart(row, start, end));
  return scan.answer();
}

function* scanSliced(view: View, args: Args, plan: Plan): Sliced<number> {
  const scan = plan(view, args);
  if (typeof scan === 'number' || !scan.row.isInPieces) return scanNow(view, scan);
  yield* eachPieceSliced(view.lastingPieces(scan.row).walk(scan.start, scan.end), scan.visit);
  return scan.answer();
}

/** The range in the arguments of BITCOUNT or BITPOS, with ends as given (they may be negative). */
interface BitRange {
  readonly first: number;
  readonly last: number;
  readonly inBits: boolean;
}

function unitIsBits(args: Args, i: number): boolean {
  if (i >= args.count) return false;
  const unit = optionName(args, i);
  if (unit !== 'BIT' && unit !== 'BYTE') throw syntaxError();
  return unit === 'BIT';
}

/** The range in bits, for a string of `bytes` bytes; first > last: it is empty. */
function bitsOf({ first, last, inBits }: BitRange, bytes: number): { readonly first: number; readonly last: number } {
  const length = inBits ? bytes * 8 : bytes;
  const start = Math.max(first < 0 ? length + first : first, 0);
  const end = Math.min(Math.max(last < 0 ? length + last : last, 0), length - 1);
  if (start > end) return { first: 1, last: 0 };
  return inBits ? { first: start, last: end } : { first: start * 8, last: end * 8 + 7 };
}

function count(view: View, args: Args): BitScan | number {
  const row = stringRowAt(view, args, 1);
  if (!row.live) return 0;
  if (args.count !== 2 && args.count !== 4 && args.count !== 5) throw syntaxError();
  const first = args.count > 2 ? clampedIntegerOf(args, 2) : 0;
  const last = args.count > 2 ? clampedIntegerOf(args, 3) : -1;
  if (first < 0 && last < 0 && first > last) return 0;
  const bits = bitsOf({ first, last, inBits: unitIsBits(args, 4) }, view.stringLength(row));
  return bits.first > bits.last ? 0 : new BitCount(row, bits);
}

function position(view: View, args: Args): BitScan | number {
  const bit = clampedIntegerOf(args, 2);
  if (bit !== 0 && bit !== 1) throw new CommandError('ERR The bit argument must be 1 or 0.');
  const row = stringRowAt(view, args, 1);
  if (!row.live) return bit === 1 ? -1 : 0;
  if (args.count > 6) throw syntaxError();
  const first = args.count > 3 ? clampedIntegerOf(args, 3) : 0;
  const inBits = unitIsBits(args, 5);
  const endGiven = args.count > 4;
  const last = endGiven ? clampedIntegerOf(args, 4) : -1;
  const bits = bitsOf({ first, last, inBits }, view.stringLength(row));
  if (bits.first > bits.last) return -1;
  if (bit === 1) return new FirstOne(row, bits);
  const scan = new FirstZero(row, bits);
  scan.isOpenEnded = !endGiven;
  return scan;
}
