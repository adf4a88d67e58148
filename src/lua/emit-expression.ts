/**
 * Expressions as JavaScript. Operands that are not simple go into temporary variables (`t1` …), so that each is evaluated
 * once and in Lua's order:
 *
 * ```
 * a.n + 1   ─▶   (t1=field(v1,"n",70),typeof t1==="number"?t1+1:arithmetic("__add",t1,1,71))
 * ```
 *
 * In the pausable form an operator may return `MORE` (operators.ts), and a call yields. Nothing of a script gets into
 * the text but numbers, escaped strings and numbered names.
 */

import { isNumber } from './numbers-known.ts';
import { isMulti } from './parser.ts';
import type { Operand, Sites } from './sites.ts';
import type { Binary, Call, Expression, FunctionBody, Global, Index, Table, Variable } from './syntax.ts';
import { FEW_KEYS, LuaFunction, LuaTable, type LuaValue, SINGLE } from './values.ts';

/** What all functions of a chunk share while they are compiled. */
export interface ChunkText {
  readonly sites: Sites;
  /** Values that the code refers to as `k[0]` …: functions and tables of the libraries. */
  readonly constants: LuaValue[];
  /** The globals that scripts see. */
  readonly globals: LuaTable;
  /** Whether it is a library of functions, which sees fewer globals while it is loaded. */
  readonly isLibrary: boolean;
  /** Whether functions get a pausable form too. */
  readonly canPause: boolean;
}

const EVENTS = { '+': '__add', '-': '__sub', '*': '__mul', '/': '__div', '%': '__mod', '^': '__pow' } as const;

const COMPARISONS: ReadonlySet<string> = new Set(['==', '~=', '<', '<=', '>', '>=']);

export function quote(text: string): string {
  return `"${text.replaceAll(/[^ !#-[\]-~]/g, (char) => `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`)}"`;
}

/** Whether a variable lives in a box: functions that share it see each other's changes. */
export function isBoxed({ isCaptured, isAssigned, usesItself }: Variable): boolean {
  return usesItself || (isCaptured && isAssigned);
}

/** Whether each run has a global of its own by this name. */
function isGiven(name: string): boolean {
  return name === 'KEYS' || name === 'ARGV';
}

/** Whether a constant counts as true. Returns undefined if it is not one that Lua knows before the script runs. */
function truthOf(expression: Expression): boolean | undefined {
  switch (expression.kind) {
    case 'true':
    case 'number':
    case 'string':
      return true;
    case 'nil':
    case 'false':
      return false;
    case 'group':
      return truthOf(expression.of);
    case 'unary': {
      const truth = truthOf(expression.of);
      if (expression.operator === 'not') return truth === undefined ? undefined : !truth;
      return expression.operator === '-' && isConstantNumber(expression.of) ? true : undefined;
    }
    default:
      return isConstantNumber(expression) ? true : undefined;
  }
}

function isConstantNumber(expression: Expression): boolean {
  if (expression.kind === 'group') return isConstantNumber(expression.of);
  if (expression.kind === 'unary') return expression.operator === '-' && isConstantNumber(expression.of);
  if (expression.kind !== 'binary') return expression.kind === 'number';
  return (
    '+-*/%^'.includes(expression.operator) && isConstantNumber(expression.left) && isConstantNumber(expression.right)
  );
}

export class ExpressionWriter {
  protected readonly chunk: ChunkText;
  protected readonly home: FunctionBody;
  protected readonly isPausable: boolean;
  /** Temporary variables in use, and the most that ever were. */
  private held = 0;
  protected mostHeld = 0;

  constructor(chunk: ChunkText, home: FunctionBody, isPausable: boolean) {
    this.chunk = chunk;
    this.home = home;
    this.isPausable = isPausable;
  }

  protected hold(): string {
    this.held++;
    this.mostHeld = Math.max(this.mostHeld, this.held);
    return `t${this.held}`;
  }

  /** Runs `write`, and releases the temporary variables that it held. */
  protected within(write: () => string): string {
    const { held } = this;
    const text = write();
    this.held = held;
    return text;
  }

  /** The value of an operator that may be left to a metamethod. */
  private settled(text: string): string {
    return this.isPausable ? `((m=${text})===MORE?resumed(yield run.pending):m)` : text;
  }

  protected variable(variable: Variable): string {
    return isBoxed(variable) ? `v${variable.id}.v` : `v${variable.id}`;
  }

  // --- operands ----------------------------------------------------------------------------------------------------

  /** Whether evaluating it has no effect and cannot be disturbed by what is evaluated next. */
  private isSimple(expression: Expression): boolean {
    switch (expression.kind) {
      case 'nil':
      case 'true':
      case 'false':
      case 'number':
      case 'string':
        return true;
      case 'local':
        return !expression.isUpvalue || !isBoxed(expression.variable);
      case 'group':
        return this.isSimple(expression.of);
      default:
        return false;
    }
  }

  /**
   * Adds the evaluation to `before` unless the expression is simple; returns what stands for its value. `isCopied`: the
   * value of a variable is taken now, though what is evaluated next may change it.
   */
  protected operand(expression: Expression, before: string[], isCopied: boolean | 'always' = false): string {
    const isStill =
      expression.kind !== 'local' || (isCopied !== 'always' && (!isCopied || !isBoxed(expression.variable)));
    if (this.isSimple(expression) && isStill) return this.value(expression);
    const text = this.within(() => this.value(expression));
    const name = this.hold();
    before.push(`${name}=${text}`);
    return name;
  }

  protected describe(expression: Expression): Operand | undefined {
    switch (expression.kind) {
      case 'local':
        return { what: expression.isUpvalue ? 'upvalue' : 'local', name: expression.variable.name };
      case 'global':
        return { what: 'global', name: expression.name };
      case 'index': {
        let { key } = expression;
        while (key.kind === 'group') key = key.of;
        return { what: 'field', name: key.kind === 'string' ? key.value : '?' };
      }
      case 'group':
        return this.describe(expression.of);
      case 'binary': {
        // Lua leaves out what a constant on the left decides.
        const { operator, left, right } = expression;
        const isTaken = (operator === 'and' || operator === 'or') && truthOf(left) === (operator === 'and');
        return isTaken ? this.describe(right) : undefined;
      }
      default:
        return undefined;
    }
  }

  // --- values ------------------------------------------------------------------------------------------------------

  /** Exactly one value. */
  value(expression: Expression): string {
    switch (expression.kind) {
      case 'nil':
        return 'undefined';
      case 'true':
      case 'false':
        return expression.kind;
      case 'number':
        return numeral(expression.value);
      case 'string':
        return quote(expression.value);
      case 'vararg':
        return 'rest[0]';
      case 'function':
        return this.closure(expression.body);
      case 'local':
        return this.variable(expression.variable);
      case 'global':
        return this.global(expression);
      case 'index':
        return this.index(expression);
      case 'call':
        return this.isSingle(expression) ? this.call(expression) : `first(${this.call(expression)})`;
      case 'group':
        return this.value(expression.of);
      case 'unary':
        return this.unary(expression.operator, expression.of, expression.line);
      case 'binary':
        return this.binary(expression);
      default:
        return this.table(expression);
    }
  }

  /** All values of a call or of `...`. */
  protected values(expression: Expression): string {
    if (expression.kind === 'vararg') return 'rest';
    return expression.kind === 'call' ? this.call(expression) : this.value(expression);
  }

  /** As a condition. */
  condition(expression: Expression): string {
    const { kind } = expression;
    if (kind === 'group') return this.condition(expression.of);
    if (kind === 'unary' && expression.operator === 'not') return `!(${this.condition(expression.of)})`;
    if (kind === 'true' || kind === 'number' || kind === 'string' || kind === 'function') return 'true';
    if (kind === 'false' || kind === 'nil') return 'false';
    if (kind === 'binary') {
      const { operator, left, right } = expression;
      if (COMPARISONS.has(operator)) return this.binary(expression);
      if (operator === 'and') return `(${this.condition(left)}&&${this.condition(right)})`;
      if (operator === 'or') return `(${this.condition(left)}||${this.condition(right)})`;
    }
    return this.within(() => {
      const before: string[] = [];
      const name = this.operand(expression, before);
      return `(${[...before, `${name}!==undefined&&${name}!==false`].join(',')})`;
    });
  }

  private closure(body: FunctionBody): string {
    const given = body.upvalues.map(({ id }) => `v${id}`).join();
    const pausable = this.chunk.canPause && !body.isBrief ? `,g${body.id}(${given})` : '';
    return `new LuaFunction(f${body.id}(${given})${pausable})`;
  }

  // --- names -------------------------------------------------------------------------------------------------------

  /** The value of an expression that is the same in every run: a function of a library, say. */
  protected constant(expression: Expression): LuaValue {
    if (this.chunk.isLibrary) return undefined;
    if (expression.kind === 'group') return this.constant(expression.of);
    if (expression.kind === 'local') {
      // `local call = redis.call`
      const { isAssigned, sources } = expression.variable;
      const [only] = sources ?? [];
      return isAssigned || only === undefined ? undefined : this.constant(only);
    }
    if (expression.kind === 'global') {
      return isGiven(expression.name) ? undefined : this.chunk.globals.getString(expression.name);
    }
    if (expression.kind !== 'index' || expression.key.kind !== 'string') return undefined;
    if (isGiven(expression.key.value)) return undefined;
    const table = this.constant(expression.table);
    return table instanceof LuaTable && table.isReadonly ? table.getString(expression.key.value) : undefined;
  }

  private constantText(value: LuaValue): string {
    if (typeof value === 'string') return quote(value);
    if (typeof value === 'number') return numeral(value);
    const { constants } = this.chunk;
    const known = constants.indexOf(value);
    return `k${known < 0 ? constants.push(value) - 1 : known}`;
  }

  private global(expression: Global): string {
    const { name, line } = expression;
    const { globals, isLibrary, sites } = this.chunk;
    if (isGiven(name)) {
      return `(run.${name === 'KEYS' ? 'keys' : 'argv'}??missing(${quote(name)},${sites.add(line)}))`;
    }
    const value = globals.getString(name);
    const text = value === undefined ? `missing(${quote(name)},${sites.add(line)})` : this.constantText(value);
    return isLibrary ? `(run.loading===undefined?${text}:loading(${quote(name)},${sites.add(line)}))` : text;
  }

  private index(expression: Index): string {
    const constant = this.constant(expression);
    if (constant !== undefined) return this.constantText(constant);
    const { table, key, line } = expression;
    return this.within(() => {
      const before: string[] = [];
      const of = this.operand(table, before);
      const at = this.operand(key, before);
      const site = this.chunk.sites.add(line, [this.describe(table)]);
      const name = key.kind === 'string' ? 'field' : 'element';
      const look = this.settled(`${name}${this.isPausable ? 'P' : ''}(${of},${at},${site})`);
      return before.length === 0 ? look : `(${before.join()},${look})`;
    });
  }

  // --- operators ---------------------------------------------------------------------------------------------------

  private unary(operator: '-' | 'not' | '#', of: Expression, line: number): string {
    if (operator === 'not') return `!${this.condition(of)}`;
    return this.within(() => {
      const before: string[] = [];
      const name = this.operand(of, before);
      const { sites } = this.chunk;
      let text: string;
      if (operator === '#') text = `lengthOf(${name},${sites.add(line, [this.describe(of)])})`;
      else if (isNumber(of)) text = `-(${name})`;
      else {
        const slow = this.slow('arithmetic', `"__unm",${name},${name}`, sites.add(line, [this.describe(of)]));
        text = `typeof ${name}==="number"?-${name}:${slow}`;
      }
      return `(${[...before, text].join(',')})`;
    });
  }

  /** An operator's general form, which may call a metamethod. */
  private slow(name: string, args: string, site: number): string {
    return this.settled(`${name}${this.isPausable ? 'P' : ''}(${args},${site})`);
  }

  private binary(expression: Binary): string {
    const { operator, left, right, line } = expression;
    if (operator === 'and' || operator === 'or') return this.shortcut(operator, left, right);
    if (operator === '..') return this.concat(expression);
    return this.within(() => {
      const before: string[] = [];
      const a = this.operand(left, before);
      const b = this.operand(right, before);
      const names = [this.describe(left), this.describe(right)];
      const checks = [left, right]
        .map((each, i) => (isNumber(each) ? '' : `typeof ${i === 0 ? a : b}==="number"`))
        .filter(Boolean)
        .join('&&');
      const either = (fast: string, slow: () => string): string =>
        checks === '' ? fast : `${checks}?${fast}:${slow()}`;
      const site = (): number => this.chunk.sites.add(line, names);
      let text: string;
      if (operator === '==' || operator === '~=') {
        const isPlain = [left, right].some((each) => isNumber(each) || /^(?:nil|true|false|string)$/.test(each.kind));
        const same = isPlain ? `${a}===${b}` : `(${a}===${b}||${this.slow('equals', `${a},${b}`, site())})`;
        text = operator === '==' ? same : `!(${same})`;
      } else if (operator === '<' || operator === '<=') {
        const name = operator === '<' ? 'isLess' : 'isAtMost';
        text = either(`${a}${operator}${b}`, () => this.slow(name, `${a},${b}`, site()));
      } else if (operator === '>' || operator === '>=') {
        const name = operator === '>' ? 'isLess' : 'isAtMost';
        text = either(`${a}${operator}${b}`, () => this.slow(name, `${b},${a}`, site()));
      } else {
        const fast =
          operator === '^' ? `power(${a},${b})` : operator === '%' ? `modulo(${a},${b})` : `${a}${operator}${b}`;
        text = either(fast, () => this.slow('arithmetic', `"${EVENTS[operator]}",${a},${b}`, site()));
      }
      return `(${[...before, text].join(',')})`;
    });
  }

  private shortcut(operator: 'and' | 'or', left: Expression, right: Expression): string {
    return this.within(() => {
      const before: string[] = [];
      const a = this.operand(left, before);
      const isFalse = `${a}===undefined||${a}===false`;
      const b = this.within(() => this.value(right));
      const text = operator === 'and' ? `${isFalse}?${a}:${b}` : `${isFalse}?${b}:${a}`;
      return `(${[...before, text].join(',')})`;
    });
  }

  /** All operands are evaluated first; then they are joined from the right, as in Lua. */
  private concat(expression: Binary): string {
    const parts: Expression[] = [];
    let rest: Expression = expression;
    for (; rest.kind === 'binary' && rest.operator === '..'; rest = rest.right) parts.push(rest.left);
    parts.push(rest);
    return this.within(() => {
      const before: string[] = [];
      const names = parts.map((part) => this.operand(part, before, true));
      let text = names.at(-1) as string;
      for (let i = parts.length - 2; i >= 0; i--) {
        const operands = [this.describe(parts[i] as Expression), this.describe(parts[i + 1] as Expression)];
        if (i < parts.length - 2) operands.pop();
        text = this.slow('concat', `${names[i]},${text}`, this.chunk.sites.add(expression.line, operands));
      }
      return `(${[...before, text].join(',')})`;
    });
  }

  // --- calls -------------------------------------------------------------------------------------------------------

  private isSingle({ callee, method }: Call): boolean {
    const constant = method === undefined ? this.constant(callee) : undefined;
    return constant instanceof LuaFunction && SINGLE.has(constant);
  }

  /** Emits a call with all its results. `as` is `tail` for a tail call, and `statement` if the results are unused. */
  protected call(expression: Call, as?: 'tail' | 'statement'): string {
    const { callee, method, args, line } = expression;
    return this.within(() => {
      const before: string[] = [];
      const given: string[] = [];
      let target: string;
      const constant = method === undefined ? this.constant(callee) : undefined;
      if (method !== undefined) {
        const object = this.operand(callee, before, true);
        const site = this.chunk.sites.add(line, [this.describe(callee)]);
        target = this.hold();
        before.push(`${target}=${this.slow('field', `${object},${quote(method)}`, site)}`);
        given.push(object);
      } else if (constant instanceof LuaFunction) target = this.constantText(constant);
      else target = this.operand(callee, before, true);
      const last = args.at(-1);
      const several =
        last !== undefined && isMulti(last) && !(last.kind === 'call' && this.isSingle(last)) ? last : undefined;
      for (const arg of several === undefined ? args : args.slice(0, -1)) given.push(this.operand(arg, before, true));
      const name: Operand | undefined = method === undefined ? this.describe(callee) : { what: 'method', name: method };
      const site = this.chunk.sites.add(line, [name], true);
      const isKnown = constant instanceof LuaFunction;
      const isAlwaysPlain = !this.isPausable || (isKnown && !constant.callsBack);
      if (!isAlwaysPlain || !isKnown) this.home.isBrief = false;
      if (isKnown && constant.callsBack) this.home.isBrief = false;
      const apply = (more: string): string => {
        const all = [...given, more].filter(Boolean).join();
        if (isKnown && isAlwaysPlain) {
          return `${target}.${as === 'statement' && constant.forEffect !== undefined ? 'forEffect' : 'plain'}(${all})`;
        }
        if (!this.isPausable)
          return `(${target} instanceof LuaFunction?${target}:callable(${target},${site})).plain(${all})`;
        // A function of a library never takes the place of its caller, whose line `error` may ask for.
        const steps = `m.pausable(${all})`;
        const now = as === 'tail' ? `(run.tail=${steps},m.callsBack?yield run.tail:TAIL)` : `yield ${steps}`;
        const found = isKnown ? target : `${target} instanceof LuaFunction?${target}:callable(${target},${site})`;
        return `((m=${found}).pausable===undefined?m.plain(${all}):${now})`;
      };
      let text: string;
      if (several === undefined) text = apply('');
      else if (several.kind === 'vararg') text = apply('...rest');
      else {
        const results = this.within(() => this.call(several));
        const held = this.hold();
        before.push(`${held}=${results}`);
        text = `Array.isArray(${held})?${apply(`...${held}`)}:${apply(held)}`;
      }
      return `(${[...before, `run.site=${site}`, text].join(',')})`;
    });
  }

  // --- tables ------------------------------------------------------------------------------------------------------

  private table({ items, fields, line }: Table): string {
    const last = items.at(-1);
    const item = (each: Expression): string =>
      each === last && isMulti(each) ? `...all(${this.values(each)})` : this.value(each);
    if (items.length === 0 && fields.length === 0) return 'new LuaTable()';
    if (fields.length === 0)
      return `LuaTable.of([undefined,${items.map((each) => this.within(() => item(each))).join()}])`;
    const names = namesOf(fields);
    if (items.length === 0 && names !== undefined) {
      // V8 shares the memory of the first array among all tables that are made here.
      const values = fields.map(([, value]) => this.within(() => this.value(value)));
      return `LuaTable.ofFields([${names.map(quote).join()}],[${values.join()}])`;
    }
    return this.within(() => {
      const list = this.hold();
      const table = this.hold();
      const steps = [`${list}=[undefined]`, `${table}=new LuaTable()`];
      const add = (from: number, to: number): void => {
        for (const each of items.slice(from, to)) steps.push(`${list}.push(${this.within(() => item(each))})`);
      };
      let done = 0;
      for (const [key, value, itemsBefore] of fields) {
        add(done, itemsBefore);
        done = itemsBefore;
        if (key.kind === 'string') {
          steps.push(`${table}.setField(${quote(key.value)},${this.within(() => this.value(value))})`);
        } else {
          steps.push(
            this.within(() => {
              const before: string[] = [];
              const at = this.operand(key, before);
              const given = this.operand(value, before);
              return [...before, `rawSet(${table},${at},${given},${this.chunk.sites.add(line)})`].join();
            }),
          );
        }
      }
      add(done, items.length);
      if (items.length > 0) steps.push(`${table}.fill(${list})`);
      return `(${steps.join()},${table})`;
    });
  }
}

/** The keys of a constructor if they are few texts, and differ. */
function namesOf(fields: Table['fields']): readonly string[] | undefined {
  const names = new Set<string>();
  for (const [key] of fields) {
    if (key.kind !== 'string') return undefined;
    names.add(key.value);
  }
  return names.size === fields.length && names.size <= FEW_KEYS ? [...names] : undefined;
}

function numeral(value: number): string {
  if (value === Infinity) return '(1/0)';
  return value < 0 || Object.is(value, -0) ? `(${Object.is(value, -0) ? '-0' : value})` : String(value);
}
