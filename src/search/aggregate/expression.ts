/**
 * The expressions of APPLY and FILTER, and of the FILTER of an index. From the weakest binding to the strongest:
 *
 * ```
 * ||      &&      == != < <= > >=      + -      * / %      ^ (from the right)      ! and a sign
 * operand = number | inf | NULL | 'string' | "string" | @property | $parameter | function(…) | (…)
 * ```
 *
 * An operand of the wrong type makes the result null. Conditions are 1 or 0.
 */

import { parseNumber } from '../argument-reader.ts';
import type { ByteText } from '../byte-text.ts';
import { notSupported, SearchError } from '../search-error.ts';
import { FUNCTIONS } from './functions.ts';
import { MAX_EXPRESSION_DEPTH, MAX_EXPRESSION_TOKENS } from './limits.ts';
import { compareValues, isTrue, numberOf, scalarText, type Value } from './value.ts';
import { budget } from '../../util/budget.ts';
import { cost } from '../limits.ts';

/** Where an expression finds its properties. A `Map` will do. */
export interface Properties {
  get(name: ByteText): Value | undefined;
}

/** Charges the budget. Throws `SearchError` only if a function's result would be too long. */
export type Evaluate = (properties: Properties) => Value;

export interface Expression {
  readonly evaluate: Evaluate;
  /** The properties that it reads, without `@`, in the order of their first use. */
  readonly properties: readonly ByteText[];
}

/** Throws `SearchError`, which names the position of a syntax error. */
export function compileExpression(text: ByteText, parameters?: ReadonlyMap<ByteText, ByteText>): Expression {
  budget.spend(text.length * cost.PARSED_BYTE);
  const parser = new ExpressionParser(text, parameters);
  const evaluate = parser.whole();
  const tokenWork = parser.tokens * cost.CLAUSE;
  return {
    evaluate(properties) {
      budget.spend(tokenWork);
      return evaluate(properties);
    },
    properties: [...parser.properties],
  };
}

interface Operator {
  readonly precedence: number;
  readonly combine: (left: Evaluate, right: Evaluate) => Evaluate;
}

const OPERATORS: ReadonlyMap<string, Operator> = new Map<string, Operator>([
  ['||', { precedence: 1, combine: (a, b) => (row) => Number(isTrue(a(row)) || isTrue(b(row))) }],
  ['&&', { precedence: 2, combine: (a, b) => (row) => Number(isTrue(a(row)) && isTrue(b(row))) }],
  ['==', comparison((order) => order === 0)],
  ['!=', comparison((order) => order !== 0)],
  ['<', comparison((order) => order < 0)],
  ['<=', comparison((order) => order <= 0)],
  ['>', comparison((order) => order > 0)],
  ['>=', comparison((order) => order >= 0)],
  ['+', arithmetic(4, (a, b) => a + b)],
  ['-', arithmetic(4, (a, b) => a - b)],
  ['*', arithmetic(5, (a, b) => a * b)],
  ['/', arithmetic(5, (a, b) => a / b)],
  ['%', arithmetic(5, (a, b) => a % b)],
  ['^', arithmetic(6, (a, b) => a ** b)],
]);

function arithmetic(precedence: number, calculate: (a: number, b: number) => number): Operator {
  return {
    precedence,
    combine: (left, right) => (row) => {
      const a = numberOf(left(row));
      const b = numberOf(right(row));
      return a === undefined || b === undefined ? null : calculate(a, b);
    },
  };
}

function comparison(holds: (order: number) => boolean): Operator {
  return { precedence: 3, combine: (left, right) => (row) => Number(holds(orderOf(left(row), right(row)))) };
}

/** Negative, zero or positive; NaN if the values have no order. Beside a number, a string counts as what it spells. */
function orderOf(a: Value, b: Value): number {
  if (a === null || b === null) return a === b ? 0 : NaN;
  if (typeof a !== 'number' && typeof b !== 'number') return compareValues(a, b);
  const [x, y] = [numberOf(a), numberOf(b)];
  if (x === undefined || y === undefined) return compareValues(scalarText(a) ?? a, scalarText(b) ?? b);
  return x === y ? 0 : x - y;
}

const SPACES = /[ \t\r\n]*/y;
const OPERATOR = /\|\||&&|[=!<>]=|[<>+\-*/%^]/y;
const NUMBER = /(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?/iy;
const WORD = /[a-z_]\w*/iy;
const NAME_CHARACTER = /[\w.$\u0080-\u00ff]/;

/** An error message quotes this many characters after the position. */
const QUOTED_BYTES = 32;

/** A parser by precedence climbing, which builds the function that evaluates the expression. */
class ExpressionParser {
  readonly properties = new Set<ByteText>();
  tokens = 0;
  private readonly text: ByteText;
  private readonly parameters: ReadonlyMap<ByteText, ByteText> | undefined;
  private at = 0;
  private depth = 0;

  constructor(text: ByteText, parameters: ReadonlyMap<ByteText, ByteText> | undefined) {
    this.text = text;
    this.parameters = parameters;
  }

  whole(): Evaluate {
    const evaluate = this.binary(0);
    if (this.at < this.text.length) this.fail('expected an operator');
    return evaluate;
  }

  /** Reads operands that are joined by operators of at least this precedence. */
  private binary(lowest: number): Evaluate {
    let left = this.operand();
    for (;;) {
      const symbol = this.peek(OPERATOR) ?? '';
      const operator = OPERATORS.get(symbol);
      if (operator === undefined || operator.precedence < lowest) return left;
      this.advance(symbol.length);
      left = operator.combine(left, this.binary(operator.precedence + (symbol === '^' ? 0 : 1)));
    }
  }

  private operand(): Evaluate {
    if (++this.depth > MAX_EXPRESSION_DEPTH)
      this.fail(`an expression may be at most ${MAX_EXPRESSION_DEPTH} levels deep`);
    const evaluate = this.prefixed() ?? this.reference() ?? this.literal() ?? this.word();
    this.depth--;
    return evaluate;
  }

  private prefixed(): Evaluate | undefined {
    if (this.take('(')) {
      const inner = this.binary(0);
      if (!this.take(')')) this.fail("expected ')'");
      return inner;
    }
    const prefix = ['!', '-', '+'].find((symbol) => this.take(symbol));
    if (prefix === undefined) return undefined;
    const operand = this.operand();
    if (prefix === '!') return (row) => Number(!isTrue(operand(row)));
    return (row) => {
      const number = numberOf(operand(row));
      if (number === undefined) return null;
      return prefix === '-' ? -number : number;
    };
  }

  private reference(): Evaluate | undefined {
    const sigil = ['@', '$'].find((symbol) => this.take(symbol));
    if (sigil === undefined) return undefined;
    const name = this.escapedWhile((character) => NAME_CHARACTER.test(character));
    if (name === '') this.fail('expected a name');
    if (sigil === '@') {
      this.properties.add(name);
      return (row) => row.get(name) ?? null;
    }
    const value = this.parameters?.get(name);
    if (value === undefined) throw new SearchError(`No such parameter \`${name}\``);
    return () => value;
  }

  private literal(): Evaluate | undefined {
    const digits = this.peek(NUMBER);
    if (digits !== undefined) {
      this.advance(digits.length);
      const number = Number(digits);
      return () => number;
    }
    const quote = ['"', "'"].find((symbol) => this.take(symbol));
    if (quote === undefined) return undefined;
    const string = this.escapedWhile((character) => character !== quote);
    if (!this.take(quote)) this.fail('expected a closing quote');
    return () => string;
  }

  private word(): Evaluate {
    const word = this.peek(WORD) ?? this.fail('expected a value');
    const start = this.at;
    this.advance(word.length);
    const name = word.toLowerCase();
    if (this.take('(')) return this.call(name, start);
    const constant = name === 'null' ? null : parseNumber(name);
    if (constant === undefined) this.fail(`Unknown symbol '${word}'`, start);
    return () => constant;
  }

  private call(name: string, start: number): Evaluate {
    if (name === 'matched_terms') throw notSupported('the function matched_terms');
    const { arity, apply } = FUNCTIONS.get(name) ?? this.fail(`Unknown function name '${name}'`, start);
    const operands: Evaluate[] = [];
    if (!this.take(')')) {
      do operands.push(this.binary(0));
      while (this.take(','));
      if (!this.take(')')) this.fail("expected ',' or ')'");
    }
    const [least, most] = arity;
    if (operands.length < least || operands.length > most) {
      this.fail(`Function '${name}' cannot take ${operands.length} arguments`, start);
    }
    return (row) => {
      budget.spend(cost.TERM);
      return apply(operands.map((operand) => operand(row)));
    };
  }

  /** A backslash before a space or a punctuation mark makes that a part of the text. */
  private escapedWhile(belongs: (character: string) => boolean): ByteText {
    const { text } = this;
    let result = '';
    for (; this.at < text.length; this.at++) {
      if (text.charAt(this.at) === '\\' && /[ -/:-@[-`{-~]/.test(text.charAt(this.at + 1))) this.at++;
      else if (!belongs(text.charAt(this.at))) break;
      result += text.charAt(this.at);
    }
    return result;
  }

  private take(symbol: string): boolean {
    this.skipSpaces();
    if (!this.text.startsWith(symbol, this.at)) return false;
    this.advance(symbol.length);
    return true;
  }

  /** Returns what the pattern matches after any white space, without consuming it. */
  private peek(pattern: RegExp): string | undefined {
    this.skipSpaces();
    pattern.lastIndex = this.at;
    return pattern.exec(this.text)?.[0];
  }

  private skipSpaces(): void {
    SPACES.lastIndex = this.at;
    if (SPACES.test(this.text)) this.at = SPACES.lastIndex;
  }

  private advance(length: number): void {
    if (++this.tokens > MAX_EXPRESSION_TOKENS)
      this.fail(`an expression may have at most ${MAX_EXPRESSION_TOKENS} tokens`);
    budget.spend(cost.TERM);
    this.at += length;
  }

  private fail(problem: string, at = this.at): never {
    throw new SearchError(`Syntax error at offset ${at} near '${this.text.slice(at, at + QUOTED_BYTES)}': ${problem}`);
  }
}
