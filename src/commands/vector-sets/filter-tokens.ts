/** The tokens of a FILTER expression of VSIM. */

import { budget } from '../../util/budget.ts';
import { bytesOf, textOf } from '../../util/bytes.ts';
import { CommandError } from '../errors.ts';

export type Token =
  | { readonly kind: 'literal'; readonly value: Scalar | Scalar[] | null }
  | { readonly kind: 'field'; readonly name: string }
  | { readonly kind: 'symbol'; readonly text: string };

type Scalar = number | string;

const SPACE = /[ \t-\r]*/y;
const NUMBER = /(?:-|\d)[\d.eE]*/y;
const FIELD = /\.[\w-]*/y;
const SYMBOL = /\*\*|[<>=!]=|&&|\|\||[-+*/%<>!()]|and|or|not|in|null/y;
const UNKNOWN_WORD = /[-a-zA-Z+*/%<>=!()&|]*/y;

const TOKEN_COST = 500;
const BYTE_COST = 10;

/** Like Redis, the error quotes the rest of the expression, or all of it if nothing is left. */
export function filterError(source: string, at = 0): CommandError {
  return new CommandError(`ERR syntax error in FILTER expression near: ${source.slice(at) || source}`);
}

export class FilterTokens {
  private readonly source: string;
  private at = 0;

  /** `source` is latin1 text. */
  constructor(source: string) {
    this.source = source;
  }

  /** Throws `CommandError`. */
  all(): Token[] {
    budget.spend(BYTE_COST * this.source.length);
    const tokens: Token[] = [];
    while (this.peek() !== undefined) {
      const last = tokens.at(-1);
      tokens.push(this.token(last !== undefined && (last.kind !== 'symbol' || last.text === ')')));
    }
    return tokens;
  }

  private token(followsOperand: boolean): Token {
    const first = this.peek();
    if (first === '[') return { kind: 'literal', value: this.list() };
    if (first === '.') return { kind: 'field', name: this.take(FIELD).slice(1) };
    const value = first === '-' && followsOperand ? undefined : this.scalar();
    if (value !== undefined) return { kind: 'literal', value };
    const text = this.take(SYMBOL);
    if (text !== '') return text === 'null' ? { kind: 'literal', value: null } : { kind: 'symbol', text };
    this.take(UNKNOWN_WORD);
    throw filterError(this.source, this.at);
  }

  private list(): Scalar[] {
    const items: Scalar[] = [];
    this.at++;
    while (this.peek() !== ']') {
      const item = this.scalar();
      if (item === undefined) throw filterError(this.source, this.at);
      items.push(item);
      if (this.peek() === ',') this.at++;
      else if (this.peek() !== ']') throw filterError(this.source, this.at);
    }
    this.at++;
    return items;
  }

  private scalar(): Scalar | undefined {
    const first = this.peek();
    if (first === '"' || first === "'") return this.string(first);
    if (first === '-' && !/\d/.test(this.source.charAt(this.at + 1))) return undefined;
    const digits = this.take(NUMBER);
    if (Number.isNaN(Number(digits))) throw filterError(this.source, this.at);
    return digits === '' ? undefined : Number(digits);
  }

  /** As in Redis, a backslash keeps a quote from ending the string, and stays a part of it. */
  private string(quote: string): string {
    const { source } = this;
    const start = ++this.at;
    while (source[this.at] !== quote) {
      if (this.at >= source.length) throw filterError(source);
      this.at += source[this.at] === '\\' ? 2 : 1;
    }
    return textOf(bytesOf(source.slice(start, this.at++)));
  }

  /** Skips white space, and returns the next character. */
  private peek(): string | undefined {
    budget.spend(TOKEN_COST / 4);
    this.take(SPACE);
    return this.source[this.at];
  }

  private take(pattern: RegExp): string {
    pattern.lastIndex = this.at;
    const text = pattern.exec(this.source)?.[0] ?? '';
    this.at += text.length;
    return text;
  }
}
