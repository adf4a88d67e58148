/** A fixed portion of the random Lua programs; random-lua.ts is the whole. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { needs } from '../test/support/programs.ts';
import { compareLua } from './random-lua.ts';
import { startLuaServers } from './random-lua-servers.ts';

const PROGRAMS = 500;

test(`${PROGRAMS} random Lua programs, seed 21`, needs('redis-server 7.0'), async (context) => {
  const servers = await startLuaServers();
  context.after(() => servers.stop());
  const differences = await compareLua({ servers, seed: 21, count: PROGRAMS });
  assert.equal(differences.join('\n'), '');
});
