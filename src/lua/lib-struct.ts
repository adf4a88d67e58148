/**
 * The library `struct` (inf.puc-rio.br/~roberto/struct): `pack`, `unpack` and `size` for C structs. A format consists
 * of: `>` `<` byte order, `!n` alignment, `b B` 1 byte, `h H` 2, `l L T` 8, `i[n] I[n]` n bytes (4), `f` `d`, `x`
 * a zero byte, `s` a zero-terminated string, `c[n]` n characters (`c0`: the whole string, or as many as the preceding
 * number says).
 */

import { argumentError, library, number, optionalInteger, single, text } from './arguments.ts';
import { unsigned64 } from './number-text.ts';
import { fail } from './operators.ts';
import { run, spend } from './run-state.ts';
import { LuaFunction, type LuaTable, type LuaValue, type Results } from './values.ts';

const NATIVE_ALIGN = 8;
const MAX_INTEGER_BYTES = 32;
const MAX_INT = 2 ** 31 - 1;

const KINDS = 'bBhHlLTiIfdxsc';

interface Item {
  readonly kind: string;
  readonly size: number;
  /** Zero bytes before it, for alignment. */
  readonly padding: number;
  readonly isLittle: boolean;
}

function bad(why: string): never {
  return fail(why, run.site);
}

class Format {
  private readonly text: string;
  private at = 0;
  private isLittle = true;
  private align = 1;

  private readonly knowsAll: boolean;
  /** How many bytes there are to unpack. */
  private readonly room: number;

  /** `knowsAll`: unknown letters and digits are an error, not of size 0. */
  constructor(format: string, { knowsAll = true, room = Infinity } = {}) {
    // As in C.
    this.text = format.split('\0', 1)[0] as string;
    this.knowsAll = knowsAll;
    this.room = room;
  }

  /** Even what takes no bytes must lie within the data. */
  private checkRoom(from: number, to: number): void {
    if (from < 0 || to > this.room) argumentError(2, 'data string too short');
  }

  private number(otherwise: number): number {
    const digits = /^\d+/.exec(this.text.slice(this.at, this.at + 20))?.[0];
    if (digits === undefined) return otherwise;
    this.at += digits.length;
    const value = Number(digits);
    return value > MAX_INT ? bad('integral size overflow') : value;
  }

  /** The next item, after `total` bytes. Returns undefined if there are no more. */
  next(total: number): Item | undefined {
    while (this.at < this.text.length) {
      const kind = this.text[this.at++] as string;
      if ('<>! '.includes(kind)) this.checkRoom(total, total);
      if (kind === '<') this.isLittle = true;
      else if (kind === '>') this.isLittle = false;
      else if (kind === '!') {
        const align = this.number(NATIVE_ALIGN);
        if (align === 0 || (align & (align - 1)) !== 0) bad(`alignment ${align} is not a power of 2`);
        this.align = align;
      } else if (kind !== ' ') return this.item(kind, total);
    }
    return undefined;
  }

  private item(kind: string, total: number): Item {
    const size = this.sizeOf(kind);
    const align = kind === 'c' || kind === 's' || kind === 'x' ? 1 : Math.min(size, this.align);
    const padding = align > 1 ? (align - (total & (align - 1))) & (align - 1) : 0;
    this.checkRoom(total, total + padding + size);
    if (!KINDS.includes(kind) && (this.knowsAll || !/[a-z\d]/i.test(kind)))
      argumentError(1, `invalid format option '${kind}'`);
    return { kind, size, padding, isLittle: this.isLittle };
  }

  private sizeOf(kind: string): number {
    switch (kind) {
      case 'b':
      case 'B':
      case 'x':
        return 1;
      case 'h':
      case 'H':
        return 2;
      case 'f':
        return 4;
      case 'l':
      case 'L':
      case 'T':
      case 'd':
        return 8;
      case 'i':
      case 'I': {
        const size = this.number(4);
        return size > MAX_INTEGER_BYTES
          ? bad(`integral size ${size} is larger than limit of ${MAX_INTEGER_BYTES}`)
          : size;
      }
      case 'c':
        return this.number(1);
      case 's':
        return 0;
      default:
        return 0;
    }
  }
}

function pack(args: readonly LuaValue[]): string {
  const format = new Format(text(args[0], 1, args.length));
  let packed = '';
  let arg = 0;
  for (let item = format.next(0); item !== undefined; item = format.next(packed.length)) {
    const { kind, size, padding, isLittle } = item;
    packed += '\0'.repeat(padding);
    if (kind === 'x') {
      packed += '\0';
      continue;
    }
    const given = args[++arg];
    if (kind === 's' || kind === 'c') {
      const value = text(given, arg + 1, MAX_INT);
      run.watch.take(packed.length + value.length);
      const length = kind === 's' || size === 0 ? value.length : size;
      if (value.length < length) argumentError(arg + 2, 'string too short');
      packed += value.slice(0, length) + (kind === 's' ? '\0' : '');
    } else packed += numberBytes(kind, size, isLittle, number(given, arg + 1, MAX_INT));
  }
  return packed;
}

function unpack(args: readonly LuaValue[]): Results {
  const template = text(args[0], 1, args.length);
  const data = text(args[1], 2, args.length);
  const format = new Format(template, { room: data.length });
  let at = optionalInteger(args[2], 3, 1) - 1;
  if (at === -1) argumentError(3, 'offset must be 1 or greater');
  const values: LuaValue[] = [];
  for (let item = format.next(at); item !== undefined; item = format.next(at)) {
    at += item.padding;
    let { size } = item;
    if (item.kind === 'x') {
      at += size;
      continue;
    }
    if (item.kind === 'c') {
      if (size === 0) {
        // As many characters as the preceding number says, which is not returned itself.
        const before = values.pop();
        if (typeof before !== 'number') return bad("format 'c0' needs a previous size");
        size = before;
        if (size < 0 || at + size > data.length) argumentError(2, 'data string too short');
      }
      values.push(data.slice(at, at + size));
    } else if (item.kind === 's') {
      spend(data.length - at);
      const end = data.indexOf('\0', at);
      if (end < 0) return bad('unfinished string in data');
      values.push(data.slice(at, end));
      size = end - at + 1;
    } else values.push(numberOf(item, data, at));
    at += size;
  }
  values.push(at + 1);
  return values;
}

/** An integer that is longer than 8 bytes is padded with zeros. */
function numberBytes(kind: string, size: number, isLittle: boolean, value: number): string {
  const bytes = Buffer.alloc(size);
  if (kind === 'f' || kind === 'd') {
    if (kind === 'f') bytes.writeFloatLE(value);
    else bytes.writeDoubleLE(value);
    // The NaN that 0/0 makes in C is negative.
    if (value !== value) bytes[size - 1] = 0xff;
  } else {
    let rest = unsigned64(value);
    for (let i = 0; i < Math.min(size, 8); i++) {
      bytes[i] = Number(rest & 0xffn);
      rest >>= 8n;
    }
  }
  return (isLittle ? bytes : bytes.reverse()).toString('latin1');
}

function numberOf({ kind, size, isLittle }: Item, data: string, at: number): number {
  const bytes = Buffer.from(data.slice(at, at + size), 'latin1');
  if (!isLittle) bytes.reverse();
  if (kind === 'f') return bytes.readFloatLE();
  if (kind === 'd') return bytes.readDoubleLE();
  let value = 0n;
  for (let i = Math.min(size, 8) - 1; i >= 0; i--) value = (value << 8n) | BigInt(bytes[i] as number);
  const width = Math.min(size, 8) * 8;
  return Number(kind === kind.toLowerCase() ? BigInt.asIntN(width, value) : value);
}

export const structLibrary: LuaTable = library({
  pack: single((...args) => pack(args)),
  size: single(function sizeOf(given) {
    const format = new Format(text(given, 1, arguments.length), { knowsAll: false });
    let total = 0;
    for (let item = format.next(0); item !== undefined; item = format.next(total)) {
      const { kind, size } = item;
      if (kind === 's' || (kind === 'c' && size === 0)) {
        argumentError(1, `option '${kind}${kind === 'c' ? '0' : ''}' has no fixed size`);
      }
      total += item.padding + item.size;
    }
    return total;
  }),
  unpack: new LuaFunction((...args) => unpack(args)),
});
