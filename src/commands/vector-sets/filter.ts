/** Compiles a FILTER expression of VSIM to postfix order, and evaluates it on the JSON attributes of an element. */

import { budget } from '../../util/budget.ts';
import { textOf } from '../../util/bytes.ts';
import { filterError, FilterTokens, type Token } from './filter-tokens.ts';

/** Throws `OverBudget`. */
export type Filter = (attributes: Uint8Array | undefined) => boolean;

type Value = number | boolean | string | null | readonly unknown[];

interface Operator {
  readonly kind: 'operator';
  readonly precedence: number;
  apply(left: Value, right: Value): Value;
}

type Step = Exclude<Token, { kind: 'symbol' }> | Operator;

/** The work of one step or comparison, of starting to parse attributes, and of each of their bytes. */
const STEP_COST = 30;
const PARSE_COST = 1_500;
const BYTE_COST = 10;

function operator(precedence: number, apply: Operator['apply']): Operator {
  return { kind: 'operator', precedence, apply };
}

function numeric(precedence: number, apply: (left: number, right: number) => Value): Operator {
  return operator(precedence, (left, right) => apply(numberOf(left), numberOf(right)));
}

const OR = operator(0, (a, b) => isTrue(a) || isTrue(b));
const AND = operator(1, (a, b) => isTrue(a) && isTrue(b));
const POWER = numeric(5, (a, b) => a ** b);
const NOT = operator(6, (_, operand) => !isTrue(operand));

const OPERATORS: Readonly<Record<string, Operator>> = {
  or: OR,
  '||': OR,
  and: AND,
  '&&': AND,
  '==': operator(2, areEqual),
  '!=': operator(2, (a, b) => !areEqual(a, b)),
  '<': numeric(2, (a, b) => a < b),
  '<=': numeric(2, (a, b) => a <= b),
  '>': numeric(2, (a, b) => a > b),
  '>=': numeric(2, (a, b) => a >= b),
  in: operator(2, isIn),
  '+': numeric(3, (a, b) => a + b),
  '-': numeric(3, (a, b) => a - b),
  '*': numeric(4, (a, b) => a * b),
  '/': numeric(4, (a, b) => a / b),
  '%': numeric(4, (a, b) => a % b),
  '**': POWER,
  not: NOT,
  '!': NOT,
};

/** `source` is latin1 text. Throws `CommandError` and `OverBudget`. */
export function compileFilter(source: string): Filter {
  const steps = budget.atOnce(() => postfixOf(source));
  return (attributes) => attributes !== undefined && budget.atOnce(() => matches(steps, fieldsOf(attributes)));
}

/** Dijkstra's shunting yard, which needs no recursion however deep the parentheses are. */
function postfixOf(source: string): Step[] {
  const steps: Step[] = [];
  const waiting: (Operator | '(')[] = [];
  let operands = 0;
  const emitFrom = (precedence: number): void => {
    for (let top = waiting.at(-1); typeof top === 'object' && top.precedence >= precedence; top = waiting.at(-1)) {
      if (top !== NOT) operands--;
      if (operands < 1) throw filterError(source);
      steps.push(top);
      waiting.pop();
    }
  };
  for (const token of new FilterTokens(source).all()) {
    if (token.kind !== 'symbol') {
      steps.push(token);
      operands++;
    } else if (token.text === '(') waiting.push('(');
    else if (token.text === ')') {
      emitFrom(0);
      if (waiting.pop() === undefined) throw filterError(source);
    } else {
      const next = OPERATORS[token.text] as Operator;
      emitFrom(next === POWER ? next.precedence + 1 : next.precedence);
      waiting.push(next);
    }
  }
  emitFrom(0);
  if (waiting.length > 0 || operands !== 1) throw filterError(source);
  return steps;
}

/** Anything but a JSON object has no fields. */
function fieldsOf(attributes: Uint8Array): Readonly<Record<string, unknown>> {
  budget.spend(PARSE_COST + BYTE_COST * attributes.length);
  try {
    const parsed: unknown = JSON.parse(textOf(attributes));
    return isObject(parsed) ? parsed : {};
  } catch {
    // Making the exception costs much more than parsing.
    budget.spend(10 * PARSE_COST);
    return {};
  }
}

/** A field that is missing, or is an object, rejects the element whatever the rest of the expression says. */
function matches(steps: readonly Step[], fields: Readonly<Record<string, unknown>>): boolean {
  budget.spend(STEP_COST * steps.length);
  const stack: Value[] = [];
  for (const step of steps) {
    if (step.kind === 'literal') stack.push(step.value);
    else if (step.kind === 'field') {
      if (!Object.hasOwn(fields, step.name) || isObject(fields[step.name])) return false;
      stack.push(fields[step.name] as Value);
    } else {
      const right = stack.pop() as Value;
      stack.push(step.apply(step === NOT ? null : (stack.pop() as Value), right));
    }
  }
  return isTrue(stack[0] as Value);
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function isTrue(value: Value): boolean {
  return value !== 0 && value !== false && value !== '' && value !== null;
}

function numberOf(value: unknown): number {
  if (typeof value !== 'string') return typeof value === 'object' ? 0 : Number(value);
  budget.spend(value.length);
  return Number(value) || 0;
}

function areEqual(a: unknown, b: unknown): boolean {
  budget.spend(STEP_COST + (typeof a === 'string' ? a.length : 0));
  if (a === null || b === null || (typeof a === 'string' && typeof b === 'string')) return a === b;
  return numberOf(a) === numberOf(b);
}

function isIn(part: Value, whole: Value): boolean {
  if (Array.isArray(whole)) return whole.some((item) => areEqual(part, item));
  if (typeof part !== 'string' || typeof whole !== 'string') return false;
  budget.spend(BYTE_COST * whole.length);
  return whole.includes(part);
}
