import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { busMethod } from '../../src/cluster/bus-method.ts';
import { OWN_CAPABILITIES } from '../../src/cluster/capabilities.ts';

function designPage(name: string): string {
  return readFileSync(new URL(`../../../docs/design/${name}`, import.meta.url), 'utf8');
}

void test('the table of messages lists every bus method with its number, and no number is used twice', () => {
  const rows = [...designPage('messages.md').matchAll(/^\| (\d+) \| `(\w+)` \|/gm)];
  assert.deepEqual(Object.fromEntries(rows.map(([, number, name]) => [name, Number(number)])), busMethod);
  assert.equal(new Set(Object.values(busMethod)).size, rows.length);
});

void test('the table of capabilities lists every capability', () => {
  const rows = [...designPage('capabilities.md').matchAll(/^\| `([a-z-]+)` \|/gm)];
  assert.deepEqual(new Set(rows.map(([, name]) => name)), OWN_CAPABILITIES);
});
