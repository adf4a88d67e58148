/**
 * The library `cmsgpack` (github.com/antirez/lua-cmsgpack): MessagePack (msgpack.org) for Lua values. A table with the
 * keys 1 to n is an array, any other a map; whole numbers are integers; tables nested deeper than 16 levels become nil.
 */

import { argumentError, integer, library, single, text } from './arguments.ts';
import { LuaError } from './errors.ts';
import { fail } from './operators.ts';
import { run } from './run-state.ts';
import { LuaFunction, LuaTable, type LuaValue, type Results } from './values.ts';

const MAX_DEPTH = 16;

const FIRST_BYTES = 256;

const TWO_TO_32 = 2 ** 32;

class Writer {
  private bytes = Buffer.allocUnsafe(FIRST_BYTES);
  private at = 0;

  finish(): string {
    return this.bytes.toString('latin1', 0, this.at);
  }

  private need(count: number): void {
    if (this.at + count <= this.bytes.length) return;
    const larger = Buffer.allocUnsafe(Math.max(this.bytes.length * 2, this.at + count));
    run.watch.take(larger.length);
    this.bytes.copy(larger, 0, 0, this.at);
    this.bytes = larger;
  }

  value(value: LuaValue, depth: number): void {
    if (typeof value === 'string') this.string(value);
    else if (typeof value === 'number') this.number(value);
    else if (typeof value === 'boolean') this.tag(value ? 0xc3 : 0xc2);
    else if (value instanceof LuaTable && depth < MAX_DEPTH) this.table(value, depth + 1);
    else this.tag(0xc0);
  }

  private tag(byte: number): void {
    this.need(1);
    this.bytes[this.at++] = byte;
  }

  /** Writes a tag and a number of `size` bytes. */
  private sized(tag: number, size: 1 | 2 | 4, value: number): void {
    this.need(1 + size);
    const { bytes, at } = this;
    bytes[at] = tag;
    for (let i = size, rest = value; i > 0; i--, rest >>>= 8) bytes[at + i] = rest;
    this.at = at + 1 + size;
  }

  private string(value: string): void {
    const { length } = value;
    if (length < 32) this.tag(0xa0 | length);
    else if (length <= 0xff) this.sized(0xd9, 1, length);
    else if (length <= 0xffff) this.sized(0xda, 2, length);
    else this.sized(0xdb, 4, length);
    this.need(length);
    if (length > 16) this.bytes.write(value, this.at, 'latin1');
    else for (let i = 0; i < length; i++) this.bytes[this.at + i] = value.charCodeAt(i);
    this.at += length;
  }

  private number(value: number): void {
    if (Number.isInteger(value) && value >= -(2 ** 63) && value < 2 ** 63) {
      this.integer(value);
      return;
    }
    const isFloat = Math.fround(value) === value;
    this.need(9);
    this.bytes[this.at++] = isFloat ? 0xca : 0xcb;
    this.at = isFloat ? this.bytes.writeFloatBE(value, this.at) : this.bytes.writeDoubleBE(value, this.at);
    // The NaN that 0/0 makes in C is negative.
    if (value !== value) this.bytes[this.at - 8] = 0xff;
  }

  private integer(value: number): void {
    if (value >= 0) {
      if (value <= 0x7f) this.tag(value);
      else if (value <= 0xff) this.sized(0xcc, 1, value);
      else if (value <= 0xffff) this.sized(0xcd, 2, value);
      else if (value <= 0xffff_ffff) this.sized(0xce, 4, value);
      else this.wide(0xcf, value);
    } else if (value >= -32) this.tag(value & 0xff);
    else if (value >= -0x80) this.sized(0xd0, 1, value & 0xff);
    else if (value >= -0x8000) this.sized(0xd1, 2, value & 0xffff);
    else if (value >= -0x8000_0000) this.sized(0xd2, 4, value >>> 0);
    else this.wide(0xd3, value);
  }

  /** Writes a tag and a whole number of eight bytes. */
  private wide(tag: number, value: number): void {
    const high = Math.floor(value / TWO_TO_32);
    this.sized(tag, 4, high >>> 0);
    this.need(4);
    this.at = this.bytes.writeUInt32BE(value - high * TWO_TO_32, this.at);
  }

  private table(table: LuaTable, depth: number): void {
    if ((run.fuel -= 8) < 0) run.look();
    let most = 0;
    let count = 0;
    let isArray = true;
    for (let at = table.after(0); at !== 0; at = table.after(at)) {
      const key = table.keyAt(at);
      count++;
      if (typeof key !== 'number' || !Number.isInteger(key) || key < 1) isArray = false;
      else if (key > most) most = key;
    }
    if (isArray && most === count) {
      this.head(most, 0x90, 0xdc);
      for (let i = 1; i <= most; i++) this.value(table.get(i), depth);
      return;
    }
    this.head(count, 0x80, 0xde);
    for (let at = table.after(0); at !== 0; at = table.after(at)) {
      this.value(table.keyAt(at), depth);
      this.value(table.valueAt(at), depth);
    }
  }

  private head(count: number, short: number, long: number): void {
    if (count <= 15) this.tag(short | count);
    else if (count <= 0xffff) this.sized(long, 2, count);
    else this.sized(long + 1, 4, count);
  }
}

const scratch = Buffer.alloc(8);

class Reader {
  private readonly text: string;
  at: number;

  constructor(given: string, at: number) {
    this.text = given;
    this.at = at;
  }

  get left(): number {
    return this.text.length - this.at;
  }

  private take(count: number): number {
    const { at } = this;
    if (count > this.left) fail('Missing bytes in input.', run.site);
    this.at += count;
    return at;
  }

  private scratch(size: number): Buffer {
    const at = this.take(size);
    for (let i = 0; i < size; i++) scratch[i] = this.text.charCodeAt(at + i);
    return scratch;
  }

  private unsigned(size: number): number {
    // The sum is rounded once, as in C.
    if (size === 8) return this.unsigned(4) * TWO_TO_32 + this.unsigned(4);
    const at = this.take(size);
    let value = 0;
    for (let i = 0; i < size; i++) value = value * 256 + this.text.charCodeAt(at + i);
    return value;
  }

  private signed(size: number): number {
    if (size === 8) return (this.unsigned(4) | 0) * TWO_TO_32 + this.unsigned(4);
    const value = this.unsigned(size);
    const most = 2 ** (8 * size - 1);
    return value < most ? value : value - 2 * most;
  }

  value(): LuaValue {
    const tag = this.text.charCodeAt(this.take(1));
    if (tag <= 0x7f) return tag;
    if (tag <= 0x8f) return this.map(tag & 0xf);
    if (tag <= 0x9f) return this.array(tag & 0xf);
    if (tag <= 0xbf) return this.string(tag & 0x1f);
    if (tag >= 0xe0) return tag - 256;
    switch (tag) {
      case 0xc0:
        return undefined;
      case 0xc2:
      case 0xc3:
        return tag === 0xc3;
      case 0xca:
        return this.scratch(4).readFloatBE();
      case 0xcb:
        return this.scratch(8).readDoubleBE();
      case 0xcc:
      case 0xcd:
      case 0xce:
      case 0xcf:
        return this.unsigned(1 << (tag - 0xcc));
      case 0xd0:
      case 0xd1:
      case 0xd2:
      case 0xd3:
        return this.signed(1 << (tag - 0xd0));
      case 0xd9:
      case 0xda:
      case 0xdb:
        return this.string(this.unsigned(1 << (tag - 0xd9)));
      case 0xdc:
      case 0xdd:
        return this.array(this.unsigned(tag === 0xdc ? 2 : 4));
      case 0xde:
      case 0xdf:
        return this.map(this.unsigned(tag === 0xde ? 2 : 4));
      default:
        return fail('Bad data format in input.', run.site);
    }
  }

  private string(length: number): string {
    const at = this.take(length);
    return this.text.slice(at, at + length);
  }

  private array(count: number): LuaTable {
    const items: LuaValue[] = [undefined];
    if ((run.fuel -= 8) < 0) run.look();
    for (let i = 0; i < count; i++) items.push(this.value());
    return LuaTable.of(items);
  }

  private map(count: number): LuaTable {
    const table = new LuaTable();
    if ((run.fuel -= 8) < 0) run.look();
    for (let i = 0; i < count; i++) {
      const key = this.value();
      const value = this.value();
      if (key === undefined || key !== key) {
        throw new LuaError(`table index is ${key === undefined ? 'nil' : 'NaN'}`, run.site);
      }
      table.set(key, value);
    }
    return table;
  }
}

function unpack(data: string, limit: number, offset: number, tellsOffset: boolean): Results {
  const { length } = data;
  if (offset < 0 || limit < 0) {
    fail(`Invalid request to unpack with offset of ${offset | 0} and limit of ${length}.`, run.site);
  }
  if (offset > length) fail(`Start offset ${offset | 0} greater than input length ${length}.`, run.site);
  const reader = new Reader(data, offset);
  const values: LuaValue[] = [];
  const isWhole = limit === 0 && offset === 0;
  const most = isWhole ? Infinity : limit;
  while (reader.left > 0 && values.length < most) values.push(reader.value());
  if (!tellsOffset || isWhole) return values;
  return [reader.left === 0 ? -1 : reader.at, ...values];
}

export const cmsgpackLibrary: LuaTable = library({
  _COPYRIGHT: 'Copyright (C) 2012, Salvatore Sanfilippo',
  _DESCRIPTION: 'MessagePack C implementation for Lua',
  _NAME: 'cmsgpack',
  _VERSION: 'lua-cmsgpack 0.4.0',
  pack: single((...values) => {
    if (values.length === 0) argumentError(0, 'MessagePack pack needs input.');
    const writer = new Writer();
    for (const value of values) writer.value(value, 0);
    return writer.finish();
  }),
  unpack: new LuaFunction(function unpackAll(data) {
    return unpack(text(data, 1, arguments.length), 0, 0, false);
  }),
  unpack_limit: new LuaFunction(function unpackSome(data, limit, offset) {
    const count = integer(limit, 2, arguments.length);
    const from = offset === undefined ? 0 : integer(offset, 3, 3);
    return unpack(text(data, 1, arguments.length), count, from, true);
  }),
  unpack_one: new LuaFunction(function unpackOne(data, offset) {
    const from = offset === undefined ? 0 : integer(offset, 2, 2);
    return unpack(text(data, 1, arguments.length), 1, from, true);
  }),
});
