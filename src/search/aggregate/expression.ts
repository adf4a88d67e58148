/**
 * The expressions of APPLY and FILTER, and of the FILTER of an index. From the weakest binding to the strongest:
 *
 * ```
 * ||      &&      == != < <= > >=      + -      * / %      ^ (from the right)      ! and a sign
 * operand = number | inf | NULL | 'string' | "string" | @property | $parameter | function(…) | (…)
 * ```
 *
 * An operand that is missing or has the wrong type is an error, as in Redis. In the FILTER of an index it makes the
 * result of its operator null instead, because a write must not fail. Conditions are 1 or 0.
 */

import { parseNumber } from '../query/argument-reader.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { notSupported, SearchError } from '../query/search-error.ts';
import { FUNCTIONS } from './functions.ts';
import { MAX_EXPRESSION_DEPTH, MAX_EXPRESSION_TOKENS } from './limits.ts';
import { compareValues, isTrue, numberOf, OperandError, operandOf, scalarText, type Value } from './value.ts';
import { budget } from '../../util/budget.ts';
import { cost } from '../query/limits.ts';

/** Where an expression finds its properties. A `Map` will do. */
export interface Properties {
  get(name: ByteText): Value | undefined;
}

/** Charges the budget. Throws `SearchError`. */
export type Evaluate = (properties: Properties) => Value;

export interface Expression {
  readonly evaluate: Evaluate;
  /** The properties that it reads, without `@`, in the order of their first use. */
  readonly properties: readonly ByteText[];
}

/** Throws `SearchError`, which names the position of a syntax error. */
export function compileExpression(
  text: ByteText,
  parameters?: ReadonlyMap<ByteText, ByteText>,
  isLenient = false,
): Expression {
  budget.spend(text.length * cost.PARSED_BYTE);
  const parser = new ExpressionParser(text, parameters, isLenient);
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
  readonly combine: (left: Evaluate, right: Evaluate, isLenient: boolean) => Evaluate;
}

const OPERATORS: ReadonlyMap<string, Operator> = new Map<string, Operator>([
  ['||', { precedence: 1, combine: (a, b) => (row) => Number(isTrue(a(row)) || isTrue(b(row))) }],
  ['&&', { precedence: 2, combine: (a, b) => (row) => Number(isTrue(a(row)) && isTrue(b(row))) }],
  ['==', equality(true)],
  ['!=', equality(false)],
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
  return { precedence, combine: (left, right) => (row) => calculate(asNumber(left(row)), asNumber(right(row))) };
}

function asNumber(value: Value): number {
  const number = operandOf(value);
  if (number === undefined) throw new OperandError('Could not convert value to a number');
  return number;
}

function equality(isEqual: boolean): Operator {
  return {
    precedence: 3,
    combine: (left, right) => (row) => Number((orderOf(left(row), right(row)) === 0) === isEqual),
  };
}

function comparison(holds: (order: number) => boolean): Operator {
  return {
    precedence: 3,
    combine: (left, right, isLenient) => (row) =>
      Number(holds((isLenient ? orderOf : strictOrderOf)(left(row), right(row)))),
  };
}

/** Like `orderOf`, but null comes first, and a string beside a number must spell one. */
function strictOrderOf(a: Value, b: Value): number {
  if (a === null || b === null) return Number(b === null) - Number(a === null);
  if (typeof a !== 'number' && typeof b !== 'number') return compareValues(a, b);
  const [x, y] = [operandOf(a), operandOf(b)];
  if (x !== undefined && y !== undefined) return orderOf(x, y);
  const text = scalarText(x === undefined ? a : b) ?? '';
  throw new OperandError(`Error converting string '${text.slice(0, QUOTED_BYTES)}' to number`);
}

/** Makes an error in an operand a null. */
function orNull(evaluate: Evaluate): Evaluate {
  return (row) => {
    try {
      return evaluate(row);
    } catch (error) {
      if (!(error instanceof OperandError)) throw error;
      budget.spend(ERROR_COST);
      return null;
    }
  };
}

/** Negative, zero or positive; NaN if the values have no order. Beside a number, a string counts as what it spells. */
function orderOf(a: Value, b: Value): number {
  if (a === null || b === null) return a === b ? 0 : NaN;
  if (typeof a !== 'number' && typeof b !== 'number') return compareValues(a, b);
  const [x, y] = [numberOf(a), numberOf(b)];
  if (x === undefined || y === undefined) return compareValues(scalarText(a) ?? a, scalarText(b) ?? b);
  return x === y ? 0 : x - y;
}

/** The work to throw an error and to catch it. */
const ERROR_COST = 10_000;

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
  private readonly isLenient: boolean;
  /** For each reference to a property, a form that gives null if the property is missing. */
  private readonly optional = new Map<Evaluate, Evaluate>();
  private at = 0;
  private depth = 0;

  constructor(text: ByteText, parameters: ReadonlyMap<ByteText, ByteText> | undefined, isLenient: boolean) {
    this.isLenient = isLenient;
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
      const right = this.binary(operator.precedence + (symbol === '^' ? 0 : 1));
      left = this.guarded(operator.combine(left, right, this.isLenient));
    }
  }

  private guarded(evaluate: Evaluate): Evaluate {
    return this.isLenient ? orNull(evaluate) : evaluate;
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
    return this.guarded((row) => (prefix === '-' ? -1 : 1) * asNumber(operand(row)));
  }

  private reference(): Evaluate | undefined {
    const sigil = ['@', '$'].find((symbol) => this.take(symbol));
    if (sigil === undefined) return undefined;
    const name = this.escapedWhile((character) => NAME_CHARACTER.test(character));
    if (name === '') this.fail('expected a name');
    if (sigil === '@') return this.property(name);
    const value = this.parameters?.get(name);
    if (value === undefined) throw new SearchError(`No such parameter \`${name}\``);
    return () => value;
  }

  private property(name: ByteText): Evaluate {
    this.properties.add(name);
    const optional: Evaluate = (row) => row.get(name) ?? null;
    const required: Evaluate = (row) => {
      const value = row.get(name);
      if (value !== undefined) return value;
      throw new OperandError(
        `Could not find the value for a parameter name, consider using EXISTS if applicable for ${name}`,
      );
    };
    this.optional.set(required, optional);
    return this.isLenient ? optional : required;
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
    const given = name === 'exists' ? operands.map((operand) => this.optional.get(operand) ?? operand) : operands;
    return this.guarded((row) => {
      budget.spend(cost.TERM);
      if (apply !== undefined)
        return apply(
          given.map((operand) => operand(row)),
          name,
        );
      // Only one branch of `case` is evaluated, so the other may use a property that is missing.
      const [condition, ...branches] = given as [Evaluate, Evaluate, Evaluate];
      return branches[isTrue(condition(row)) ? 0 : 1](row);
    });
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
