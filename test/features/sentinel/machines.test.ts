/** What Sentinel clients and HAProxy are told by machines with shards, and beside nodes of release 0.5. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { releasedMain } from '../../released/release.ts';
import { needs } from '../../support/programs.ts';
import { ClusterProcess, startCluster } from '../../support/cluster-process.ts';
import { freePort } from '../../support/free-port.ts';
import { startMachine } from '../../support/machine-process.ts';
import { RawClient } from '../../support/raw-client.ts';
import type { ServerProcess } from '../../support/server-process.ts';
import { until } from '../../support/until.ts';

async function ask(node: ServerProcess, command: string): Promise<unknown[]> {
  const client = await RawClient.connect(node);
  return (await client.call(...command.split(' ')).finally(() => client.close())) as unknown[];
}

async function masterAt(node: ServerProcess): Promise<number> {
  return Number((await ask(node, 'SENTINEL GET-MASTER-ADDR-BY-NAME mymaster'))[1]);
}

void test('a machine with shards counts once, and is replaced as soon as it begins to stop', async (context) => {
  const metricsPort = await freePort();
  const flags = ['--cluster-enabled', 'yes', '--emulate-standalone', 'yes', '--sentinel-replica-role', 'yes'];
  const machine = await startMachine(2, {
    flags: [...flags, '--shutdown-delay', '600000', '--metrics-port', String(metricsPort)],
  });
  const cluster = new ClusterProcess([machine], { flags });
  context.after(() => cluster.destroy());
  const others = [await cluster.add(), await cluster.add()] as const;
  await cluster.settle(4);
  const statusOf = async (page: string): Promise<number> =>
    (await fetch(`http://127.0.0.1:${metricsPort}${page}`)).status;
  await until('the machine is ready', async () => (await statusOf('/ready?drain=404')) === 200);
  assert.equal((await ask(machine, 'SENTINEL REPLICAS mymaster')).length, 2);

  machine.signal('SIGTERM');
  await until('all name another master', async () => {
    const named = await Promise.all([machine, ...cluster.nodes].map(masterAt));
    return others.some(({ port }) => named.every((each) => each === port));
  });
  const master = await masterAt(machine);
  for (const node of cluster.nodes)
    assert.deepEqual(
      await ask(node, 'ROLE'),
      node.port === master ? ['master', 0, []] : ['slave', '127.0.0.1', master, 'connected', 0],
    );
  assert.deepEqual([await statusOf('/ready'), await statusOf('/ready?drain=404')], [503, 404]);

  for (const node of others) node.signal('SIGSTOP');
  await until('the machine fails', async () => (await statusOf('/ready?drain=404')) === 503);
  await machine.kill();
  for (const node of others) node.signal('SIGCONT');
  await until('half of the members are a majority of the machines', async () => (await masterAt(others[0])) > 0);
});

void test('INFO at sentinel-port adds up the shards, as at the client port', async (context) => {
  const port = await freePort();
  const machine = await startMachine(2, { flags: ['--sentinel-port', String(port)] });
  const cluster = new ClusterProcess([machine], {});
  context.after(() => cluster.destroy());
  await cluster.settle(2);
  await ask(machine, `MSET ${Array.from({ length: 40 }, (_, i) => `key${i} 1`).join(' ')}`);
  const client = await RawClient.connect({ host: machine.host, port });
  context.after(() => client.close());
  await until('it counts the keys of both', async () => String(await client.call('INFO')).includes('db0:keys=40,'));
  const text = String(await client.call('INFO', 'server', 'sentinel'));
  assert.match(
    text,
    new RegExp(`^redis_mode:sentinel\\r$[^]*^process_id:${machine.pid}\\r$[^]*^sentinel_masters:1\\r$`, 'm'),
  );
});

void test('a node among released ones names one master, and replaces it', needs('git history'), async (context) => {
  const main = releasedMain('c29f7863');
  const cluster = await startCluster({ nodes: 3, each: (i) => (i < 2 ? { main } : {}) });
  context.after(() => cluster.destroy());
  const own = cluster.node(2);
  await until('it names a master', async () => (await masterAt(own)) > 0);
  await cluster.node(0).kill();
  await until('it names itself', async () => (await masterAt(own)) === own.port);
});
