/** Values that are too large for one message (docs/design/large-values.md), with limits so low that 10 kB is large. */

import assert from 'node:assert/strict';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { KEY, largeValue, stageForUploads, uploadsAt } from './upload-schedules.ts';

scenario('a node that is no replica writes and reads large values while a replica is down', async (seed) => {
  const { stage, replicas, stranger } = await stageForUploads(seed);
  const [first, second, down] = replicas.map((index) => stage.machines[index]) as [Machine, Machine, Machine];
  down.end('killed');
  const [value, tail] = [largeValue('a'), largeValue('b').repeat(2)];
  assert.equal(await stage.ask(stranger, 'SET', KEY, value), '+OK');
  assert.deepEqual([first, second].map(uploadsAt), [1, 1]);
  assert.equal(await stage.ask(stranger, 'APPEND', KEY, tail), ':30000');
  assert.ok((await stage.ask(stranger, 'GET', KEY)) === `$${value}${tail}`);
  const copyBack = [['MULTI'], ['RENAME', KEY, 'other'], ['COPY', 'other', KEY], ['SETRANGE', KEY, '0', '!'], ['EXEC']];
  assert.equal(await stage.askAll(stranger, copyBack), '[+OK :1 :30000]');
  assert.ok((await stage.ask(stranger, 'MGET', 'other', KEY)) === `[$${value}${tail} $!${value.slice(1)}${tail}]`);

  const members = Array.from({ length: 300 }, (_, i) => `member:${i}`);
  assert.equal(await stage.ask(stranger, 'SADD', 'set', ...members), ':300');
  assert.equal(await stage.ask(stranger, 'SUNIONSTORE', 'union', 'set', 'none'), ':300');
  assert.equal(await stage.ask(stranger, 'SINTERCARD', '2', 'set', 'union'), ':300');

  down.start();
  await stage.until(() => down.node !== undefined, 'it serves again', 10);
  await stage.until(() => [first, second].every((each) => uploadsAt(each) === 0), 'the uploads are released', 100);
  const [leader, , late] = replicas as [number, number, number];
  for (let tries = 0; (await stage.held(late, KEY)) !== (await stage.held(leader, KEY)); tries++) {
    assert.ok(tries < 100, 'the replica that was down gets the value');
    await stage.loop.advance(100);
  }
  assert.deepEqual(stage.violations, []);
});
