/** A fixed portion of the comparison in random-strings.ts. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { needs } from '../test/support/programs.ts';
import { compareStrings } from './random-strings.ts';

for (const run of [
  { seed: 1, commands: 1500, nodes: 1, pieceBytes: 16 },
  { seed: 2, commands: 300, nodes: 1, pieceBytes: 4096 },
  { seed: 3, commands: 300, nodes: 3, pieceBytes: 16 },
]) {
  test(`strings in pieces of ${run.pieceBytes} bytes on ${run.nodes} node(s)`, needs('redis-server 7.0'), async () => {
    assert.equal(await compareStrings(run), undefined);
  });
}
