/** The founder of real nodes restarts with its usual flags while its volume is not mounted. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClusterProcess } from '../support/cluster-process.ts';
import { long } from '../support/long-tests.ts';
import { freePorts } from '../support/machine-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { redisServerVersion, startRedis } from '../support/redis-process.ts';
import { RespError, RespSimple } from '../support/resp-decoder.ts';
import { kvorum } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import type { Address } from '../support/server-process.ts';
import { until } from '../support/until.ts';

async function ask({ host, port }: Address, ...words: string[]): Promise<string> {
  const client = await RawClient.connect({ host, port });
  try {
    const reply = await client.call(...words);
    return reply instanceof RespSimple ? reply.text : reply instanceof RespError ? reply.message : String(reply);
  } finally {
    await client.close();
  }
}

for (const shards of [1, 2]) {
  const skip = redisServerVersion() === undefined ? 'install redis-server' : long().skip;
  void test(
    `an empty founder of ${shards} shards returns to its cluster, and spares its follower`,
    { skip },
    async (t) => {
      const cluster = new ClusterProcess([], {
        flags: ['--cluster-secret', 'same'],
        each: async (i) => (i > 0 ? {} : { port: await freePorts(shards), flags: ['--shards', String(shards)] }),
      });
      t.after(() => cluster.destroy());
      await cluster.addAlone();
      await cluster.add();
      await cluster.add();
      await cluster.settle(shards + 2);
      const founder = cluster.node(0);
      assert.equal(await ask(founder, 'SET', 'balance', '100'), 'OK');
      const follower = await startRedis({ flags: ['--replicaof', founder.host, String(founder.port)] });
      t.after(() => follower.stop());
      await until('the follower has the key', async () => (await ask(follower, 'GET', 'balance')) === '100');

      // The follower is back before the members are.
      const others = [cluster.node(1), cluster.node(2)];
      await cluster.restart(0, { directory: scratch(), ownsDirectory: false }, async () => {
        await Promise.resolve(others.map((node) => node.signal('SIGSTOP')));
      });
      await until('the follower has called', async () => /cmd=psync/.test(await ask(founder, 'CLIENT', 'LIST')));
      for (const node of others) node.signal('SIGCONT');
      await until('the cluster is whole', async () => {
        assert.notEqual(await ask(follower, 'DBSIZE'), '0');
        return (await ask(founder, 'GET', 'balance')) === '100';
      });
      await until(
        'nothing is wrong',
        async () => !/serves no keys|old id/.test((await kvorum('status', founder.address)).stdout),
      );
      await cluster.settle(shards + 2);
      assert.equal(await ask(founder, 'INCR', 'balance'), '101');
      await until('the follower follows', async () => (await ask(follower, 'GET', 'balance')) === '101');
      await follower.kill();
      const isReported = async (): Promise<boolean> =>
        (await kvorum('status', cluster.node(1).address)).stdout.includes(`the follower ${follower.address} has gone`);
      await until('the follower is missed', isReported, 30_000);
    },
  );
}
