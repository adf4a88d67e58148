/** Reads the arguments of an FT.* command from left to right. The error texts are those of Redis's search module. */

import type { ByteText } from '../../util/byte-text.ts';
import { SearchError } from './search-error.ts';

const DECIMAL = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
const INFINITE = /^[+-]?inf(?:inity)?$/i;

/** A decimal number or an infinity; undefined for any other text. */
export function parseNumber(text: ByteText): number | undefined {
  if (DECIMAL.test(text)) return Number(text);
  if (INFINITE.test(text)) return text.startsWith('-') ? -Infinity : Infinity;
  return undefined;
}

export function badArguments(option: string, problem: string): SearchError {
  return new SearchError(`Bad arguments for ${option}: ${problem}`);
}

/** The methods that read a value take the name of the option that it belongs to, for their errors. */
export class ArgumentReader {
  private readonly words: readonly ByteText[];
  position = 0;

  constructor(words: readonly ByteText[]) {
    this.words = words;
  }

  get isAtEnd(): boolean {
    return this.position >= this.words.length;
  }

  /** The next argument in upper case, without consuming it. Empty at the end. */
  peek(): string {
    return this.words[this.position]?.toUpperCase() ?? '';
  }

  /** Consumes the next argument if it is this keyword. */
  take(keyword: string): boolean {
    if (this.peek() !== keyword) return false;
    this.position++;
    return true;
  }

  text(option: string): ByteText {
    const word = this.words[this.position++];
    if (word === undefined) throw badArguments(option, 'Expected an argument, but none provided');
    return word;
  }

  number(option: string): number {
    const value = parseNumber(this.text(option));
    if (value === undefined) throw badArguments(option, 'Could not convert argument to expected type');
    return value;
  }

  integer(option: string, min = 0): number {
    const value = this.number(option);
    if (!Number.isSafeInteger(value)) throw badArguments(option, 'Could not convert argument to expected type');
    if (value < min) throw badArguments(option, 'Value is outside acceptable bounds');
    return value;
  }

  texts(option: string, count: number): ByteText[] {
    if (this.position + count > this.words.length)
      throw badArguments(option, 'Expected an argument, but none provided');
    return this.words.slice(this.position, (this.position += count));
  }

  /** A count, followed by that many arguments. */
  list(option: string): ByteText[] {
    return this.texts(option, this.integer(option));
  }
}
