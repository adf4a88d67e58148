/** Transactions of several nodes on the same rows, under virtual time: where they run, and what they take. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { latin1 } from '../../src/util/bytes.ts';
import { ErrorReply, type Reply } from '../../src/commands/reply.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

const KEYS = ['a', 'b', 'c', 'd'];

/** Increments all keys in one transaction, again and again; returns how often. */
async function incrementAll(cluster: FakeCluster, at: number, connection: number, untilMs: number): Promise<number> {
  const node = cluster.node(at);
  const client = node.client(connection);
  let done = 0;
  for (; cluster.loop.nowUs < untilMs * 1000; done++) {
    await node.reply(['MULTI'], client);
    for (const key of KEYS) await node.reply(['INCR', key], client);
    const reply = await node.reply(['EXEC'], client);
    assert.ok(!(reply instanceof ErrorReply), 'nothing is refused');
  }
  return done;
}

void test('they gather at one node, and plain changes of their rows get through', async () => {
  const cluster = new FakeCluster({ nodes: 3 });
  const clients = Array.from({ length: 30 }, (_, i) => incrementAll(cluster, 1 + (i % 3), i, 300));
  let changes = 0;
  let longestUs = 0;
  const change = async (): Promise<void> => {
    const node = cluster.node(2);
    while (cluster.loop.nowUs < 250_000) {
      const fromUs = cluster.loop.nowUs;
      const reply: Reply = await node.reply(['APPEND', 'a', ''], node.client(99));
      assert.ok(!(reply instanceof ErrorReply), 'nothing is refused');
      if (changes++ > 5) longestUs = Math.max(longestUs, cluster.loop.nowUs - fromUs);
    }
  };
  const plain = change();
  const counts = await cluster.loop.settle(Promise.all(clients));
  await cluster.loop.settle(plain);
  const total = counts.reduce((sum, count) => sum + count, 0);
  assert.equal(latin1((await cluster.run(1, 'GET', 'd')) as Uint8Array), String(total), 'each is made once');
  // Where each node runs those of its own clients, most of the time goes by in waiting for locks.
  assert.ok(total > 600, `${total} in 300 ms`);
  assert.ok(changes > 20 && longestUs < 20_000, `${changes} plain changes, the longest took ${longestUs} us`);
});
