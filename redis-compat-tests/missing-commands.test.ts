/** The lists of missing commands are current. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';

import { ABSENT_COMMANDS } from '../src/dispatch/absent-commands.ts';
import { findMissing, PAGE, pageWith } from './missing-commands.ts';

test('docs/compatibility.md and the ACL know every missing command of Redis 8.8 and Valkey 9', async () => {
  const missing = await findMissing();
  assert.equal(readFileSync(PAGE, 'utf8'), pageWith(missing), 'run node dist/redis-compat-tests/missing-commands.js');
  const unknown = missing.flatMap(({ names }) => names).filter((name) => !ABSENT_COMMANDS.has(name));
  assert.deepEqual(unknown, [], 'an ACL file of Redis or Valkey may name these: add them to absent-commands.ts');
});
