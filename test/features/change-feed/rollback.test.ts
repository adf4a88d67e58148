/** A cursor ends if the server goes back to a snapshot that lacks what the consumer has seen. */

import assert from 'node:assert/strict';
import { cpSync, rmSync } from 'node:fs';
import { test } from 'node:test';
import { long } from '../../support/long-tests.ts';
import { freePorts, startMachine } from '../../support/machine-process.ts';
import { scratch } from '../../support/scratch.ts';
import { startKvorum } from '../../support/server-process.ts';
import { eventually } from '../../support/until.ts';
import { type Client, connect, consumer, summary } from './consumers.ts';

for (const shards of [1, 2]) {
  const name = shards === 1 ? 'a standalone server' : 'a machine with shards';
  void test(`the disk of ${name} is rolled back`, long(shards === 1), async (t) => {
    const [directory, snapshot] = [scratch(), scratch()];
    // On other ports the shards would change the topology after their start, and a cursor rightly gets TRYAGAIN meanwhile.
    const port = await freePorts(shards);
    async function inOneRun<T>(work: (client: Client) => Promise<T>): Promise<T> {
      const options = { directory, port, flags: ['--request-timeout', '20000'] };
      const server = await (shards === 1 ? startKvorum(options) : startMachine(shards, options));
      try {
        const client = connect(t, server);
        await eventually(() => client.call('KV.POLICY', 'SET', '', 'CHANGES'));
        // A shard that has just started does not serve its log yet.
        await eventually(() => client.call('KV.CHANGES', 'START'));
        return await work(client);
      } finally {
        await server.stop();
      }
    }
    const [ahead, behind] = await inOneRun(async (client) => {
      await client.set('a', 1);
      return [await consumer(client), await consumer(client)] as const;
    });
    cpSync(directory, snapshot, { recursive: true });
    const copied = await inOneRun(async (client) => {
      const read = await consumer(client, { copy: true });
      await client.set('a', 2);
      assert.deepEqual(summary(await ahead(client)), ['set 0 a']);
      await read();
      return read;
    });
    rmSync(directory, { recursive: true });
    cpSync(snapshot, directory, { recursive: true });
    await inOneRun(async (client) => {
      await assert.rejects(copied(client), /NOCURSOR/);
      await client.mset('b', 1, '{a}b', 1);
      await assert.rejects(ahead(client), /NOCURSOR/);
      assert.deepEqual(summary(await behind(client)).sort(), ['set 0 b', 'set 0 {a}b']);
    });
  });
}
