/** A removed node gets no published messages. HAProxy would keep a machine's connections there if the node seemed to drain. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClusterProcess } from '../support/cluster-process.ts';
import { freePort } from '../support/free-port.ts';
import { startMachine } from '../support/machine-process.ts';
import { succeeds } from '../support/run-tool.ts';
import { startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';

for (const shards of [1, 2]) {
  void test(`a removed machine with ${shards} shards fails the health check of HAProxy`, async (context) => {
    const metricsPort = await freePort();
    const flags = ['--cluster-enabled', 'yes', '--emulate-standalone', 'yes'];
    const own = { flags: [...flags, '--replicas', '1', '--metrics-port', String(metricsPort)] };
    const leaving = await (shards === 1 ? startKvorum(own) : startMachine(shards, own));
    const cluster = new ClusterProcess([leaving], { flags });
    context.after(() => cluster.destroy());
    const [staying] = [await cluster.add(), await cluster.add()];
    await cluster.settle(shards + 2);
    const check = async (): Promise<string> => {
      const page = await fetch(`http://127.0.0.1:${metricsPort}/ready?drain=404`);
      return `${page.status} ${await page.text()}`;
    };
    await until('the machine is ready', async () => (await check()).startsWith('200'));

    await succeeds('cluster', 'remove', leaving.address, '--via', staying.address);
    await until('the machine knows that it was removed', async () => (await check()).includes('not a member'));
    assert.match(await check(), /^503 /);
  });
}
