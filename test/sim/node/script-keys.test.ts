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

scenario('a script deletes keys by pattern, over more pages than it may start over', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed })).withFastDisks();
  const fill = "for i = 1, 1200 do redis.call('set', (i % 6 == 0 and 'cache:' or 'other:') .. i, 'v') end";
  const sweep = `local at, n = '0', 0 repeat local page = redis.call('scan', at, 'match', 'cache:*', 'count', 1) at = page[1]
    for _, key in ipairs(page[2]) do n = n + redis.call('del', key) end until at == '0' return n`;
  const drain = `local n = 0 repeat local keys = redis.call('scan', 0, 'count', 100)[2]
    for _, key in ipairs(keys) do n = n + redis.call('del', key) end until #keys == 0 return n`;
  await stage.ask(0, 'EVAL', fill, '0');
  assert.equal(await stage.ask(1, 'EVAL', sweep, '0'), ':200');
  assert.equal(await stage.ask(2, 'EVAL', drain, '0'), ':1000');
});
