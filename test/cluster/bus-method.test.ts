import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { OWN_CAPABILITIES } from '../../src/schema/capabilities.ts';

function designPage(name: string): string {
  return readFileSync(new URL(`../../../docs/design/${name}`, import.meta.url), 'utf8');
}

void test('the table of capabilities lists every capability', () => {
  const rows = [...designPage('capabilities.md').matchAll(/^\| `([a-z-]+)` \|/gm)];
  assert.deepEqual(new Set(rows.map(([, name]) => name)), OWN_CAPABILITIES);
});
