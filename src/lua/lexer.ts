/**
 * Splits the source of a Lua 5.1 chunk into tokens. The source, like every string of a script, is a JavaScript string
 * with one character per byte.
 */

import { LuaSyntaxError } from './errors.ts';
import { parseNumber } from './number-text.ts';

export const KEYWORDS: ReadonlySet<string> = new Set(
  'and break do else elseif end false for function if in local nil not or repeat return then true until while'.split(
    ' ',
  ),
);

/** `name`, `number`, `string` and `eof` carry their value aside; every other token is its own text. */
export type TokenKind = string;

const NAME = /[A-Za-z_][A-Za-z0-9_]*/y;
/**
 * As Lua reads it, sense or not: digits and points, an exponent's sign right behind them, then letters and digits. A zero byte passes
 * for either part of that sign, and ends what counts of the numeral.
 */
const NUMERAL = /\.?\d[\d.]*(?:[eE\0][+\-\0]?)?\w*/y;
/** Behind a point, a zero byte passes for another. */
const POINTS = /\.[.\0]{0,2}/y;
const LONG_BRACKET = /\[=*\[/y;
const NEWLINE = /\r\n|\n\r|\r|\n/g;
const ESCAPES: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
};

export class Lexer {
  private readonly source: string;
  /** The name of the chunk, as errors show it. */
  readonly chunkName: string;
  private at = 0;
  /** The present token. */
  kind: TokenKind = '';
  text = '';
  /** How errors show a string or number. */
  private raw = '';
  number = 0;
  line = 1;
  /** The line of the token before the present one. */
  lastLine = 1;
  private tokenStart = 0;
  private ahead: { kind: TokenKind; text: string; raw: string; number: number; line: number } | undefined = undefined;

  constructor(source: string, chunkName: string) {
    this.source = source;
    this.chunkName = chunkName;
    // A first line that begins with # is for the shell.
    if (source.startsWith('#')) while (this.at < source.length && !isNewline(source[this.at])) this.at++;
    this.next();
  }

  next(): void {
    this.lastLine = this.line;
    const { ahead } = this;
    if (ahead === undefined) this.read();
    else {
      Object.assign(this, ahead);
      this.ahead = undefined;
    }
  }

  /** The kind of the token after the present one. */
  peek(): TokenKind {
    if (this.ahead === undefined) {
      const { kind, text, raw, number, line } = this;
      this.read();
      this.ahead = { kind: this.kind, text: this.text, raw: this.raw, number: this.number, line: this.line };
      Object.assign(this, { kind, text, raw, number, line });
    }
    return this.ahead.kind;
  }

  /** Throws an error that names the present token. */
  fail(message: string): never {
    const { kind, raw } = this;
    // C takes a zero byte for no token.
    if (kind === 'zero') this.failPlainly(message);
    const near = kind === 'name' || kind === 'string' || kind === 'number' ? raw : kind === 'eof' ? '<eof>' : kind;
    this.failNear(message, near);
  }

  private failNear(message: string, near: string | undefined): never {
    const end = near === undefined ? '' : ` near '${near.split('\0')[0]}'`;
    throw new LuaSyntaxError(`${this.chunkName}:${this.line}: ${message}${end}`);
  }

  /** An error that names no token. */
  failPlainly(message: string): never {
    this.failNear(message, undefined);
  }

  private read(): void {
    const { source } = this;
    for (;;) {
      const char = source[this.at];
      this.tokenStart = this.at;
      if (char === undefined) {
        this.kind = 'eof';
        return;
      }
      if (isNewline(char)) this.skipNewline();
      else if (char === ' ' || char === '\t' || char === '\v' || char === '\f') this.at++;
      else if (char === '-' && source[this.at + 1] === '-') this.skipComment();
      else {
        this.readToken(char);
        return;
      }
    }
  }

  private skipNewline(): void {
    const { source } = this;
    const first = source[this.at++];
    const second = source[this.at];
    if (isNewline(second) && second !== first) this.at++;
    this.line++;
  }

  private skipComment(): void {
    const { source } = this;
    this.at += 2;
    LONG_BRACKET.lastIndex = this.at;
    const opening = LONG_BRACKET.exec(source);
    if (opening !== null) {
      this.readLong(opening[0].length, 'comment');
      return;
    }
    while (this.at < source.length && !isNewline(source[this.at])) this.at++;
  }

  private readToken(char: string): void {
    const { source } = this;
    NAME.lastIndex = this.at;
    const name = NAME.exec(source);
    if (name !== null) {
      const [text] = name;
      this.at += text.length;
      this.text = this.raw = text;
      this.kind = KEYWORDS.has(text) ? text : 'name';
      return;
    }
    const next = source[this.at + 1];
    if (isDigit(char) || (char === '.' && isDigit(next))) {
      this.readNumeral();
      return;
    }
    if (char === '"' || char === "'") {
      this.readString(char);
      return;
    }
    if (char === '[') {
      LONG_BRACKET.lastIndex = this.at;
      const opening = LONG_BRACKET.exec(source);
      if (opening !== null) {
        this.kind = 'string';
        this.text = this.readLong(opening[0].length, 'string');
        this.raw = source.slice(this.tokenStart, this.at);
        return;
      }
      if (next === '=') {
        const raw = /\[=*/.exec(source.slice(this.at))?.[0];
        this.failNear('invalid long string delimiter', raw);
      }
    }
    if (char === '.') {
      POINTS.lastIndex = this.at;
      this.kind = '.'.repeat(POINTS.exec(source)?.[0].length ?? 1);
      this.at += this.kind.length;
      return;
    }
    const length = isDouble(char, next) ? 2 : 1;
    this.kind = source.slice(this.at, this.at + length);
    this.at += length;
    if (char === '\0') this.kind = 'zero';
    else if (length === 1 && (char < ' ' || char === '\x7f')) this.kind = `char(${char.charCodeAt(0)})`;
  }

  private readNumeral(): void {
    NUMERAL.lastIndex = this.at;
    const read = NUMERAL.exec(this.source)?.[0] ?? '';
    const [text = ''] = read.split('\0', 1);
    const value = parseNumber(text);
    this.at += read.length;
    this.kind = 'number';
    this.raw = text;
    if (value === undefined) this.failNear('malformed number', text);
    this.number = value;
  }

  /** Reads to the closing bracket; the text is without the newline that follows the opening one. */
  private readLong(openingLength: number, what: 'string' | 'comment'): string {
    const { source } = this;
    const closing = `]${'='.repeat(openingLength - 2)}]`;
    const start = this.at + openingLength;
    const end = source.indexOf(closing, start);
    const raw = source.slice(start, end < 0 ? source.length : end);
    const text = raw.replaceAll(NEWLINE, '\n');
    for (let at = text.indexOf('\n'); at >= 0; at = text.indexOf('\n', at + 1)) this.line++;
    this.at = end < 0 ? source.length : end + closing.length;
    if (end < 0) this.failNear(`unfinished long ${what}`, '<eof>');
    return text.startsWith('\n') ? text.slice(1) : text;
  }

  private readString(quote: string): void {
    const { source } = this;
    let text = '';
    let from = ++this.at;
    for (;;) {
      const char = source[this.at];
      if (char === quote) break;
      if (char === undefined) this.failNear('unfinished string', '<eof>');
      if (isNewline(char)) this.failNear('unfinished string', quote + text + source.slice(from, this.at));
      if (char !== '\\') {
        this.at++;
        continue;
      }
      text += source.slice(from, this.at++);
      text += this.readEscape(quote + text);
      from = this.at;
    }
    this.kind = 'string';
    this.text = text + source.slice(from, this.at++);
    this.raw = quote + this.text + quote;
  }

  /** `before`: the string so far, for errors. */
  private readEscape(before: string): string {
    const { source } = this;
    const char = source[this.at];
    if (char === undefined) return '';
    if (isNewline(char)) {
      this.skipNewline();
      return '\n';
    }
    if (!isDigit(char)) {
      this.at++;
      return ESCAPES[char] ?? char;
    }
    let code = 0;
    for (let i = 0; i < 3 && isDigit(source[this.at]); i++) code = code * 10 + Number(source[this.at++]);
    if (code > 255) this.failNear('escape sequence too large', before);
    return String.fromCharCode(code);
  }
}

function isNewline(char: string | undefined): boolean {
  return char === '\n' || char === '\r';
}

function isDigit(char: string | undefined): boolean {
  return char !== undefined && char >= '0' && char <= '9';
}

function isDouble(char: string, next: string | undefined): boolean {
  return next === '=' && (char === '=' || char === '<' || char === '>' || char === '~');
}
