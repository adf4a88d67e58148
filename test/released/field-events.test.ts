/** A release that cannot read the fields of keyspace events works beside nodes that publish them. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TestConnection } from '../../redis-compat-tests/harness/connection.ts';
import { startCluster } from '../support/cluster-process.ts';
import { needs } from '../support/programs.ts';
import { RawClient } from '../support/raw-client.ts';
import { releasedMain } from './release.ts';
import { RespSimple } from '../support/resp-decoder.ts';
import { until } from '../support/until.ts';

test('in a mixed cluster each write of a pipeline has its event', needs('git history'), async (context) => {
  const main = releasedMain('c29f7863');
  // With four nodes, some commands on large hashes run at another node, which returns their events.
  const cluster = await startCluster({ nodes: 4, each: (i) => (i === 0 ? { main } : {}) });
  context.after(() => cluster.stop());
  const listeners = await Promise.all(cluster.nodes.map(({ port }) => TestConnection.open(port)));
  for (const [i, listener] of listeners.entries()) {
    context.after(() => listener.close());
    await listener.send('HELLO', '3');
    await listener.send('CONFIG', 'SET', 'notify-keyspace-events', i === 0 ? 'Eh' : 'EhSoc');
    listener.write(Buffer.from('SUBSCRIBE __keyevent@0__:hset\r\n'));
    await listener.send('PING');
    listener.pushes.length = 0;
  }
  const keys = Array.from({ length: 24 }, (_, i) => `key${i}`);
  for (const [round, at] of [1, 0, 1].entries()) {
    const client = await RawClient.connect({ port: cluster.node(at).port });
    const replies = await client.pipeline(
      keys.flatMap((key) => [
        ['HSET', key, `field${round}`, 'v'.repeat(2_000)],
        ['SET', `string-${key}`, 'v'],
      ]),
    );
    await client.close();
    assert.deepEqual(
      replies,
      keys.flatMap(() => [1, new RespSimple('OK')]),
    );
  }
  const heard = (): number => listeners.flatMap(({ pushes }) => pushes).length;
  await until('an event for each HSET', () => heard() >= 3 * keys.length);
  assert.equal(heard(), 3 * keys.length);
});
