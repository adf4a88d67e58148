/** Reads the tokens of a query. As in Redis, punctuation without a meaning separates words, like white space. */

import { parseNumber } from './argument-reader.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { cost, MAX_QUERY_CLAUSES } from './limits.ts';
import { SearchError } from './search-error.ts';
import type { SearchRequest } from './search.ts';
import { isWordByte, unescape, unescapePunctuation, wordEnd } from './words.ts';
import { budget } from '../../util/budget.ts';

const OPERATORS = '(){}[]|-~%*:;"';
const NUMBER = /[+-]?(?:(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?|inf(?:inity)?)/iy;
/** A number among words is one word, although it contains punctuation. */
const NUMBER_AS_WORD = /-?\d+(?:\.\d+)?(?:e-?\d+)?/iy;

/** An error message quotes at most this much of the query. */
const QUOTED_BYTES = 64;

export class QueryScanner {
  readonly text: ByteText;
  readonly dialect: number;
  at = 0;
  private readonly params: ReadonlyMap<ByteText, ByteText>;
  private lastWord: ByteText = '';
  private clauses = 0;

  constructor({ query, dialect, params }: SearchRequest) {
    this.text = query;
    this.dialect = dialect;
    this.params = new Map(params);
  }

  /** Moves to the next token, and returns its first character. Empty at the end. */
  peek(): string {
    while (this.at < this.text.length && !this.startsToken()) this.at++;
    return this.text.charAt(this.at);
  }

  private startsToken(): boolean {
    const { text, at } = this;
    const character = text.charAt(at);
    if (character === '@' || character === '$') return this.isWordAt(at + 1);
    if (character === '=') return text.charAt(at + 1) === '>';
    // An apostrophe within a word, or without a partner, is punctuation.
    if (character === "'") return this.dialect > 1 && !isWordByte(text.charCodeAt(at - 1)) && this.closingQuote(at) > 0;
    return OPERATORS.includes(character) || this.isWordAt(at);
  }

  private isWordAt(at: number): boolean {
    return isWordByte(this.text.charCodeAt(at)) || (this.text.charAt(at) === '\\' && at + 1 < this.text.length);
  }

  /** Consumes `token` if it is the next one. */
  take(token: string): boolean {
    this.peek();
    return this.takeHere(token);
  }

  /** Consumes `token` if it follows with nothing in between. */
  takeHere(token: string): boolean {
    if (!this.text.startsWith(token, this.at)) return false;
    this.at += token.length;
    return true;
  }

  expect(token: string): void {
    if (!this.take(token)) this.fail();
  }

  /** Consumes what a sticky expression matches at the current position. */
  match(pattern: RegExp): ByteText | undefined {
    pattern.lastIndex = this.at;
    const found = pattern.exec(this.text)?.[0];
    this.at += found?.length ?? 0;
    return found;
  }

  /** Whether a word or a negative number begins at the current position. */
  get isAtWord(): boolean {
    return this.isWordAt(this.at) || /^-\d/.test(this.text.slice(this.at, this.at + 2));
  }

  /** Reads the word that must begin at the current position. */
  word(): ByteText {
    const start = this.at;
    const end = wordEnd(this.text, start);
    this.match(NUMBER_AS_WORD);
    this.at = Math.max(this.at, end);
    if (this.at === start) this.fail();
    return (this.lastWord = unescape(this.text.slice(start, this.at)));
  }

  /** Reads the name that follows `@` or `$`. */
  name(): ByteText {
    const start = this.at;
    this.at = wordEnd(this.text, start);
    if (this.at === start) this.fail();
    return (this.lastWord = unescape(this.text.slice(start, this.at)));
  }

  /** If a parameter begins at the current position, reads it and returns its value. Dialect 1 has none. */
  parameter(): ByteText | undefined {
    if (this.text.charAt(this.at) !== '$' || !this.isWordAt(this.at + 1)) return undefined;
    if (this.dialect === 1) this.fail();
    this.at++;
    return unescapePunctuation(this.valueOf(this.name()));
  }

  valueOf(parameter: ByteText): ByteText {
    const value = this.params.get(parameter);
    if (value === undefined) throw new SearchError(`No such parameter \`${parameter}\``);
    budget.spend(value.length * cost.READ_BYTE);
    return value;
  }

  /** Reads the next token, which must be a word or a parameter. */
  value(): ByteText {
    this.peek();
    return this.parameter() ?? this.word();
  }

  /** Reads a number, or a parameter with an optional sign. Returns undefined if neither begins at the current position. */
  number(): number | undefined {
    const start = this.at;
    const literal = this.match(NUMBER);
    if (literal !== undefined) return parseNumber((this.lastWord = literal));
    const sign = this.match(/[+-]/y) === '-' ? -1 : 1;
    const value = this.parameter();
    if (value === undefined) {
      this.at = start;
      return undefined;
    }
    const number = parseNumber(value);
    if (number !== undefined) return sign * number;
    throw new SearchError(`Invalid numeric value (${value.slice(0, QUOTED_BYTES)}) for parameter \`${this.lastWord}\``);
  }

  /** The position of the partner of the quote at `at`, or -1. */
  closingQuote(at: number): number {
    const { text } = this;
    for (let i = at + 1; i < text.length; i += text[i] === '\\' ? 2 : 1) if (text[i] === text[at]) return i;
    return -1;
  }

  /** Reads the quoted text that begins at the current position, and returns it with its escapes. */
  quoted(): ByteText {
    const start = this.at;
    const end = this.closingQuote(start);
    if (end < 0) this.fail();
    this.at = end + 1;
    return this.text.slice(start + 1, end);
  }

  /** If a pattern such as `w'a*b?'` begins at the current position, reads it and returns what is between the quotes. */
  wildcard(): ByteText | undefined {
    if (this.dialect === 1 || !this.text.startsWith("w'", this.at) || this.closingQuote(this.at + 1) < 0)
      return undefined;
    this.at++;
    const pattern = this.quoted();
    return /^\$\w+$/.test(pattern) ? this.valueOf(pattern.slice(1)) : pattern;
  }

  countClauses(count = 1): void {
    this.clauses += count;
    if (this.clauses > MAX_QUERY_CLAUSES) this.fail(`More than ${MAX_QUERY_CLAUSES} clauses`);
  }

  /** Throws an error that names the position, and the word there or else the last one before it. */
  fail(problem = 'Syntax error', at = this.at): never {
    const start = '@$'.includes(this.text.charAt(at)) ? at + 1 : at;
    const near = this.text.slice(start, wordEnd(this.text, start)) || this.lastWord || this.text.charAt(at);
    throw new SearchError(`${problem} at offset ${at} near ${near.slice(0, QUOTED_BYTES)}`);
  }
}
