/** Lists the mechanical changes of a compiled file: another operator, an `if` that never holds, or a call that is left out. */

import { parseAst } from 'rolldown/parseAst';

export interface Mutation {
  readonly start: number;
  readonly end: number;
  readonly replacement: string;
}

interface SyntaxNode {
  readonly type: string;
  readonly start: number;
  readonly end: number;
  readonly operator?: string;
  readonly left?: SyntaxNode;
  readonly right?: SyntaxNode;
  readonly test?: SyntaxNode;
  readonly expression?: SyntaxNode;
}

const PAIRS = [
  ['<', '<='],
  ['>', '>='],
  ['===', '!=='],
  ['+', '-'],
  ['*', '/'],
  ['&&', '||'],
] as const;
const OPPOSITES = new Map<string, string>(
  PAIRS.flatMap(([a, b]) => [
    [a, b],
    [b, a],
  ]),
);

/** A correct product never fails an assertion, and tests rightly do not pin the log. */
const UNOBSERVED = /^(?:assert|super|[\w.#]*log\.\w+)\(/;

function mutationOf(
  { type, start, end, operator = '', left, right, test, expression }: SyntaxNode,
  source: string,
): Mutation | undefined {
  if (type === 'IfStatement' && test !== undefined) return { start: test.start, end: test.end, replacement: 'false' };
  if (type === 'ExpressionStatement' && expression?.type === 'CallExpression') return { start, end, replacement: ';' };
  const opposite = OPPOSITES.get(operator);
  if (opposite === undefined || left === undefined || right === undefined) return undefined;
  const at = source.lastIndexOf(operator, right.start - operator.length);
  return { start: at, end: at + operator.length, replacement: opposite };
}

export function mutationsOf(source: string): Mutation[] {
  const found: Mutation[] = [];
  const visit = (value: unknown): void => {
    if (typeof value !== 'object' || value === null) return;
    if ('type' in value) {
      const node = value as SyntaxNode;
      if (node.type === 'ExpressionStatement' && UNOBSERVED.test(source.slice(node.start, node.end))) return;
      const mutation = mutationOf(node, source);
      if (mutation !== undefined) found.push(mutation);
    }
    Object.values(value).forEach(visit);
  };
  visit(parseAst(source));
  return found;
}
