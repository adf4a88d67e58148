/** Values that are too large for one message (docs/design/large-values.md), with limits so low that 10 kB is large. */

import assert from 'node:assert/strict';
import { compareVersions, ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { decodeOpened } from '../../../src/repl/replica/copy-source.ts';
import { storedUploads } from '../../../src/repl/replica/uploads.ts';
import { must } from '../../../src/util/assert.ts';
import { clusterOf } from './inside.ts';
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

scenario('a replica does not pass on cells as an upload once a later write has changed them', async (seed) => {
  const { stage, replicas, stranger } = await stageForUploads(seed);
  const { loop, machines } = stage;
  const source = must(machines[replicas[0] as number]?.node, 'it serves');
  await stage.until(() => machines.every((each) => uploadsAt(each) === 0), 'earlier uploads are released', 100);
  assert.equal(await stage.ask(stranger, 'SET', KEY, largeValue('a')), '+OK');
  assert.equal(await stage.ask(stranger, 'KV.WITH', 'ALL', 'SETRANGE', KEY, '0', '!'), ':10000');
  const uploads = await loop.settle(storedUploads(source.server.keyspace.store));
  const { row, id } = must(uploads[0], 'the upload is still kept');

  const request = { kind: 'open', row, version: id, have: ZERO_VERSION } as const;
  const answer = await loop.settle(must(clusterOf(source), 'a node of a cluster').replica.source.answer(request));
  assert.ok(answer instanceof Uint8Array);
  const opened = decodeOpened(answer);
  assert.ok('copy' in opened && compareVersions(opened.version, id) > 0, 'the copy has the version of its cells');
  assert.deepEqual(stage.violations, []);
});
