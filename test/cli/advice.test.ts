/** After an operator's mistake, the log and the tools name its cause. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { startCluster } from '../support/cluster-process.ts';
import { freePort } from '../support/free-port.ts';
import { RawClient } from '../support/raw-client.ts';
import { kvorum, succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { KVORUM_MAIN, startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';

async function untilStatus(address: string, expected: RegExp): Promise<void> {
  let text = '';
  const says = async (): Promise<boolean> => {
    const { stdout, stderr } = await kvorum('status', address);
    return expected.test((text = stdout + stderr));
  };
  await until(() => `status says ${expected}:\n${text}`, says, 30_000);
}

void test('a node that is to join itself is not ready, and says why', async (t) => {
  const port = await freePort();
  const node = await startKvorum({ port, flags: ['--join', `127.0.0.1:${port}`] });
  t.after(() => node.stop());
  await untilStatus(node.address, /join names only this node itself/);
  assert.match(node.output, /join names only this node itself/);
  assert.doesNotMatch(node.output, /ready:/);
});

void test('in a cluster of two', async (t) => {
  const cluster = await startCluster({ nodes: 2, flags: ['--cluster-secret', 'right'] });
  t.after(() => cluster.destroy());
  const { address, port } = cluster.node(0);
  const client = await RawClient.connect({ port });
  t.after(() => client.close());
  await client.call('SET', 'key', '1');
  assert.match(cluster.node(1).output, /until it has joined[^]*ready:/);

  await t.test('a restore removes what an interrupted one has left', async () => {
    const [backups, target] = [scratch(), scratch()];
    await succeeds('backup', '--server', address, backups);
    mkdirSync(`${target}/incoming/data`, { recursive: true });
    writeFileSync(`${target}/other`, '');
    assert.match((await kvorum('restore', '--dir', target, backups)).stderr, /is not empty.*interrupted restore/);
    assert.ok(existsSync(`${target}/incoming/data`));
    const second = scratch();
    mkdirSync(`${second}/incoming/data`, { recursive: true });
    await succeeds('restore', '--dir', second, backups);
  });

  await t.test('status names maxclients', async () => {
    await client.call('CONFIG', 'SET', 'maxclients', '1');
    await untilStatus(cluster.node(1).address, /has reached maxclients.*\n.*raise maxclients/);
    await untilStatus(address, /raise maxclients/);
    await client.call('CONFIG', 'SET', 'maxclients', '100');
  });

  await t.test('Ctrl-C says that the moves go on', async () => {
    await client.call('KV.REBALANCE', 'PAUSE');
    await client.call('KV.REBALANCE', 'APPLY', 'REPLICAS', '1');
    const tool = spawn(process.execPath, [KVORUM_MAIN, 'cluster', 'wait', '--server', address]);
    let output = '';
    for (const stream of [tool.stdout, tool.stderr]) stream.on('data', (chunk: Buffer) => (output += chunk.toString()));
    await until('the tool waits', () => output !== '');
    tool.kill('SIGINT');
    assert.deepEqual(await once(tool, 'close'), [130, null]);
    assert.match(output, /Moves that have been ordered go on/);
  });

  await t.test('status names a wrong secret', async () => {
    await cluster.restart(1, { flags: ['--cluster-secret', 'wrong'] });
    await untilStatus(address, /give it the cluster-secret of the other nodes/);
  });
});
