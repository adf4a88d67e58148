/** A script that is stopped leaves none of its writes, whatever it runs with. */

import assert from 'node:assert/strict';
import { ENDLESS, stopEndlessScripts } from './endless-scripts.ts';
import { repliesTo } from './round-trips.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

stopEndlessScripts();

const TRANSFER = ['EVAL', `redis.call('DECRBY', KEYS[1], 10) ${ENDLESS} redis.call('INCRBY', KEYS[2], 10)`];
const BOTH = ['2', 'from', 'to'];
const QUICK = ['EVAL', `return redis.call('INCRBY', KEYS[1], 0)`, ...BOTH];

const PIPELINES = {
  alone: [[...TRANSFER, ...BOTH]],
  'in MULTI': [['MULTI'], ['GET', 'from'], [...TRANSFER, ...BOTH], ['EXEC']],
  'in MULTI on one key': [['MULTI'], ['GET', 'from'], [...TRANSFER, '1', 'from'], ['EXEC']],
  'behind another script': [QUICK, [...TRANSFER, ...BOTH]],
};

for (const nodes of [1, 3]) {
  scenario(`a stopped script changes nothing on ${nodes} nodes`, async (seed) => {
    const stage = (await Stage.open({ nodes, seed })).withFastDisks();
    for (const [name, commands] of Object.entries(PIPELINES)) {
      await stage.ask(0, 'MSET', 'from', '100', 'to', '0');
      assert.match((await repliesTo(stage, 0, commands)).at(-1) ?? '', /aborted; nothing was changed/, name);
      assert.equal(await stage.ask(0, 'MGET', 'from', 'to'), '[$100 $0]', name);
    }
  });
}
