/** node-redis asks the Sentinels in the order given. So the hard case is a master whose Sentinel is the first one. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../support/cluster-process.ts';
import { freePort } from '../support/free-port.ts';
import { nodeRedisSentinel } from '../support/node-redis-sentinel.ts';
import { RawClient } from '../support/raw-client.ts';
import { until } from '../support/until.ts';

void test(
  'with the settings of the manual, node-redis leaves a frozen master',
  { timeout: 120_000 },
  async (context) => {
    const sentinels = [await freePort(), await freePort(), await freePort()].map((port) => ({
      host: '127.0.0.1',
      port,
    }));
    const cluster = await startCluster({
      nodes: 3,
      flags: ['--emulate-standalone', 'yes'],
      each: (i) => ({ flags: ['--sentinel-port', String(sentinels[i]?.port)] }),
    });
    context.after(() => cluster.destroy());
    const asker = await RawClient.connect(cluster.node(0));
    const [, port] = (await asker.call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')) as string[];
    await asker.close();
    const master = cluster.nodes.findIndex((node) => String(node.port) === port);
    const client = nodeRedisSentinel([...sentinels.slice(master), ...sentinels.slice(0, master)]);
    await client.connect();
    context.after(() => client.destroy());
    await client.set('count', 0);

    cluster.node(master).signal('SIGSTOP');
    // A client that never gets past its search for the master leaves its command waiting for ever.
    await until('the client has made 20 writes', async () => (await client.incr('count')) >= 20);
    assert.notEqual(client.getMasterNode()?.port, cluster.node(master).port);
  },
);
