/** A fixed portion of the comparison in random-strings.ts. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { needs } from '../test/support/programs.ts';
import { compareStrings } from './random-strings.ts';

test('random commands on strings in pieces of 16 bytes', needs('redis-server 7.0'), async () => {
  assert.equal(await compareStrings({ seed: 1, commands: 500, nodes: 1, pieceBytes: 16 }), undefined);
});
