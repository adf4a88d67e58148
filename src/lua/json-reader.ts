/** Reads JSON as `cjson.decode` does: also numbers in hexadecimal, `inf` and `nan`. null becomes `cjson.null`. */

import { fail } from './operators.ts';
import { run } from './run-state.ts';
import { FEW_KEYS, LuaTable, type LuaValue, NULL_POINTER } from './values.ts';

type Invalid = 'off' | 'on' | 'null';

export interface JsonSettings {
  encodeDepth: number;
  decodeDepth: number;
  digits: number;
  sparseConverts: boolean;
  sparseRatio: number;
  sparseSafe: number;
  encodeInvalid: Invalid;
  decodeInvalid: boolean;
  keepBuffer: boolean;
}

const NUMBER = /[-+]?(?:0x[\da-f]+(?:\.[\da-f]*)?(?:p[-+]?\d+)?|(?:\d+\.?\d*|\.\d+)(?:e[-+]?\d+)?|inf(?:inity)?|nan)/iy;

/** How tokens are called in errors, by their first character. */
const TOKENS: Readonly<Record<string, string>> = {
  '{': 'T_OBJ_BEGIN',
  '}': 'T_OBJ_END',
  '[': 'T_ARR_BEGIN',
  ']': 'T_ARR_END',
  ':': 'T_COLON',
  ',': 'T_COMMA',
  '"': 'T_STRING',
  t: 'T_BOOLEAN',
  f: 'T_BOOLEAN',
};

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const MINUS = 0x2d;
const POINT = 0x2e;

/** Up to this many digits make an exact whole number. */
const MAX_EXACT = 15;

const POWERS: readonly number[] = Array.from({ length: MAX_EXACT }, (_, i) => 10 ** i);

export class JsonReader {
  private readonly text: string;
  private readonly settings: JsonSettings;
  private at = 0;
  /** The first backslash from `at` on, if it was looked for. */
  private backslash = -1;
  /** Names and values of the objects and arrays that are being read: [0, topName) and [0, top). */
  private readonly names: string[] = [];
  private readonly values: LuaValue[] = [];
  private top = 0;
  private topName = 0;
  /** Strings with escapes so far. */
  private escapes = 0;
  /** By depth the names in the last object, since most lists have objects of one kind. */
  private readonly known: (readonly string[] | undefined)[] = [];

  constructor(text: string, settings: JsonSettings) {
    if (text.length >= 2 && (text[0] === '\0' || text[1] === '\0')) {
      fail('JSON parser does not support UTF-16 or UTF-32', run.site);
    }
    // As in C.
    const zero = text.indexOf('\0');
    this.text = zero < 0 ? text : text.slice(0, zero);
    this.settings = settings;
  }

  read(): LuaValue {
    const { text } = this;
    const value = this.value(0);
    this.skipSpace();
    if (this.at < text.length) this.refuse('the end');
    return value;
  }

  private skipSpace(): void {
    const { text } = this;
    for (;;) {
      const code = text.charCodeAt(this.at);
      if (code === 0x20 || code === 0x0a || code === 0x0d || code === 0x09) this.at++;
      else return;
    }
  }

  /** Throws the error for an unexpected token at the current position. */
  private refuse(expected: string): never {
    const { text } = this;
    const start = this.at;
    const char = text[start];
    let found = char === undefined ? 'T_END' : TOKENS[char];
    if (char === '"') this.string(expected);
    else if (char === 't' && !text.startsWith('true', start)) found = undefined;
    else if (char === 'f' && !text.startsWith('false', start)) found = undefined;
    else if (text.startsWith('null', start)) found = 'T_NULL';
    else if (found === undefined && (/[-\d]/.test(char ?? '') || this.isInvalidNumber(start))) {
      NUMBER.lastIndex = start;
      found = NUMBER.test(text) ? 'T_NUMBER' : 'invalid number';
    }
    return this.fail(expected, found ?? 'invalid token', start);
  }

  private fail(expected: string, found: string, at: number): never {
    return fail(`Expected ${expected} but found ${found} at character ${at + 1}`, run.site);
  }

  private isInvalidNumber(at: number): boolean {
    return this.settings.decodeInvalid && /^-?(?:inf|nan|0x)|^\+/i.test(this.text.slice(at, at + 5));
  }

  private value(depth: number): LuaValue {
    this.skipSpace();
    const { text, at } = this;
    switch (text.charCodeAt(at)) {
      case 0x7b:
        return this.object(depth + 1);
      case 0x5b:
        return this.array(depth + 1);
      case QUOTE:
        return this.string();
      case 0x74:
        if (!text.startsWith('true', at)) break;
        this.at += 4;
        return true;
      case 0x66:
        if (!text.startsWith('false', at)) break;
        this.at += 5;
        return false;
      case 0x6e:
        if (!text.startsWith('null', at)) break;
        this.at += 4;
        return NULL_POINTER;
      default:
    }
    const code = text.charCodeAt(at);
    if (code === 0x2d || (code >= 0x30 && code <= 0x39) || this.isInvalidNumber(at)) return this.number();
    return this.refuse('value');
  }

  private number(): number {
    const { text, at } = this;
    // Most numbers are short. Both parts of the division are exact, so its result is the nearest number.
    const isNegative = text.charCodeAt(at) === MINUS;
    const start = isNegative ? at + 1 : at;
    const most = Math.min(start + MAX_EXACT, text.length);
    let i = start;
    let value = 0;
    let point = 0;
    for (; i < most; i++) {
      const digit = text.charCodeAt(i) - 0x30;
      if (digit >= 0 && digit <= 9) value = value * 10 + digit;
      else if (digit === POINT - 0x30 && point === 0 && i > start) point = i + 1;
      else break;
    }
    const after = i < text.length ? text.charCodeAt(i) | 0x20 : 0;
    // Not cut off, and without an exponent or hexadecimal digits.
    if (i > start && i < start + MAX_EXACT && after !== 0x65 && after !== 0x78) {
      this.at = i;
      if (point > 0) value /= POWERS[i - point] as number;
      return isNegative ? -value : value;
    }
    NUMBER.lastIndex = at;
    const digits = NUMBER.exec(text)?.[0];
    if (digits === undefined) return this.fail('value', 'invalid number', at);
    this.at += digits.length;
    return numberOf(digits.toLowerCase());
  }

  private enter(depth: number): void {
    if (depth > this.settings.decodeDepth) {
      fail(`Found too many nested data structures (${depth}) at character ${this.at + 1}`, run.site);
    }
    if ((run.fuel -= 8) < 0) run.look();
    this.at++;
    this.skipSpace();
  }

  private object(depth: number): LuaTable {
    const { text, names, values } = this;
    this.enter(depth);
    if (text.charCodeAt(this.at) === 0x7d) {
      this.at++;
      return new LuaTable();
    }
    const from = this.top;
    const fromName = this.topName;
    const known = this.known[depth];
    // Whether the names are so far those of the last object at this depth.
    let isKnown = known !== undefined;
    let hasEscapes = false;
    for (;;) {
      this.skipSpace();
      if (text.charCodeAt(this.at) !== QUOTE) this.refuse('object key string');
      const expected = isKnown ? known?.[this.top - from] : undefined;
      let name: string;
      if (expected !== undefined && this.isNext(expected)) name = expected;
      else {
        isKnown = false;
        const { escapes } = this;
        name = this.string('object key string');
        if (this.escapes > escapes) hasEscapes = true;
      }
      this.skipSpace();
      if (text.charCodeAt(this.at) !== 0x3a) this.refuse('colon');
      this.at++;
      names[this.topName++] = name;
      const value = this.value(depth);
      values[this.top++] = value;
      this.skipSpace();
      const next = text.charCodeAt(this.at);
      this.at++;
      if (next === 0x2c) continue;
      if (next === 0x7d) break;
      this.at--;
      this.refuse('comma or object end');
    }
    const given = names.slice(fromName, this.topName);
    const fields = values.slice(from, this.top);
    this.top = from;
    this.topName = fromName;
    if (isKnown) return LuaTable.ofFields(given, fields);
    const table = new LuaTable();
    for (let i = 0; i < given.length; i++) table.setField(given[i], fields[i]);
    const isUsual = !hasEscapes && given.length <= FEW_KEYS && table.keys.length === given.length;
    this.known[depth] = isUsual ? given : undefined;
    return table;
  }

  /** Consumes this name if it comes next, in quotes and without escapes. */
  private isNext(name: string): boolean {
    const { text, at } = this;
    const { length } = name;
    if (text.charCodeAt(at + length + 1) !== QUOTE) return false;
    for (let i = 0; i < length; i++) if (text.charCodeAt(at + 1 + i) !== name.charCodeAt(i)) return false;
    this.at = at + length + 2;
    return true;
  }

  private array(depth: number): LuaTable {
    const { text, values } = this;
    this.enter(depth);
    if (text.charCodeAt(this.at) === 0x5d) {
      this.at++;
      return new LuaTable();
    }
    const from = this.top;
    // The list of a table begins at 1.
    values[this.top++] = undefined;
    for (;;) {
      const value = this.value(depth);
      values[this.top++] = value;
      this.skipSpace();
      const next = text.charCodeAt(this.at);
      if (next === 0x5d) break;
      if (next !== 0x2c) this.refuse('comma or array end');
      this.at++;
    }
    this.at++;
    const items = values.slice(from, this.top);
    this.top = from;
    return LuaTable.of(items);
  }

  /** `expected`: what an error says should be here. */
  private string(expected = 'value'): string {
    const { text } = this;
    const start = this.at + 1;
    if (this.backslash < start) {
      const next = text.indexOf('\\', start);
      this.backslash = next < 0 ? text.length : next;
    }
    const end = text.indexOf('"', start);
    if (end < 0 || this.backslash < end) return this.escaped(start, expected);
    this.at = end + 1;
    return text.slice(start, end);
  }

  private escaped(start: number, expected: string): string {
    const { text } = this;
    this.escapes++;
    let value = '';
    let from = start;
    for (let i = start; i < text.length; i++) {
      const code = text.charCodeAt(i);
      if (code === QUOTE) {
        this.at = i + 1;
        return value + text.slice(from, i);
      }
      if (code !== BACKSLASH) continue;
      value += text.slice(from, i);
      const kind = text[i + 1];
      if (kind === 'u') {
        const [bytes, length] = this.unicode(i, expected);
        value += bytes;
        i += length - 1;
      } else {
        const plain = kind === undefined ? -1 : '"\\/bfnrt'.indexOf(kind);
        if (plain < 0) this.fail(expected, 'invalid escape code', i);
        value += '"\\/\b\f\n\r\t'[plain];
        i++;
      }
      from = i + 1;
    }
    return this.fail(expected, 'unexpected end of string', text.length);
  }

  /** The bytes of an escape at `at`, in UTF-8, and its length. */
  private unicode(at: number, expected: string): readonly [bytes: string, length: number] {
    const first = this.hexAt(at + 2);
    if (first === undefined || (first & 0xfc00) === 0xdc00) return this.badUnicode(at, expected);
    if ((first & 0xfc00) !== 0xd800) return [utf8Of(first), 6];
    const second = this.text.startsWith('\\u', at + 6) ? this.hexAt(at + 8) : undefined;
    if (second === undefined || (second & 0xfc00) !== 0xdc00) return this.badUnicode(at, expected);
    return [utf8Of((((first & 0x3ff) << 10) | (second & 0x3ff)) + 0x1_0000), 12];
  }

  private badUnicode(at: number, expected: string): never {
    return this.fail(expected, 'invalid unicode escape code', at);
  }

  private hexAt(at: number): number | undefined {
    const digits = this.text.slice(at, at + 4);
    return /^[\da-f]{4}$/i.test(digits) ? Number.parseInt(digits, 16) : undefined;
  }
}

function numberOf(digits: string): number {
  const isNegative = digits.startsWith('-');
  const bare = digits.replace(/^[-+]/, '');
  let value: number;
  if (bare.startsWith('inf')) value = Infinity;
  else if (bare === 'nan') value = Number.NaN;
  else value = Number(bare);
  return isNegative ? -value : value;
}

function utf8Of(codePoint: number): string {
  return Buffer.from(String.fromCodePoint(codePoint)).toString('latin1');
}
