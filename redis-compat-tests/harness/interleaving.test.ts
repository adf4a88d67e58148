/** The pushes of several nodes match a written reply only if each node's are complete and in order. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { interleavedAs } from './interleaving.ts';
import { show, type Tree } from './tree.ts';

const WRITTEN = '[:1 :1 :2 :1 :3]';

function matches(...nodes: readonly string[]): boolean {
  const lists = nodes.map((node) => node.split('').map((digits): Tree => ({ kind: 'integer', digits })));
  const items = interleavedAs(WRITTEN, lists);
  if (items !== undefined) assert.equal(show({ kind: 'array', items }), WRITTEN);
  return items !== undefined;
}

void test('the publisher may change in the middle', () => {
  assert.ok(matches('11213', '', ''));
  assert.ok(matches('1213', '1', ''));
  assert.ok(matches('13', '', '112'));
});

void test("one node's pushes must be in order", () => {
  assert.ok(!matches('12131', '', ''));
  assert.ok(!matches('31', '', '112'));
});

void test('no push may be missing or come twice', () => {
  assert.ok(!matches('1213', '', ''));
  assert.ok(!matches('11213', '3', ''));
});
