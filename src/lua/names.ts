/** The variables of a chunk: where each name is visible, and what it means there. */

import { must } from '../util/assert.ts';
import type { Expression, FunctionBody, Local, Target, Variable } from './syntax.ts';

/** As in Lua, for each function. */
const MAX_LOCALS = 200;
const MAX_UPVALUES = 60;

interface Scope {
  readonly names: Map<string, Variable>;
  /** Values without a name, which count too. */
  readonly hidden: number;
  readonly parent: Scope | undefined;
}

export class Names {
  /** In the order in which they begin. */
  readonly functions: FunctionBody[] = [];
  readonly variables: Variable[] = [];
  private readonly fail: (message: string) => never;
  private scope: Scope | undefined = undefined;
  /** The functions around this place, each with the number of its local variables in scope. */
  private readonly around: { readonly body: FunctionBody; locals: number }[] = [];

  /** `fail`: throws an error without a place in the source. */
  constructor(fail: (message: string) => never) {
    this.fail = fail;
  }

  private get present(): { readonly body: FunctionBody; locals: number } {
    return must(this.around.at(-1), 'every name must be inside a function');
  }

  /** The function around the present place. */
  get home(): FunctionBody {
    return this.present.body;
  }

  /** A function begins, and the scope of its parameters. */
  begin(line: number): FunctionBody {
    const body: FunctionBody = {
      id: this.functions.length,
      parent: this.around.at(-1)?.body,
      parameters: [],
      isVararg: false,
      argTable: undefined,
      usesDots: false,
      upvalues: [],
      block: [],
      isBrief: true,
      line,
    };
    this.functions.push(body);
    this.around.push({ body, locals: 0 });
    this.open();
    return body;
  }

  end(): void {
    this.close();
    this.around.pop();
  }

  open(hidden = 0): void {
    this.scope = { names: new Map(), hidden, parent: this.scope };
    this.present.locals += hidden;
  }

  close(): void {
    const { names, hidden, parent } = must(this.scope, 'a scope must be open');
    this.present.locals -= names.size + hidden;
    this.scope = parent;
  }

  /** A variable that `declare` will make visible. */
  newVariable(name: string, sources?: Expression[]): Variable {
    const variable: Variable = {
      name,
      id: this.variables.length,
      home: this.home,
      isCaptured: false,
      isAssigned: false,
      usesItself: false,
      sources,
      isNumber: false,
    };
    this.variables.push(variable);
    return variable;
  }

  declare(variable: Variable): void {
    const scope = must(this.scope, 'a scope must be open');
    if (++this.present.locals > MAX_LOCALS) this.tooMany(MAX_LOCALS, 'local variables');
    // A second variable of the same name needs a key of its own, since the first still counts.
    if (scope.names.has(variable.name)) scope.names.set(`${variable.name} ${variable.id}`, variable);
    scope.names.set(variable.name, variable);
  }

  tooMany(limit: number, what: string): never {
    const { line } = this.home;
    const where = line === 0 ? 'main function' : `function at line ${line}`;
    return this.fail(`${where} has more than ${limit} ${what}`);
  }

  lookUp(name: string, line: number): Target {
    for (let { scope } = this; scope !== undefined; scope = scope.parent) {
      const variable = scope.names.get(name);
      if (variable !== undefined) return this.use(variable);
    }
    return { kind: 'global', name, line };
  }

  private use(variable: Variable): Local {
    const body = this.home;
    const isUpvalue = variable.home !== body;
    if (isUpvalue) {
      variable.isCaptured = true;
      let home: FunctionBody | undefined = body;
      for (; home !== undefined && home !== variable.home && !home.upvalues.includes(variable); home = home.parent) {
        home.upvalues.push(variable);
        if (home.upvalues.length > MAX_UPVALUES) this.tooMany(MAX_UPVALUES, 'upvalues');
      }
    }
    return { kind: 'local', variable, isUpvalue };
  }
}
