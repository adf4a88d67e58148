/** Nodes without writes leave their disks alone, and take the next write as if they had never paused. */

import assert from 'node:assert/strict';
import { IDLE_MS } from '../../../src/keyspace/versions/hlc.ts';
import { SAMPLE_INTERVAL_MS } from '../../../src/features/history/metric-log.ts';
import { machineAt, restart } from './restart-steps.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

/** Longer than the periods of all work in the background. */
const WATCHED_MS = 70_000;

for (const nodes of [1, 3]) {
  scenario(`an idle node does not touch its disk, with ${nodes} in all`, async (seed) => {
    const stage = await Stage.open({ nodes, seed });
    const { loop, machines } = stage;
    assert.equal(await stage.ask(0, 'SET', 'k', '1'), '+OK');
    await loop.advance(IDLE_MS + SAMPLE_INTERVAL_MS);
    const operations = (): number[] => machines.map(({ disk }) => disk.operations);
    const before = operations();
    await loop.advance(WATCHED_MS);
    assert.equal(await stage.ask(nodes - 1, 'GET', 'k'), '$1');
    assert.deepEqual(operations(), before);

    const sinceUs = loop.nowUs;
    assert.equal(await stage.ask(nodes - 1, 'INCR', 'k'), ':2');
    assert.ok(loop.nowUs - sinceUs < 20_000, `the first write took ${loop.nowUs - sinceUs} µs`);
    assert.equal(await stage.ask(0, 'OBJECT', 'IDLETIME', 'k'), ':0');
    machineAt(stage, nodes - 1).end('power cut');
    await restart(stage, [nodes - 1]);
    assert.equal(await stage.ask(0, 'GET', 'k'), '$2');
    assert.deepEqual(stage.violations, []);
  });
}
