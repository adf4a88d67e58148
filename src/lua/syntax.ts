/** The syntax tree of a chunk, with every name resolved to its variable. */

/** A local variable, a parameter or the counter of a loop. */
export interface Variable {
  readonly name: string;
  /** Its number in the compiled code. */
  readonly id: number;
  /** The function that declares it. */
  readonly home: FunctionBody;
  /** Whether a nested function uses it. */
  isCaptured: boolean;
  /** Whether it is assigned after its declaration. */
  isAssigned: boolean;
  /** Whether it is a local function that uses itself, and so must see its variable before it is set. */
  usesItself: boolean;
  /** Every expression assigned to it. Undefined if it also gets other values, such as arguments or call results. */
  sources: Expression[] | undefined;
  /** Whether it always is a number. */
  isNumber: boolean;
}

export interface FunctionBody {
  readonly id: number;
  readonly parent: FunctionBody | undefined;
  readonly parameters: Variable[];
  isVararg: boolean;
  /** The variable `arg` of Lua 5.0: a table of the further arguments, if the body does not use `...`. */
  argTable: Variable | undefined;
  usesDots: boolean;
  /** Variables of enclosing functions that it uses, itself or for a nested function. */
  readonly upvalues: Variable[];
  block: readonly Statement[];
  /** Whether it has neither a loop nor a call that may run for long. */
  isBrief: boolean;
  readonly line: number;
}

export type BinaryOperator =
  | '+'
  | '-'
  | '*'
  | '/'
  | '%'
  | '^'
  | '..'
  | '=='
  | '~='
  | '<'
  | '<='
  | '>'
  | '>='
  | 'and'
  | 'or';

export type Expression =
  | { readonly kind: 'nil' | 'true' | 'false' | 'vararg' }
  | { readonly kind: 'number'; readonly value: number }
  | { readonly kind: 'string'; readonly value: string }
  | { readonly kind: 'function'; readonly body: FunctionBody }
  | Local
  | Global
  | Index
  | Call
  | { readonly kind: 'unary'; readonly operator: '-' | 'not' | '#'; readonly of: Expression; readonly line: number }
  | Binary
  | { readonly kind: 'group'; readonly of: Expression }
  | Table;

export interface Local {
  readonly kind: 'local';
  readonly variable: Variable;
  /** Whether it belongs to an enclosing function. */
  readonly isUpvalue: boolean;
}

export interface Global {
  readonly kind: 'global';
  readonly name: string;
  readonly line: number;
}

export interface Index {
  readonly kind: 'index';
  readonly table: Expression;
  readonly key: Expression;
  readonly line: number;
}

export interface Call {
  readonly kind: 'call';
  readonly callee: Expression;
  /** For `object:method()`, where `callee` is the object. */
  readonly method: string | undefined;
  readonly args: readonly Expression[];
  readonly line: number;
}

export interface Binary {
  readonly kind: 'binary';
  readonly operator: BinaryOperator;
  readonly left: Expression;
  readonly right: Expression;
  readonly line: number;
}

export interface Table {
  readonly kind: 'table';
  readonly items: readonly Expression[];
  readonly fields: readonly (readonly [key: Expression, value: Expression, itemsBefore: number])[];
  readonly line: number;
}

export type Target = Local | Global | Index;

export type Statement =
  | { readonly kind: 'local'; readonly variables: readonly Variable[]; readonly values: readonly Expression[] }
  | { readonly kind: 'local-function'; readonly variable: Variable; readonly body: FunctionBody }
  | { readonly kind: 'assign'; readonly targets: readonly Target[]; readonly values: readonly Expression[] }
  | { readonly kind: 'call'; readonly call: Call }
  | { readonly kind: 'do'; readonly block: readonly Statement[] }
  | {
      readonly kind: 'while' | 'repeat';
      readonly condition: Expression;
      readonly block: readonly Statement[];
      readonly line: number;
    }
  | {
      readonly kind: 'if';
      readonly cases: readonly (readonly [condition: Expression, block: readonly Statement[]])[];
      readonly otherwise: readonly Statement[] | undefined;
    }
  | NumericFor
  | GenericFor
  | { readonly kind: 'return'; readonly values: readonly Expression[] }
  | { readonly kind: 'break' };

export interface NumericFor {
  readonly kind: 'for';
  readonly variable: Variable;
  readonly from: Expression;
  readonly to: Expression;
  readonly step: Expression | undefined;
  readonly block: readonly Statement[];
  readonly line: number;
}

export interface GenericFor {
  readonly kind: 'for-in';
  readonly variables: readonly Variable[];
  readonly values: readonly Expression[];
  readonly block: readonly Statement[];
  readonly line: number;
}
