/** SWAPDB changes how one node names its databases, so it must be undone before others share them. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isSettled } from '../support/cluster-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { freePort } from '../support/free-port.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';

test('nobody joins a node whose databases are exchanged, and all nodes of a cluster show the same ones', async () => {
  const nodes: ServerProcess[] = [];
  const clients: RawClient[] = [];
  const start = async (...flags: string[]): Promise<RawClient> => {
    const node = await startKvorum({ port: await freePort(), flags });
    const client = await RawClient.connect({ port: node.port });
    nodes.push(node);
    clients.push(client);
    return client;
  };
  try {
    const first = await start('--cluster-enabled', 'yes');
    await first.call('SET', 'where', 'zero');
    await first.call('SELECT', 1);
    await first.call('SET', 'where', 'one');
    await first.call('SELECT', 0);
    await first.call('SWAPDB', 0, 1);
    await start('--join', `127.0.0.1:${nodes[0]?.port}`);
    await until('it is refused', () => /SWAPDB has exchanged databases 0, 1/.test(nodes[1]?.output ?? ''));
    assert.equal(await first.call('GET', 'where'), 'one');
    await first.call('SWAPDB', 0, 1);
    await until('it joins', () => isSettled({ port: nodes[1]?.port ?? 0 }, 2));
    for (const client of clients) {
      await client.call('SELECT', 1);
      assert.equal(await client.call('GET', 'where'), 'one');
      await client.call('SELECT', 0);
      assert.equal(await client.call('GET', 'where'), 'zero');
    }
  } finally {
    await Promise.all(clients.map((client) => client.close()));
    await Promise.all(nodes.map((node) => node.kill()));
  }
});
