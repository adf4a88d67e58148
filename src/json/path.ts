/**
 * The syntax of paths. A path that starts with `$` is a JSONPath. Any other is a legacy path: the same steps without the
 * `$`, where `.` alone is the root and the first dot is optional.
 *
 * ```
 * step       = "." name | ".*" | ["."] brackets | ".." (name | "*" | brackets)
 * brackets   = "[" selector {"," selector} "]"
 * selector   = string | "*" | index | [index] ":" [index] [":" [index]] | "?" condition
 * condition  = all {"||" all}
 * all        = test {"&&" test}
 * test       = "!" test | "(" condition ")" | operand [("==" | "!=" | "<" | "<=" | ">" | ">=" | "=~") operand]
 * operand    = ("@" | "$") {step} | string | number | "true" | "false" | "null"
 * ```
 */

import { cost, MAX_PATH_DEPTH, MAX_PATH_LENGTH } from './limits.ts';
import { ESCAPES, numberOf } from './parse.ts';
import { type Json, JsonError, JsonSyntaxError } from './value.ts';
import { budget } from '../util/budget.ts';

export interface JsonPath {
  /** The path as the client wrote it. */
  readonly text: string;
  /** The same path as a JSONPath. */
  readonly normalized: string;
  /** Commands answer a legacy path with one value, and a JSONPath with an array of all matches. */
  readonly isLegacy: boolean;
  /** Empty for the root. */
  readonly steps: readonly Step[];
}

export interface Step {
  /** Whether the selectors also apply to every descendant (`..`). */
  readonly isRecursive: boolean;
  readonly selectors: readonly Selector[];
}

export type Selector =
  | { readonly kind: 'name'; readonly name: string }
  | { readonly kind: 'index'; readonly index: number }
  | { readonly kind: 'all' }
  | Slice
  | { readonly kind: 'filter'; readonly condition: Condition };

export interface Slice {
  readonly kind: 'slice';
  readonly start: number | undefined;
  readonly end: number | undefined;
  readonly stride: number;
}

/** Longer operators come first, so that `<=` is not read as `<`. */
const COMPARISONS = ['==', '!=', '<=', '>=', '=~', '<', '>'] as const;
export type Comparison = (typeof COMPARISONS)[number];

export type Condition =
  | { readonly kind: 'or' | 'and'; readonly conditions: readonly Condition[] }
  | { readonly kind: 'not'; readonly condition: Condition }
  | { readonly kind: 'exists'; readonly operand: Operand }
  | { readonly kind: 'compare'; readonly operator: Comparison; readonly left: Operand; readonly right: Operand };

export type Operand =
  | { readonly kind: 'literal'; readonly value: Json }
  | { readonly kind: 'current' | 'root'; readonly steps: readonly Step[] };

/** A name after a dot ends at any character that has a meaning in a path. */
const NAME = /[^\s.[\]()*,'"=!<>&|?]+/y;
const INDEX = /-?\d+/y;
const NUMBER = /-?\d+(?:\.\d+)?(?:e[+-]?\d+)?/iy;
const KEYWORD = /(?:true|false|null)\b/iy;
const CODE_UNIT = /u[\da-fA-F]{4}/y;
const SPACES = /\s+/y;

/** An error message quotes this many characters on each side of the position. */
const QUOTED_LENGTH = 64;

/** Throws `JsonError`, which names the position of a syntax error. */
export function compilePath(text: string): JsonPath {
  if (text.length > MAX_PATH_LENGTH) throw new JsonError(`a JSON path may have at most ${MAX_PATH_LENGTH} characters`);
  budget.spend((text.length + 1) * cost.PATH_CHARACTER);
  const isLegacy = !(text === '$' || text.startsWith('$.') || text.startsWith('$['));
  let normalized = text;
  if (text === '.') normalized = '$';
  else if (isLegacy) normalized = text.startsWith('.') ? `$${text}` : `$.${text}`;
  return { text, normalized, isLegacy, steps: new PathParser(normalized).path() };
}

/** Whether the path consists of single names and indexes only, so that it matches at most one value. */
export function isDefinite({ steps }: Pick<JsonPath, 'steps'>): boolean {
  return steps.every(
    ({ isRecursive, selectors }) =>
      !isRecursive && selectors.length === 1 && selectors.every(({ kind }) => kind === 'name' || kind === 'index'),
  );
}

class PathParser {
  private readonly text: string;
  /** The parser starts after the `$`. */
  private at = 1;
  private depth = 0;

  constructor(text: string) {
    this.text = text;
  }

  path(): Step[] {
    const steps = this.steps();
    if (this.at < this.text.length) this.fail("expected '.', '..' or '['");
    return steps;
  }

  private steps(): Step[] {
    const steps: Step[] = [];
    for (;;) {
      const isRecursive = this.take('..');
      const hasDot = isRecursive || this.take('.');
      if (this.take('[')) steps.push({ isRecursive, selectors: this.brackets() });
      else if (hasDot) steps.push({ isRecursive, selectors: [this.shorthand()] });
      else return steps;
    }
  }

  private shorthand(): Selector {
    if (this.take('*')) return { kind: 'all' };
    return { kind: 'name', name: this.match(NAME) ?? this.fail("expected a name, '*' or '['") };
  }

  private brackets(): Selector[] {
    const selectors: Selector[] = [];
    do selectors.push(this.selector());
    while (this.take(','));
    if (!this.take(']')) this.fail("expected ',' or ']'");
    return selectors;
  }

  private selector(): Selector {
    if (this.take('*')) return { kind: 'all' };
    if (this.take('?')) return { kind: 'filter', condition: this.condition() };
    const name = this.string();
    if (name !== undefined) return { kind: 'name', name };
    const start = this.index();
    if (!this.take(':')) {
      return { kind: 'index', index: start ?? this.fail("expected a string, an index, a slice, '*' or '?'") };
    }
    const end = this.index();
    return { kind: 'slice', start, end, stride: (this.take(':') ? this.index() : undefined) ?? 1 };
  }

  private index(): number | undefined {
    this.match(SPACES);
    const digits = this.match(INDEX);
    return digits === undefined ? undefined : Number(digits);
  }

  private condition(): Condition {
    return this.joined('or', '||', () => this.joined('and', '&&', () => this.test()));
  }

  private joined(kind: 'or' | 'and', operator: string, part: () => Condition): Condition {
    const first = part();
    const conditions = [first];
    while (this.take(operator)) conditions.push(part());
    return conditions.length === 1 ? first : { kind, conditions };
  }

  private test(): Condition {
    if (++this.depth > MAX_PATH_DEPTH) this.fail(`filters may be nested at most ${MAX_PATH_DEPTH} levels deep`);
    let condition: Condition;
    if (this.take('!')) condition = { kind: 'not', condition: this.test() };
    else if (this.take('(')) {
      condition = this.condition();
      if (!this.take(')')) this.fail("expected an operator or ')'");
    } else condition = this.comparison();
    this.depth--;
    return condition;
  }

  private comparison(): Condition {
    const left = this.operand();
    const operator = COMPARISONS.find((each) => this.take(each));
    if (operator === undefined) return { kind: 'exists', operand: left };
    return { kind: 'compare', operator, left, right: this.operand() };
  }

  private operand(): Operand {
    if (this.take('@')) return { kind: 'current', steps: this.steps() };
    if (this.take('$')) return { kind: 'root', steps: this.steps() };
    const string = this.string();
    if (string !== undefined) return { kind: 'literal', value: string };
    const number = this.match(NUMBER);
    if (number !== undefined) return { kind: 'literal', value: numberOf(number, !/[.e]/i.test(number)) };
    const word = this.match(KEYWORD)?.toLowerCase();
    if (word === undefined) this.fail("expected '@', '$', a string, a number, true, false or null");
    return { kind: 'literal', value: word === 'null' ? null : word === 'true' };
  }

  /** Reads a string in single or double quotes, if one follows. */
  private string(): string | undefined {
    const quote = ['"', "'"].find((each) => this.take(each));
    if (quote === undefined) return undefined;
    let value = '';
    for (;;) {
      if (this.at >= this.text.length) this.fail('expected a closing quote');
      const character = this.text.charAt(this.at++);
      if (character === quote) return value;
      value += character === '\\' ? this.escape() : character;
    }
  }

  /** A backslash that starts no escape stays, so that a regular expression may contain `\d`. */
  private escape(): string {
    const unit = this.match(CODE_UNIT);
    if (unit !== undefined) return String.fromCharCode(Number.parseInt(unit.slice(1), 16));
    const letter = this.text.charAt(this.at);
    const character = letter === "'" ? letter : ESCAPES.get(letter);
    if (character === undefined) return '\\';
    this.at++;
    return character;
  }

  /** Skips white space, and then `token` if it follows. */
  private take(token: string): boolean {
    if (this.text.charAt(this.at) <= ' ') this.match(SPACES);
    if (!this.text.startsWith(token, this.at)) return false;
    this.at += token.length;
    return true;
  }

  private match(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.at;
    const found = pattern.exec(this.text)?.[0];
    this.at += found?.length ?? 0;
    return found;
  }

  private fail(problem: string): never {
    const { text, at } = this;
    const before = text.slice(Math.max(0, at - QUOTED_LENGTH), at);
    const after = text.slice(at, at + QUOTED_LENGTH);
    throw new JsonSyntaxError(`Error occurred on position ${at}, "${before} <<<<---- ${after}", ${problem}`);
  }
}
