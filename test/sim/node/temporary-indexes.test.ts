/** An index with TEMPORARY goes, with its keys, only when no member has used it. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

for (const nodes of [1, 5]) {
  scenario(`queries, writes and absent members keep a temporary index on ${nodes} node(s)`, async (seed) => {
    const stage = await Stage.open({ nodes, seed });
    const ask = (index: number, line: string): Promise<string | undefined> => stage.ask(index, ...line.split(' '));
    const last = nodes - 1;
    assert.equal(await ask(0, 'FT.CREATE i PREFIX 1 doc: TEMPORARY 3 SCHEMA t TEXT'), '+OK');
    for (const key of ['doc:1', 'other']) await ask(0, `HSET ${key} t red`);
    for (const use of ['FT.SEARCH i red', 'HINCRBY doc:2 n 1']) {
      for (let i = 0; i < 3; i++) {
        await stage.loop.advance(2_000);
        await ask(last, use);
      }
    }
    const machine = must(stage.machines[last], 'a machine');
    machine.end('killed');
    await stage.loop.advance(6_000);
    machine.start();
    await stage.loop.advance(1_000);
    assert.equal(await ask(0, 'EXISTS doc:1 doc:2'), ':2');
    await stage.loop.advance(8_000);
    assert.deepEqual([await ask(0, 'FT._LIST'), await ask(0, 'KEYS *')], ['[]', '[$other]']);
    assert.deepEqual(stage.violations, []);
  });
}
