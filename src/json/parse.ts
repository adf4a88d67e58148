/** Parses JSON text (RFC 8259) into a tree. The error messages are those that clients of RedisJSON know. */

import { isUtf8 } from 'node:buffer';
import { textOf } from '../util/bytes.ts';
import { cost, MAX_DEPTH, MAX_TEXT_BYTES, MAX_VALUES, TOO_LONG, TOO_MANY_VALUES } from './limits.ts';
import {
  type Json,
  type JsonArray,
  JsonError,
  type JsonObject,
  JsonSyntaxError,
  MAX_INTEGER,
  MIN_INTEGER,
} from './value.ts';
import { budget } from '../util/budget.ts';

const TAB = 0x09;
const LINE_FEED = 0x0a;
const RETURN = 0x0d;
const SPACE = 0x20;
const QUOTE = 0x22;
const PLUS = 0x2b;
const COMMA = 0x2c;
const MINUS = 0x2d;
const DOT = 0x2e;
const ZERO = 0x30;
const NINE = 0x39;
const COLON = 0x3a;
const UPPER_E = 0x45;
const OPEN_ARRAY = 0x5b;
const BACKSLASH = 0x5c;
const CLOSE_ARRAY = 0x5d;
const LOWER_E = 0x65;
const LOWER_F = 0x66;
const LOWER_N = 0x6e;
const LOWER_T = 0x74;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;

/** An integer of up to this many characters is exact as a double. One of more than `LONGEST_INTEGER` exceeds 64 bits. */
const SHORT_INTEGER = 15;
const LONGEST_INTEGER = 20;

/** The character that each letter after a backslash stands for. */
export const ESCAPES: ReadonlyMap<string, string> = new Map([
  ['"', '"'],
  ['\\', '\\'],
  ['/', '/'],
  ['b', '\b'],
  ['f', '\f'],
  ['n', '\n'],
  ['r', '\r'],
  ['t', '\t'],
]);

/** Parses text, or its UTF-8 bytes. Of two equal keys the later one gives the value. Throws `JsonError`. */
export function parseJson(source: string | Uint8Array): Json {
  if (source.length > MAX_TEXT_BYTES) throw new JsonError(TOO_LONG);
  budget.spend(source.length * cost.PARSED_BYTE);
  budget.allocate(2 * source.length);
  if (typeof source !== 'string' && !isUtf8(source)) throw new JsonError('the JSON text is not valid UTF-8');
  return new Parser(typeof source === 'string' ? source : textOf(source)).document();
}

/** The value of a valid number. It is infinite if the number is too large for a double. */
export function numberOf(text: string, isInteger: boolean): bigint | number {
  if (!isInteger || text.length > LONGEST_INTEGER || text === '-0') return Number(text);
  if (text.length <= SHORT_INTEGER) return BigInt(Number(text));
  const integer = BigInt(text);
  return integer >= MIN_INTEGER && integer <= MAX_INTEGER ? integer : Number(text);
}

function isDigit(code: number): boolean {
  return code >= ZERO && code <= NINE;
}

class Parser {
  private readonly text: string;
  private at = 0;
  private values = 0;

  constructor(text: string) {
    this.text = text;
  }

  document(): Json {
    const value = this.value(0);
    this.skipSpace();
    if (this.at < this.text.length) this.fail('trailing characters');
    return value;
  }

  /** `depth` is the number of arrays and objects around the value. */
  private value(depth: number): Json {
    if (++this.values > MAX_VALUES) throw new JsonError(TOO_MANY_VALUES);
    budget.spend(cost.PARSED_VALUE);
    const code = this.skipSpace();
    switch (code) {
      case QUOTE:
        return this.string();
      case OPEN_OBJECT:
      case OPEN_ARRAY:
        if (depth === MAX_DEPTH) this.fail('recursion limit exceeded');
        this.at++;
        return code === OPEN_OBJECT ? this.object(depth + 1) : this.array(depth + 1);
      case LOWER_T:
        return this.word('true', true);
      case LOWER_F:
        return this.word('false', false);
      case LOWER_N:
        return this.word('null', null);
      default:
        return code === MINUS || isDigit(code) ? this.number() : this.unexpected('expected value', 'a value');
    }
  }

  private array(depth: number): JsonArray {
    const items: JsonArray = [];
    if (this.take(CLOSE_ARRAY)) return items;
    if (this.at === this.text.length) this.fail('EOF while parsing a list');
    for (;;) {
      items.push(this.value(depth));
      if (this.take(CLOSE_ARRAY)) return items;
      if (!this.take(COMMA)) this.unexpected('expected `,` or `]`', 'a list');
      if (this.skipSpace() === CLOSE_ARRAY) this.fail('trailing comma');
    }
  }

  private object(depth: number): JsonObject {
    const members: JsonObject = new Map();
    if (this.take(CLOSE_OBJECT)) return members;
    for (;;) {
      if (this.skipSpace() !== QUOTE) this.unexpected('key must be a string', 'an object');
      budget.spend(cost.PARSED_VALUE);
      const key = this.string();
      if (!this.take(COLON)) this.unexpected('expected `:`', 'an object');
      members.set(key, this.value(depth));
      if (this.take(CLOSE_OBJECT)) return members;
      if (!this.take(COMMA)) this.unexpected('expected `,` or `}`', 'an object');
      if (this.skipSpace() === CLOSE_OBJECT) this.fail('trailing comma');
    }
  }

  /** Checks a string, and leaves the decoding of any escapes to `JSON.parse`, which is exact for strings and faster. */
  private string(): string {
    const { text } = this;
    const start = this.at;
    let hasEscapes = false;
    let at = start + 1;
    for (let code = text.charCodeAt(at); code !== QUOTE; code = text.charCodeAt(at)) {
      if (code >= SPACE && code !== BACKSLASH) {
        at++;
        continue;
      }
      this.at = at;
      if (code !== BACKSLASH) {
        this.unexpected('control character (\\u0000-\\u001F) found while parsing a string', 'a string');
      }
      this.skipEscape();
      hasEscapes = true;
      at = this.at;
    }
    this.at = at + 1;
    return hasEscapes ? (JSON.parse(text.slice(start, at + 1)) as string) : text.slice(start + 1, at);
  }

  /** Half of a surrogate pair is refused, because UTF-8 cannot represent it. */
  private skipEscape(): void {
    budget.spend(cost.PARSED_VALUE);
    const letter = this.text.charAt(++this.at);
    if (letter !== 'u') {
      if (!ESCAPES.has(letter)) this.unexpected('invalid escape', 'a string');
      this.at++;
      return;
    }
    const unit = this.codeUnit();
    if (unit < 0xd800 || unit > 0xdfff) return;
    if (unit >= 0xdc00) this.fail('lone leading surrogate in hex escape', this.at - 1);
    if (!this.text.startsWith('\\u', this.at)) this.unexpected('unexpected end of hex escape', 'a string');
    this.at++;
    const second = this.codeUnit();
    if (second < 0xdc00 || second > 0xdfff) this.fail('lone leading surrogate in hex escape', this.at - 1);
  }

  /** Reads `uXXXX`. */
  private codeUnit(): number {
    const digits = this.text.slice(this.at + 1, this.at + 5);
    this.at += digits.length + 1;
    if (digits.length < 4) this.fail('EOF while parsing a string');
    if (!/^[\da-f]{4}$/i.test(digits)) this.fail('invalid escape', this.at - 1);
    return Number.parseInt(digits, 16);
  }

  private number(): bigint | number {
    const { text } = this;
    const start = this.at;
    if (text.charCodeAt(this.at) === MINUS) this.at++;
    if (text.charCodeAt(this.at) !== ZERO) this.skipDigits();
    else if (isDigit(text.charCodeAt(++this.at))) this.fail('invalid number');
    const integerEnd = this.at;
    if (text.charCodeAt(this.at) === DOT) {
      this.at++;
      this.skipDigits();
    }
    const letter = text.charCodeAt(this.at);
    if (letter === LOWER_E || letter === UPPER_E) {
      const sign = text.charCodeAt(++this.at);
      if (sign === PLUS || sign === MINUS) this.at++;
      this.skipDigits();
    }
    const value = numberOf(text.slice(start, this.at), this.at === integerEnd);
    if (value === Infinity || value === -Infinity) this.fail('number out of range', this.at - 1);
    return value;
  }

  private skipDigits(): void {
    if (!isDigit(this.text.charCodeAt(this.at))) this.unexpected('invalid number', 'a value');
    do this.at++;
    while (isDigit(this.text.charCodeAt(this.at)));
  }

  private word(word: string, value: Json): Json {
    for (let i = 0; i < word.length; i++, this.at++) {
      if (this.text.charCodeAt(this.at) !== word.charCodeAt(i)) this.unexpected('expected ident', 'a value');
    }
    return value;
  }

  /** Moves past the next character after any white space, if it is the given one. */
  private take(code: number): boolean {
    if (this.skipSpace() !== code) return false;
    this.at++;
    return true;
  }

  /** Returns the code of the next character that is not white space, or -1 at the end. */
  private skipSpace(): number {
    const { text } = this;
    for (; this.at < text.length; this.at++) {
      const code = text.charCodeAt(this.at);
      if (code !== SPACE && code !== LINE_FEED && code !== RETURN && code !== TAB) return code;
    }
    return -1;
  }

  /** Reports the current character as wrong, or that the text ends within `construct`. */
  private unexpected(problem: string, construct: string): never {
    return this.fail(this.at < this.text.length ? problem : `EOF while parsing ${construct}`);
  }

  /** Lines and columns count from 1, and columns count bytes. */
  private fail(problem: string, at = this.at): never {
    const read = this.text.slice(0, at + 1);
    let line = 1;
    for (let i = read.indexOf('\n'); i >= 0; i = read.indexOf('\n', i + 1)) line++;
    const column = Buffer.byteLength(read.slice(read.lastIndexOf('\n') + 1));
    throw new JsonSyntaxError(`${problem} at line ${line} column ${column}`);
  }
}
