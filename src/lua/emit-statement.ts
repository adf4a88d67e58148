/**
 * Functions and statements as JavaScript. A function `f3` of the text makes closures: it takes the variables that the Lua
 * function shares with others. `g3` makes their pausable form, a generator.
 *
 * Each tick of a loop and each call uses up fuel (run-state.ts). When there is none left, the plain form looks at the
 * clock, and the pausable form yields if it must.
 */

import { type ChunkText, ExpressionWriter, isBoxed } from './emit-expression.ts';
import { isNumber } from './numbers-known.ts';
import { isMulti } from './parser.ts';
import { GENERATOR } from './sites.ts';
import type { Expression, FunctionBody, GenericFor, NumericFor, Statement, Target, Variable } from './syntax.ts';

/** The text of a function, in one of its forms. */
export function functionText(chunk: ChunkText, body: FunctionBody, isPausable: boolean): string {
  return new FunctionWriter(chunk, body, isPausable).text();
}

class FunctionWriter extends ExpressionWriter {
  text(): string {
    const { home, isPausable } = this;
    const parameters = home.parameters.map(({ id }) => `v${id}`);
    if (home.isVararg) parameters.push('...rest');
    const given = home.upvalues.map(({ id }) => `v${id}`).join();
    const head = home.parameters.filter(isBoxed).map(({ id }) => `v${id}={v:v${id}};`);
    const { argTable } = home;
    if (argTable !== undefined) head.push(this.declaration(argTable, home.usesDots ? 'undefined' : 'argTable(rest)'));
    const fixed = home.parent === undefined && !this.chunk.isLibrary ? this.fixedLocals() : new Set<Statement>();
    const once = this.block(home.block.filter((each) => fixed.has(each)));
    const block = this.block(home.block.filter((each) => !fixed.has(each)));
    const held = Array.from({ length: this.mostHeld }, (_, i) => `t${i + 1}`);
    const star = isPausable ? '*' : '';
    const fuel = home.isBrief ? '' : this.fuel(home.line);
    return (
      `function ${isPausable ? 'g' : 'f'}${home.id}(${given}){${once}return function${star}(${parameters.join()}){` +
      `let m${held.map((name) => `,${name}`).join('')};${fuel}${head.join('')}${block}return NONE}}\n`
    );
  }

  /**
   * Local variables of the main function that are the same in every run, as most functions of a script: they are made
   * once. Nothing of a run could tell, since a function has no state but its variables.
   */
  private fixedLocals(): Set<Statement> {
    const fixed = new Set<Statement>();
    const known = new Set<Variable>();
    const isFixed = (value: Expression, own?: Variable): boolean =>
      value.kind === 'function'
        ? value.body.upvalues.every((each) => each === own || known.has(each))
        : value.kind === 'number' || value.kind === 'string' || this.constant(value) !== undefined;
    for (const statement of this.home.block) {
      const isFunction = statement.kind === 'local-function';
      if (!isFunction && statement.kind !== 'local') continue;
      const [variable, second] = isFunction ? [statement.variable] : statement.variables;
      const [value] = isFunction ? [{ kind: 'function', body: statement.body } as const] : statement.values;
      if (variable === undefined || second !== undefined || variable.isAssigned || value === undefined) continue;
      if (!isFixed(value, variable) || (!isFunction && statement.values.length > 1)) continue;
      fixed.add(statement);
      known.add(variable);
    }
    return fixed;
  }

  /** Stands at the end of a loop: at its beginning V8 would keep all numbers of the loop in boxes. */
  private fuel(line: number): string {
    const site = this.chunk.sites.add(line);
    return this.isPausable ? `if(--run.fuel<0&&run.isDue(${site}))yield;` : `if(--run.fuel<0)run.look(${site});`;
  }

  /**
   * In a loop that may yield V8 keeps all numbers in boxes, and takes five times as long. So one that has no other reason to yield is
   * left whenever the fuel is used up, and entered again.
   */
  private loop([start, isOn, next]: readonly [string, string, string], body: string, line: number): string {
    if (!this.isPausable || `${isOn}${body}`.includes('yield'))
      return `for(${start};${isOn};${next}){${body}${this.fuel(line)}}`;
    const rounds = `for(;${isOn};${next}){${body}if(--run.fuel<0){${next};isOver=false;break}}`;
    return `for(${start};;){let isOver=true;${rounds}if(isOver)break;if(run.isDue(${this.chunk.sites.add(line)}))yield}`;
  }

  private declaration(variable: Variable, value: string): string {
    return `let v${variable.id}=${isBoxed(variable) ? `{v:${value}}` : value};`;
  }

  private block(statements: readonly Statement[]): string {
    return statements.map((statement) => this.within(() => this.statement(statement))).join('');
  }

  private statement(statement: Statement): string {
    switch (statement.kind) {
      case 'local':
        return this.local(statement.variables, statement.values);
      case 'local-function': {
        const { variable, body } = statement;
        const value = this.value({ kind: 'function', body });
        if (!isBoxed(variable)) return `let v${variable.id}=${value};`;
        return `let v${variable.id}={v:undefined};v${variable.id}.v=${value};`;
      }
      case 'assign':
        return this.assign(statement.targets, statement.values);
      case 'call':
        return `${this.call(statement.call, 'statement')};`;
      case 'do':
        return `{${this.block(statement.block)}}`;
      case 'while': {
        const condition = this.within(() => this.condition(statement.condition));
        return this.loop(['', condition, ''], this.block(statement.block), statement.line);
      }
      case 'repeat': {
        const last = statement.block.at(-1)?.kind;
        const block = this.block(statement.block);
        const end =
          last === 'break' || last === 'return'
            ? ''
            : `if(${this.within(() => this.condition(statement.condition))})break;`;
        return `for(;;){${block}${end}${this.fuel(statement.line)}}`;
      }
      case 'if':
        return this.choice(statement.cases, statement.otherwise);
      case 'for':
        return this.numericFor(statement);
      case 'for-in':
        return this.genericFor(statement);
      case 'return':
        return this.results(statement.values);
      default:
        return 'break;';
    }
  }

  private choice(
    cases: readonly (readonly [Expression, readonly Statement[]])[],
    otherwise: readonly Statement[] | undefined,
  ): string {
    const texts = cases.map(
      ([condition, block]) => `if(${this.within(() => this.condition(condition))}){${this.block(block)}}`,
    );
    return texts.join('else ') + (otherwise === undefined ? '' : `else{${this.block(otherwise)}}`);
  }

  private results(values: readonly Expression[]): string {
    const [only] = values;
    if (only === undefined) return 'return NONE;';
    if (values.length === 1) {
      return `return ${only.kind === 'call' ? this.call(only, 'tail') : this.values(only)};`;
    }
    return `return ${this.list(values)};`;
  }

  /** All values in an array. */
  private list(values: readonly Expression[]): string {
    const last = values.at(-1);
    const texts = values.map((each) =>
      this.within(() => (each === last && isMulti(each) ? `...all(${this.values(each)})` : this.value(each))),
    );
    return `[${texts.join()}]`;
  }

  /**
   * Evaluates values for `count` variables. Returns what stands for each; `before` has the steps that come first.
   */
  private adjusted(
    values: readonly Expression[],
    count: number,
    before: string[],
    isCopied: true | 'always' = true,
  ): string[] {
    const names: string[] = [];
    for (const [i, value] of values.entries()) {
      const isLast = i === values.length - 1;
      if (isLast && isMulti(value) && count > i + 1) {
        const text = this.within(() => `all(${this.values(value)})`);
        const held = this.hold();
        before.push(`${held}=${text}`);
        for (let k = 0; i + k < count; k++) names.push(`${held}[${k}]`);
      } else if (i < count) names.push(this.operand(value, before, isCopied));
      else before.push(this.within(() => this.value(value)));
    }
    while (names.length < count) names.push('undefined');
    return names;
  }

  private local(variables: readonly Variable[], values: readonly Expression[]): string {
    const [variable] = variables;
    const [value] = values;
    if (variable !== undefined && variables.length === 1 && values.length <= 1) {
      return this.declaration(variable, value === undefined ? 'undefined' : this.value(value));
    }
    const before: string[] = [];
    const names = this.adjusted(values, variables.length, before);
    const head = before.length === 0 ? '' : `${before.join()};`;
    return head + variables.map((each, i) => this.declaration(each, names[i] as string)).join('');
  }

  // --- assignments -------------------------------------------------------------------------------------------------

  private assign(targets: readonly Target[], values: readonly Expression[]): string {
    const [target] = targets;
    const [value] = values;
    if (target?.kind === 'local' && targets.length === 1 && values.length === 1 && value !== undefined) {
      return `${this.variable(target.variable)}=${this.value(value)};`;
    }
    const before: string[] = [];
    const store = targets.map((each) => this.store(each, before, targets.length > 1));
    const names = this.adjusted(values, targets.length, before, 'always');
    // Lua assigns from the right.
    const steps = store.map((write, i) => write(names[i] as string)).reverse();
    return `${[...before, ...steps].join()};`;
  }

  /** Evaluates what the target consists of; returns a function that writes the assignment. */
  private store(target: Target, before: string[], isOneOfSeveral: boolean): (value: string) => string {
    const { sites } = this.chunk;
    if (target.kind === 'local') {
      const name = this.variable(target.variable);
      return (value) => `${name}=${value}`;
    }
    if (target.kind === 'global') {
      const site = sites.add(target.line);
      return () => `readonly(${site})`;
    }
    const table = this.operand(target.table, before, isOneOfSeveral && 'always');
    const key = this.operand(target.key, before, isOneOfSeveral && 'always');
    const site = sites.add(target.line, [this.describe(target.table)]);
    const name = target.key.kind === 'string' ? 'setField' : 'setElement';
    return (value) => {
      const text = `${name}${this.isPausable ? 'P' : ''}(${table},${key},${value},${site})`;
      return this.isPausable ? `(${text}===MORE&&resumed(yield run.pending))` : text;
    };
  }

  // --- loops -------------------------------------------------------------------------------------------------------

  private numericFor({ variable, from, to, step, block, line }: NumericFor): string {
    const { id } = variable;
    const before: string[] = [];
    const names = [from, to, step ?? ({ kind: 'number', value: 1 } as const)].map((each) =>
      this.operand(each, before, true),
    );
    const site = this.chunk.sites.add(line);
    const [first, last, by] = [from, to, step].map((each, i) =>
      each === undefined || isNumber(each) ? names[i] : `loopNumber(${names[i]},${i},${site})`,
    );
    const isPlain = [from, step].every((each) => each === undefined || isWhole(each));
    const isCopied = variable.isAssigned || variable.isCaptured;
    const counter = isCopied ? `i${id}` : `v${id}`;
    const isUp = `${counter}<=n${id}`;
    const isDown = `${counter}>=n${id}`;
    const size = step?.kind === 'unary' && step.of.kind === 'number' ? -step.of.value : step;
    let isOn = `(s${id}>0?${isUp}:${isDown})`;
    if (step === undefined) isOn = isUp;
    else if (typeof size === 'number') isOn = size > 0 ? isUp : isDown;
    else if (step.kind === 'number') isOn = step.value > 0 ? isUp : isDown;
    const head = before.length === 0 ? '' : `${before.join()};`;
    const next = step === undefined ? `${counter}++` : `${counter}+=s${id}`;
    const body = (isCopied ? this.declaration(variable, counter) : '') + this.block(block);
    const start = isPlain
      ? `${counter}=${first},n${id}=${last},s${id}=${by}`
      : // As in Lua, which takes a step back before the first one.
        `a${id}=${first},n${id}=${last},s${id}=${by},${counter}=a${id}-s${id}+s${id}`;
    return head + this.loop([`let ${start}`, isOn, next], body, line);
  }

  /** `pairs` and `ipairs` are known to the loop, which then calls nothing. */
  private genericFor({ variables, values, block, line }: GenericFor): string {
    const id = variables[0]?.id;
    const before: string[] = [];
    const names = this.adjusted(values, 3, before);
    const site = this.chunk.sites.add(line, [GENERATOR], true);
    const [f, s, c, p, r] = ['a', 'b', 'c', 'p', 'r'].map((letter) => letter + id) as [
      string,
      string,
      string,
      string,
      string,
    ];
    const [key, value] = variables.map((each) => `x${each.id}`) as [string, string?];
    const given = variables.map((each) => `x${each.id}`);
    const callee = `(m=${f} instanceof LuaFunction?${f}:callable(${f},${site}))`;
    const call = this.isPausable
      ? `(${callee}.pausable===undefined?m.plain(${s},${c}):(run.levels++,${r}=yield m.pausable(${s},${c}),run.levels--,${r}))`
      : `${callee}.plain(${s},${c})`;
    const take = given.map((name, i) => `${name}=${r}[${i}]`).join();
    return (
      `{${before.length === 0 ? '' : `${before.join()};`}let ${f}=${names[0]},${s}=${names[1]},${c}=${names[2]},${p}=0,${r};` +
      `const w${id}=walk(${f},${s},${c});for(;;){let ${given.join()};` +
      `if(w${id}===1){if((${p}=${s}.after(${p}))===0)break;${key}=${s}.keyAt(${p});` +
      `${value === undefined ? '' : `${value}=${s}.valueAt(${p});`}}` +
      `else if(w${id}===2){if((${value ?? r}=${s}.get(++${p}))===undefined)break;${key}=${p}}` +
      `else{run.site=${site};${r}=${call};if(Array.isArray(${r})){${take}}else ${key}=${r};` +
      `if(${key}===undefined)break;${c}=${key}}` +
      variables.map((each) => this.declaration(each, `x${each.id}`)).join('') +
      `${this.block(block)}${this.fuel(line)}}}`
    );
  }
}

/** Whether it is a small whole number in the source, with which adding and subtracting is exact. */
function isWhole(expression: Expression): boolean {
  const of = expression.kind === 'unary' ? expression.of : expression;
  return of.kind === 'number' && Number.isInteger(of.value) && Math.abs(of.value) < 2 ** 30;
}
