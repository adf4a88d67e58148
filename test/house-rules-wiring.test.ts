/** No collaborator is assigned after construction, and every bus method is in the table (docs/design/kernel.md). */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { isBinaryExpression, isPropertyAccessExpression, type Node, SyntaxKind } from 'typescript/ast';
import { API, type Checker, SignatureKind, type Type, TypeFlags } from 'typescript/sync';
import { busMethod } from '../src/cluster/bus-method.ts';
import { methodTable } from '../src/node/method-table.ts';
import { MODULES } from '../src/node/modules.ts';
import { must } from '../src/util/assert.ts';

const SOURCE = fileURLToPath(new URL('../../src/', import.meta.url));
const PATHS = readdirSync(SOURCE, { recursive: true, encoding: 'utf8' }).filter((path) => path.endsWith('.ts'));

/** The fields that other files may set to an object with methods, because they hold changing state, not wiring. */
const STATE: Readonly<Record<string, readonly string[]>> = {
  'the content of a key': [
    'commands/streams/stream-group.ts lastId',
    'commands/time-series/rules.ts open',
    'keyspace/cells/cell-memory.ts',
    'keyspace/linked/row-edits.ts stored',
    'keyspace/rows/row.ts',
  ],
  'the values of a Lua program': ['lua/', 'dispatch/scripts/lua-run.ts'],
  'the state of a client': [
    'dispatch/client.ts',
    'dispatch/cluster/client-cluster.ts once',
    'routing/pipeline/pipeline-order.ts alone',
  ],
  'the state of a request or a round': [
    'keyspace/rows/row-uses.ts onRow',
    'routing/pipeline/chain-message.ts run',
    'keyspace/state/given-rows.ts cells',
    'keyspace/state/given-rows.ts guess',
    'repl/coordinator/learner-reply.ts answer',
    'repl/coordinator/proposal-batch.ts',
    'routing/pipeline/command-runner.ts cells',
    'routing/client-command.ts level',
    'routing/row-op-task.ts asked',
    'dispatch/pending-reply.ts onSettled',
  ],
  'the long command that is running': [
    'keyspace/rows/keyspace.ts paused',
    'keyspace/rows/database-view.ts holder',
    'keyspace/rows/view.ts long',
    'routing/long-paths.ts write',
    'dispatch/scripts/busy-script.ts',
  ],
  'what exists only while there are indexes or ordered prefixes, or while the change feed or eviction is on': [
    'keyspace/rows/keyspace-state.ts changes',
    'keyspace/rows/keyspace-state.ts indexes',
    'keyspace/rows/keyspace-state.ts order',
    'keyspace/rows/row-counts.ts sizes',
  ],
};

function hasBehaviour(checker: Checker, type: Type): boolean {
  const isCallable = (each: Type): boolean => checker.getSignaturesOfType(each, SignatureKind.Call).length > 0;
  if (isCallable(type)) return true;
  if ((type.flags & TypeFlags.Object) === 0) return false;
  if (/^(?:\w*Array|Buffer|Bytes|(?:Readonly)?(?:Map|Set))\b|\]$/.test(checker.typeToString(type))) return false;
  return checker.getPropertiesOfType(type).some((property) => isCallable(checker.getTypeOfSymbol(property)));
}

/** Returns "file field" for each field with behaviour that is assigned outside the file that declares it. */
function assignedFields(api: API): string[] {
  const program = api.createProgram(
    PATHS.map((path) => SOURCE + path),
    { allowImportingTsExtensions: true, noEmit: true, strict: true, types: ['node'] },
  );
  const { checker } = program.getProject();
  const found = new Set<string>();
  const visit = (node: Node, path: string): void => {
    node.forEachChild((child) => visit(child, path));
    if (!isBinaryExpression(node) || !isPropertyAccessExpression(node.left)) return;
    if (![SyntaxKind.EqualsToken, SyntaxKind.QuestionQuestionEqualsToken].includes(node.operatorToken.kind)) return;
    if (node.left.expression.kind === SyntaxKind.ThisKeyword) return;
    const field = checker.getSymbolAtLocation(node.left);
    const home = field?.declarations[0]?.path;
    if (field === undefined || home?.startsWith(SOURCE) !== true || home === SOURCE + path) return;
    const type = checker.getNonNullableType(checker.getTypeOfSymbol(field));
    if (hasBehaviour(checker, type)) found.add(`${home.slice(SOURCE.length)} ${field.name}`);
  };
  for (const path of PATHS) visit(must(program.getSourceFile(SOURCE + path), 'the compiler has read the file'), path);
  return [...found];
}

void test('no collaborator is assigned after construction', (context) => {
  const api = new API({ cwd: SOURCE });
  context.after(() => api.close());
  const fields = assignedFields(api);
  const allowed = Object.values(STATE).flat();
  assert.deepEqual(
    fields.filter((field) => !allowed.some((start) => field.startsWith(start))),
    [],
  );
  assert.deepEqual(
    allowed.filter((start) => !fields.some((field) => field.startsWith(start))),
    [],
  );
});

void test('every bus method is in the table', () => {
  const table = methodTable(MODULES);
  const texts = PATHS.map((path) => readFileSync(SOURCE + path, 'utf8'));
  const declared = texts.flatMap((text) => [...text.matchAll(/\b(?:method|notice)(?:<.*>)?\(\{\s*name: '(\w+)'/g)]);
  assert.deepEqual(new Set(declared.map(([, name]) => name)), new Set(table.map(({ name }) => name)));
  for (const [name, number] of Object.entries(busMethod))
    assert.ok(
      table.some((each) => each.number === number),
      name,
    );
  // A node checks at its start that it serves the listed methods and no others, but it sees only those of `Peers`.
  assert.deepEqual(
    PATHS.filter((_, i) => /\bbus\??\.on(?:Request|Notice)\(/.test(texts[i] ?? '')),
    ['cluster/peers.ts'],
  );
});
