/** Parses a chunk into a tree (syntax.ts), with Lua 5.1's limits and error texts. */

import { Lexer } from './lexer.ts';
import { Names } from './names.ts';
import type {
  Binary,
  BinaryOperator,
  Call,
  Expression,
  FunctionBody,
  Statement,
  Table,
  Target,
  Variable,
} from './syntax.ts';

/** Deepest nesting of blocks and expressions, as in Lua. */
const MAX_LEVELS = 200;

/** A `for` of Lua keeps values of its own, which count as local variables. */
const LOOP_VALUES = 3;

/** Left and right binding power. */
const POWERS: Readonly<Record<BinaryOperator, readonly [number, number]>> = {
  or: [1, 1],
  and: [2, 2],
  '<': [3, 3],
  '>': [3, 3],
  '<=': [3, 3],
  '>=': [3, 3],
  '~=': [3, 3],
  '==': [3, 3],
  '..': [5, 4],
  '+': [6, 6],
  '-': [6, 6],
  '*': [7, 7],
  '/': [7, 7],
  '%': [7, 7],
  '^': [10, 9],
};
const UNARY_POWER = 8;

const BLOCK_END = new Set(['else', 'elseif', 'end', 'until', 'eof']);

/** A parsed chunk: `functions[0]` is the chunk itself, a function with `...`. */
export interface Parsed {
  readonly functions: readonly FunctionBody[];
  readonly variables: readonly Variable[];
}

/** `chunkName`: as errors show it. Throws `LuaSyntaxError`. */
export function parse(source: string, chunkName: string): Parsed {
  return new Parser(new Lexer(source, chunkName)).chunk();
}

class Parser {
  private readonly lexer: Lexer;
  private readonly names: Names;
  private levels = 0;
  private loops = 0;
  /** Whether the present function uses `...`, and `arg`. */
  private usesDots = false;

  constructor(lexer: Lexer) {
    this.lexer = lexer;
    this.names = new Names((message) => lexer.failPlainly(message));
  }

  chunk(): Parsed {
    const { names } = this;
    const main = names.begin(0);
    main.isVararg = true;
    main.block = this.block();
    names.end();
    if (this.lexer.kind !== 'eof') this.lexer.fail("'<eof>' expected");
    return { functions: names.functions, variables: names.variables };
  }

  // --- tokens ------------------------------------------------------------------------------------------------------

  private accept(kind: string): boolean {
    if (this.lexer.kind !== kind) return false;
    this.lexer.next();
    return true;
  }

  private expect(kind: string): void {
    if (!this.accept(kind)) this.lexer.fail(`'${kind}' expected`);
  }

  /** The end of what began with `opening` at `line`. */
  private expectEnd(kind: string, opening: string, line: number): void {
    if (this.accept(kind)) return;
    const isSameLine = line === this.lexer.line;
    this.lexer.fail(`'${kind}' expected${isSameLine ? '' : ` (to close '${opening}' at line ${line})`}`);
  }

  private name(): string {
    const { lexer } = this;
    if (lexer.kind !== 'name') lexer.fail("'<name>' expected");
    const { text } = lexer;
    lexer.next();
    return text;
  }

  private deeper(): void {
    if (++this.levels > MAX_LEVELS) this.lexer.failPlainly('chunk has too many syntax levels');
  }

  // --- statements --------------------------------------------------------------------------------------------------

  private block(): Statement[] {
    const { lexer } = this;
    const statements: Statement[] = [];
    this.deeper();
    while (!BLOCK_END.has(lexer.kind)) {
      const isLast = lexer.kind === 'return' || lexer.kind === 'break';
      statements.push(this.statement());
      this.accept(';');
      if (isLast) break;
    }
    this.levels--;
    return statements;
  }

  private scoped(): Statement[] {
    this.names.open();
    const block = this.block();
    this.names.close();
    return block;
  }

  private statement(): Statement {
    const { lexer } = this;
    const { kind, line } = lexer;
    switch (kind) {
      case 'if':
        return this.ifStatement(line);
      case 'while':
        return this.whileStatement(line);
      case 'repeat':
        return this.repeatStatement(line);
      case 'for':
        return this.forStatement(line);
      case 'function':
        return this.functionStatement(line);
      case 'return':
        return this.returnStatement();
      case 'do': {
        lexer.next();
        const block = this.scoped();
        this.expectEnd('end', 'do', line);
        return { kind: 'do', block };
      }
      case 'local':
        lexer.next();
        return this.accept('function') ? this.localFunction(line) : this.localStatement();
      case 'break':
        lexer.next();
        if (this.loops === 0) lexer.fail('no loop to break');
        return { kind: 'break' };
      default:
        return this.expressionStatement();
    }
  }

  private ifStatement(line: number): Statement {
    const cases: (readonly [Expression, readonly Statement[]])[] = [];
    do {
      this.lexer.next();
      const condition = this.expression();
      this.expect('then');
      cases.push([condition, this.scoped()]);
    } while (this.lexer.kind === 'elseif');
    const otherwise = this.accept('else') ? this.scoped() : undefined;
    this.expectEnd('end', 'if', line);
    return { kind: 'if', cases, otherwise };
  }

  private loop(): Statement[] {
    this.names.home.isBrief = false;
    this.loops++;
    const block = this.scoped();
    this.loops--;
    return block;
  }

  private whileStatement(line: number): Statement {
    this.lexer.next();
    const condition = this.expression();
    this.expect('do');
    const block = this.loop();
    this.expectEnd('end', 'while', line);
    return { kind: 'while', condition, block, line: this.lexer.lastLine };
  }

  private repeatStatement(line: number): Statement {
    this.lexer.next();
    this.names.home.isBrief = false;
    this.loops++;
    this.names.open();
    const block = this.block();
    this.loops--;
    this.expectEnd('until', 'repeat', line);
    // The condition sees the variables of the block.
    const condition = this.expression();
    this.names.close();
    return { kind: 'repeat', condition, block, line: this.lexer.lastLine };
  }

  private forStatement(line: number): Statement {
    const { lexer } = this;
    lexer.next();
    const first = this.name();
    if (lexer.kind === '=') return this.numericFor(first, line);
    if (lexer.kind !== ',' && lexer.kind !== 'in') lexer.fail("'=' or 'in' expected");
    const names = [first];
    while (this.accept(',')) names.push(this.name());
    this.expect('in');
    const inLine = lexer.line;
    const values = this.expressions();
    this.expect('do');
    this.names.open(LOOP_VALUES);
    const variables = names.map((name) => this.names.newVariable(name));
    for (const variable of variables) this.names.declare(variable);
    const block = this.loop();
    this.names.close();
    this.expectEnd('end', 'for', line);
    return { kind: 'for-in', variables, values, block, line: inLine };
  }

  private numericFor(name: string, line: number): Statement {
    this.lexer.next();
    const from = this.expression();
    this.expect(',');
    const to = this.expression();
    const step = this.accept(',') ? this.expression() : undefined;
    this.expect('do');
    const { lastLine } = this.lexer;
    this.names.open(LOOP_VALUES);
    const variable = this.names.newVariable(name, []);
    this.names.declare(variable);
    const block = this.loop();
    this.names.close();
    this.expectEnd('end', 'for', line);
    return { kind: 'for', variable, from, to, step, block, line: lastLine };
  }

  private functionStatement(line: number): Statement {
    const { lexer } = this;
    lexer.next();
    const nameLine = lexer.line;
    let target = this.names.lookUp(this.name(), nameLine);
    let isMethod = false;
    while (!isMethod && (lexer.kind === '.' || lexer.kind === ':')) {
      isMethod = lexer.kind === ':';
      lexer.next();
      const key: Expression = { kind: 'string', value: this.name() };
      target = { kind: 'index', table: target, key, line };
    }
    const body = this.functionBody(line, isMethod);
    const value: Expression = { kind: 'function', body };
    this.noteAssigned(target, value);
    return { kind: 'assign', targets: [target], values: [value] };
  }

  private localFunction(line: number): Statement {
    const variable = this.names.newVariable(this.name());
    this.names.declare(variable);
    const body = this.functionBody(line, false);
    // Only the function itself can have used it so far.
    variable.usesItself = variable.isCaptured;
    return { kind: 'local-function', variable, body };
  }

  private localStatement(): Statement {
    const names = [this.name()];
    while (this.accept(',')) names.push(this.name());
    const values = this.accept('=') ? this.expressions() : [];
    const variables = names.map((name, i) => this.names.newVariable(name, sourceOf(values, i)));
    for (const variable of variables) this.names.declare(variable);
    return { kind: 'local', variables, values };
  }

  private returnStatement(): Statement {
    const { lexer } = this;
    lexer.next();
    const isEmpty = BLOCK_END.has(lexer.kind) || lexer.kind === ';';
    return { kind: 'return', values: isEmpty ? [] : this.expressions() };
  }

  private expressionStatement(): Statement {
    const { lexer } = this;
    const first = this.suffixed();
    if (first.kind === 'call') return { kind: 'call', call: first };
    const targets = [this.target(first)];
    while (this.accept(',')) {
      targets.push(this.target(this.suffixed()));
      if (targets.length + this.levels > MAX_LEVELS)
        this.names.tooMany(MAX_LEVELS - this.levels, 'variables in assignment');
    }
    if (lexer.kind !== '=') lexer.fail("'=' expected");
    lexer.next();
    const values = this.expressions();
    for (const [i, target] of targets.entries()) this.noteAssigned(target, sourceOf(values, i)?.[0]);
    // An error that occurs once the values are computed is reported at the last line.
    const { lastLine } = lexer;
    const stores = targets.map((target) => (target.kind === 'local' ? target : { ...target, line: lastLine }));
    return { kind: 'assign', targets: stores, values };
  }

  private target(expression: Expression): Target {
    const { kind } = expression;
    if (kind === 'local' || kind === 'global' || kind === 'index') return expression;
    return this.lexer.fail('syntax error');
  }

  private noteAssigned(target: Target, source: Expression | undefined): void {
    if (target.kind !== 'local') return;
    const { variable } = target;
    variable.isAssigned = true;
    if (source === undefined) variable.sources = undefined;
    else variable.sources?.push(source);
  }

  // --- expressions -------------------------------------------------------------------------------------------------

  private expressions(): Expression[] {
    const values = [this.expression()];
    while (this.accept(',')) values.push(this.settled(values.pop() as Expression), this.expression());
    return values;
  }

  /** Lua looks up a field or a global only after it has read the next token, so errors report that token's line. */
  private settled(of: Expression): Expression {
    return of.kind === 'index' || of.kind === 'global' ? { ...of, line: this.lexer.lastLine } : of;
  }

  /** Parses operators that bind more tightly than `power`. */
  private expression(power = 0): Expression {
    const { lexer } = this;
    this.deeper();
    let left: Expression;
    if (lexer.kind === 'not' || lexer.kind === '-' || lexer.kind === '#') {
      const operator = lexer.kind;
      lexer.next();
      const of = this.expression(UNARY_POWER);
      left = { kind: 'unary', operator, of, line: lexer.lastLine };
    } else left = this.simple();
    for (;;) {
      const operator = lexer.kind as BinaryOperator;
      const powers = POWERS[operator];
      if (powers === undefined || powers[0] <= power) break;
      lexer.next();
      left = this.settled(left);
      const right = this.expression(powers[1]);
      left = { kind: 'binary', operator, left, right, line: lexer.lastLine } satisfies Binary;
    }
    this.levels--;
    return left;
  }

  private simple(): Expression {
    const { lexer } = this;
    const { kind, line } = lexer;
    switch (kind) {
      case 'number': {
        const { number: value } = lexer;
        lexer.next();
        return { kind, value };
      }
      case 'string': {
        const { text: value } = lexer;
        lexer.next();
        return { kind, value };
      }
      case 'nil':
      case 'true':
      case 'false':
        lexer.next();
        return { kind };
      case '...':
        if (!this.names.home.isVararg) lexer.fail("cannot use '...' outside a vararg function");
        this.usesDots = true;
        lexer.next();
        return { kind: 'vararg' };
      case '{':
        return this.table();
      case 'function':
        lexer.next();
        return { kind, body: this.functionBody(line, false) };
      default:
        return this.suffixed();
    }
  }

  /** A name or a group, with the indexes and calls that follow it. */
  private suffixed(): Expression {
    const { lexer } = this;
    const { line: startLine, kind } = lexer;
    let left: Expression;
    if (kind === '(') {
      lexer.next();
      const of = this.expression();
      this.expectEnd(')', '(', startLine);
      left = { kind: 'group', of: this.settled(of) };
    } else if (kind === 'name') left = this.names.lookUp(this.name(), startLine);
    else return lexer.fail('unexpected symbol');
    for (;;) {
      switch (lexer.kind) {
        case '.': {
          lexer.next();
          const key = { kind: 'string', value: this.name() } as const;
          left = { kind: 'index', table: left, key, line: lexer.lastLine };
          break;
        }
        case '[': {
          lexer.next();
          const key = this.expression();
          this.expect(']');
          left = { kind: 'index', table: left, key, line: lexer.lastLine };
          break;
        }
        case ':': {
          lexer.next();
          const method = this.name();
          left = this.call(this.settled(left), method);
          break;
        }
        case '(':
        case 'string':
        case '{':
          left = this.call(left, undefined);
          break;
        default:
          return left;
      }
    }
  }

  private call(callee: Expression, method: string | undefined): Call {
    const { lexer } = this;
    const { line, kind } = lexer;
    let args: Expression[] = [];
    if (kind === '(') {
      if (line !== lexer.lastLine) lexer.fail('ambiguous syntax (function call x new statement)');
      lexer.next();
      if (lexer.kind !== ')') args = this.expressions();
      this.expectEnd(')', '(', line);
      if (args.length > 0) args.push(this.settled(args.pop() as Expression));
    } else if (kind === 'string' || kind === '{') args = [this.simple()];
    else lexer.fail('function arguments expected');
    return { kind: 'call', callee, method, args, line };
  }

  private table(): Table {
    const { lexer } = this;
    const { line } = lexer;
    const items: Expression[] = [];
    const fields: (readonly [Expression, Expression, number])[] = [];
    this.expect('{');
    // What is to be looked up when the next item begins, or the table ends.
    let isOpen = false;
    const settle = (): void => {
      if (isOpen) items.push(this.settled(items.pop() as Expression));
      isOpen = false;
    };
    while (lexer.kind !== '}') {
      settle();
      if (lexer.kind === '[') {
        lexer.next();
        const key = this.expression();
        this.expect(']');
        this.expect('=');
        fields.push([key, this.expression(), items.length]);
      } else if (lexer.kind === 'name' && lexer.peek() === '=') {
        const key: Expression = { kind: 'string', value: this.name() };
        lexer.next();
        fields.push([key, this.expression(), items.length]);
      } else isOpen = items.push(this.expression()) > 0;
      if (!this.accept(',') && !this.accept(';')) break;
    }
    this.expectEnd('}', '{', line);
    settle();
    return { kind: 'table', items, fields, line };
  }

  private functionBody(line: number, isMethod: boolean): FunctionBody {
    const { lexer } = this;
    const outer = { loops: this.loops, dots: this.usesDots };
    const body = this.names.begin(line);
    this.loops = 0;
    this.usesDots = false;
    const add = (name: string): void => {
      const variable = this.names.newVariable(name);
      body.parameters.push(variable);
      this.names.declare(variable);
    };
    if (isMethod) add('self');
    this.expect('(');
    if (lexer.kind !== ')') {
      do {
        if (lexer.kind === '...') {
          lexer.next();
          body.isVararg = true;
          break;
        }
        if (lexer.kind !== 'name') lexer.fail("<name> or '...' expected");
        add(this.name());
      } while (this.accept(','));
    }
    this.expect(')');
    const argTable = body.isVararg ? this.names.newVariable('arg') : undefined;
    if (argTable !== undefined) this.names.declare(argTable);
    body.block = this.block();
    body.argTable = argTable;
    body.usesDots = this.usesDots;
    this.expectEnd('end', 'function', line);
    this.names.end();
    this.loops = outer.loops;
    this.usesDots = outer.dots;
    return body;
  }
}

/** The expression that gives the value at position `i`, in an array; undefined: a call or `...` may give it. */
function sourceOf(values: readonly Expression[], i: number): Expression[] | undefined {
  const value = values[i];
  const last = values.at(-1);
  if (value !== undefined && (i < values.length - 1 || !isMulti(value))) return [value];
  if (value === undefined && (last === undefined || !isMulti(last))) return [{ kind: 'nil' }];
  return undefined;
}

/** Whether the expression may have any number of values. */
export function isMulti(expression: Expression): expression is Call | { readonly kind: 'vararg' } {
  return expression.kind === 'call' || expression.kind === 'vararg';
}
