/** FLUSHDB and FLUSHALL while a journal is open. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { hasJournalFor } from './inside.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const KEY = '{a}key';

for (const [nodes, other, flush] of [
  [3, '{a}other', 'FLUSHALL'],
  [3, '{b}other', 'FLUSHDB'],
  [5, '{a}other', 'FLUSHDB'],
] as const) {
  scenario(`${flush} at any of ${nodes} nodes deletes the keys of a journal of ${KEY} and ${other}`, async (seed) => {
    const stage = await Stage.open({ nodes, seed });
    const writer = must(stage.replicasOf(KEY)[0], 'a replica');
    for (const index of stage.machines.keys()) {
      for (let tries = 0; !hasJournalFor(must(stage.machines[writer]?.node, 'it serves'), KEY); tries++) {
        assert.ok(tries < 500, 'a journal is opened');
        assert.equal(await stage.ask(writer, 'MSET', KEY, 'old', other, 'old'), '+OK');
        await stage.loop.advance(20);
      }
      assert.equal(await stage.ask(index, flush), '+OK');
      for (const reader of stage.machines.keys()) {
        assert.equal(await stage.ask(reader, 'EXISTS', KEY, other), ':0', `flushed at ${index}, read at ${reader}`);
        assert.equal(await stage.ask(reader, 'DBSIZE'), ':0');
      }
    }
    assert.deepEqual(stage.violations, []);
  });
}
