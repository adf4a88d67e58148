/** A large write keeps its coordinator from answering heartbeats. Sending it to the next replica would only repeat that. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

for (const [what, bytes, retried] of [
  ['a short write is sent to the next replica', 17_000, 1],
  ['a large write waits for it', 500_000, 0],
] as const) {
  scenario(`when the coordinator is silent for two seconds, ${what}`, async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    const [first, , origin] = stage.replicasOf('k') as [number, number, number];
    assert.equal(await stage.ask(origin, 'CONFIG', 'SET', 'request-timeout', '5000'), '+OK');
    await stage.loop.advance(2_000);
    const coordinator = must(stage.machines[first], 'a machine');
    coordinator.pause();
    const reply = stage.begin(origin, 'APPEND', 'k', 'v'.repeat(bytes));
    await stage.loop.advance(2_000);
    coordinator.resume();
    assert.equal(await stage.loop.settle(reply), `:${bytes}`);
    assert.match(
      (await stage.ask(origin, 'INFO', 'everything')) ?? '',
      new RegExp(`^outcomes_retried:${retried}\\s`, 'm'),
    );
    assert.equal(await stage.ask(first, 'STRLEN', 'k'), `:${bytes}`);
    assert.deepEqual(stage.violations, []);
  });
}
