import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { ROOT } from '../check/steps.ts';

void test('the manual shows the HAProxy file that the suite of applications uses', () => {
  const page = readFileSync(`${ROOT}docs/load-balancers.md`, 'utf8');
  assert.ok(page.includes(readFileSync(`${ROOT}packaging/haproxy.cfg`, 'utf8')));
});
