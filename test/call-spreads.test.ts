/** A house rule: no array of unknown length is spread into the arguments of a call, because that overflows the stack. */

import assert from 'node:assert/strict';
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { parseAst } from 'rolldown/parseAst';

/** Lua's calls are JavaScript calls. There a full stack is the Lua error "stack overflow", as in Redis. */
const EXEMPT = /^lua\/|^dispatch\/scripts\/lua-host\.ts$/;

/** The fields of the syntax tree that the rule reads. */
interface Node {
  readonly type: string;
  readonly start: number;
  readonly name?: string;
  readonly kind?: string;
  readonly id?: Node;
  readonly init?: Node | null;
  readonly argument?: Node;
  readonly callee?: Node;
  readonly property?: Node;
  readonly object?: Node;
  readonly consequent?: Node;
  readonly alternate?: Node;
  readonly arguments?: readonly Node[];
  readonly elements?: readonly (Node | null)[];
  readonly params?: readonly Node[];
  readonly declarations?: readonly Node[];
}

function childrenOf(node: Node): Node[] {
  const values: unknown[] = Object.values(node).flat();
  return values.filter((value): value is Node => typeof value === 'object' && value !== null && 'type' in value);
}

/** Returns true if the source text determines the length of the array. `fixed` has the variables of which that is known. */
function hasFixedLength(node: Node | null | undefined, fixed: ReadonlySet<string | undefined>): boolean {
  if (node?.type === 'Identifier') return fixed.has(node.name);
  if (node?.type === 'ConditionalExpression') {
    return hasFixedLength(node.consequent, fixed) && hasFixedLength(node.alternate, fixed);
  }
  if (node?.type !== 'ArrayExpression') return false;
  return (node.elements ?? []).every((each) => each?.type !== 'SpreadElement' || hasFixedLength(each.argument, fixed));
}

/** `f.apply(that, list)`. Our own methods named `apply` are told apart by their first argument. */
function isFunctionApply({ callee, arguments: args = [] }: Node, text: string): boolean {
  if (callee?.property?.name !== 'apply' || args.length < 2) return false;
  const isBuiltIn = /^(?:Reflect|Math|String|Array|Buffer)\b/.test(text.slice(callee.start));
  const isListMethod = /^(?:push|unshift|splice|concat)$/.test(callee.object?.property?.name ?? '');
  return isBuiltIn || isListMethod || /^(?:null|undefined|this),/.test(text.slice(args[0]?.start));
}

/** The numbers of the lines that break the rule. */
function offendingLines(text: string): number[] {
  const lines: number[] = [];
  const visit = (node: Node, outer: Set<string | undefined>): void => {
    const fixed = node.params !== undefined || node.type === 'BlockStatement' ? new Set(outer) : outer;
    // A rest parameter has a fixed length because all callers follow this rule.
    for (const param of node.params ?? []) {
      if (param.type === 'RestElement') fixed.add(param.argument?.name);
      else fixed.delete(param.name);
    }
    for (const { id, init } of node.declarations ?? []) {
      // An array that is filled later starts as a literal too.
      const grows = (): boolean =>
        new RegExp(String.raw`\b${id?.name}\.(?:push|unshift|splice)\(|All\(${id?.name},`).test(text);
      if (node.kind === 'const' && hasFixedLength(init, fixed) && !grows()) fixed.add(id?.name);
      else fixed.delete(id?.name);
    }
    const spreads = node.arguments?.some((arg) => arg.type === 'SpreadElement' && !hasFixedLength(arg.argument, fixed));
    if (spreads === true || isFunctionApply(node, text)) lines.push(text.slice(0, node.start).split('\n').length);
    for (const child of childrenOf(node)) visit(child, fixed);
  };
  visit(parseAst(text, { lang: 'ts' }), new Set());
  return lines;
}

void test('the rule tells arrays of unknown length from fixed ones', () => {
  const refused = [
    'Math.max(...counts)',
    'new Set(...lists)',
    'f(...[1, ...rest])',
    'const list = []; list.push(1); f(...list)',
    'function f(...words) { return (words) => g(...words); }',
    'Math.max.apply(Math, counts)',
    'list.push.apply(list, more)',
    'f.apply(undefined, args)',
  ];
  const allowed = [
    'f([...counts])',
    "f(...(user === '' ? [] : [user]))",
    'const pair = [a, b]; f(...pair)',
    'function f(...words) { return () => g(...words); }',
    'rows.apply(ballot, state)',
  ];
  for (const text of refused) assert.deepEqual(offendingLines(text), [1], text);
  for (const text of allowed) assert.deepEqual(offendingLines(text), [], text);
});

void test('no array of unknown length is spread into the arguments of a call', () => {
  const source = fileURLToPath(new URL('../../src', import.meta.url));
  const paths = readdirSync(source, { recursive: true, encoding: 'utf8' }).map((path) => path.replaceAll('\\', '/'));
  const problems = paths
    .filter((path) => path.endsWith('.ts') && !EXEMPT.test(path))
    .flatMap((path) => {
      const text = readFileSync(join(source, path), 'utf8');
      return /\.\.\.|\.apply\(/.test(text) ? offendingLines(text).map((line) => `src/${path}:${line}`) : [];
    });
  assert.deepEqual(
    problems,
    [],
    `Pass the array itself, or use src/util/arrays.ts or Args.ofList:\n${problems.join('\n')}`,
  );
});
