/** What a script is told about a whole database does not depend on the node that runs it. */

import assert from 'node:assert/strict';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const KEYS = 40;
const LOOK = "return {#redis.call('keys', '*'), redis.call('dbsize'), #redis.call('scan', 0, 'count', 100)[2]}";
const SEEN = `[:${KEYS} :${KEYS} :${KEYS}]`;

scenario('a script that is forwarded sees the keys of all slots', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  for (let i = 0; i < KEYS; i++) await stage.ask(0, 'SET', `key${i}`, 'v');
  const script = ['EVAL', `redis.call('set', KEYS[1], 'v') ${LOOK}`];
  for (const index of [0, 1, 2]) {
    assert.equal(await stage.ask(index, ...script, '1', 'key0'), SEEN);
    assert.equal(await stage.ask(index, ...script, '2', 'key0', '{key0}other'), SEEN);
    assert.equal(await stage.askAll(index, [['MULTI'], [...script, '1', 'key0'], ['EXEC']]), `[${SEEN}]`);
  }
});
