/** Every kind of backup and restore keeps the acknowledged writes that a node had not delivered yet, and the policies. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { startCluster } from '../support/cluster-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { succeeds } from '../support/run-tool.ts';
import { startKvorum } from '../support/server-process.ts';

const PATIENT = ['--request-timeout', '30000'];
const POLICY = ['prefix', 'cart:', 'conflict', 'siblings'];

const root = mkdtempSync(join(tmpdir(), 'kvorum-undelivered-'));
const [ofCluster, ofNode] = [join(root, 'cluster'), join(root, 'node')];
after(() => rmSync(root, { recursive: true, force: true }));

async function must(client: RawClient, ...words: string[]): Promise<unknown> {
  const reply = await client.call(...words);
  assert.ok(!(reply instanceof RespError), `${words.join(' ')}: ${JSON.stringify(reply)}`);
  return reply;
}

async function siblingsOf(client: RawClient, key: string): Promise<{ context: string; values: string[] }> {
  const [, context, , values] = (await must(client, 'KV.GET', key)) as [string, string, string, string[]];
  return { context, values: values.toSorted() };
}

// One of two replicas is left, so it can merge no pending write.
before(async () => {
  const cluster = await startCluster({ nodes: 2, flags: ['--replicas', '2', ...PATIENT] });
  try {
    const { port } = cluster.node(0);
    const client = await RawClient.connect({ port });
    await must(client, 'KV.POLICY', 'SET', 'cart:', 'CONFLICT', 'siblings');
    for (const key of ['cart:added', 'cart:replaced', 'cart:deleted']) await must(client, 'KV.SET', key, '', 'old');
    await must(client, 'PEXPIREAT', 'cart:added', '4000000000000');
    const [replaced, deleted] = [await siblingsOf(client, 'cart:replaced'), await siblingsOf(client, 'cart:deleted')];
    await cluster.node(1).stop();
    while (!JSON.stringify(await client.call('KV.MEMBERS')).match(/"(?:left|dead)"/)) await sleep(50);
    await must(client, 'KV.WITH', 'one', 'KV.SET', 'cart:new', '', 'new');
    await must(client, 'KV.WITH', 'one', 'KV.SET', 'cart:added', '', 'new');
    await must(client, 'KV.WITH', 'one', 'KV.SET', 'cart:replaced', replaced.context, 'new');
    await must(client, 'KV.WITH', 'one', 'KV.DEL', 'cart:deleted', deleted.context);
    assert.match(String(await client.call('INFO')), /pending_sibling_keys:4\r/);
    await client.close();
    await succeeds('backup', '--cluster', `127.0.0.1:${port}`, '--force', ofCluster);
    await succeeds('backup', '--port', String(port), ofNode);
  } finally {
    await cluster.stop();
  }
});

async function expectRestored(port: number): Promise<void> {
  const client = await RawClient.connect({ port });
  try {
    const keys = ['cart:new', 'cart:added', 'cart:replaced', 'cart:deleted'];
    const values: string[][] = [];
    for (const key of keys) values.push((await siblingsOf(client, key)).values);
    assert.deepEqual(values, [['new'], ['new', 'old'], ['new'], []]);
    assert.equal(await client.call('PEXPIRETIME', 'cart:added'), 4e12);
    assert.equal(await client.call('DBSIZE'), 3);
    assert.deepEqual(await client.call('KV.POLICY', 'LIST'), [POLICY]);
    await must(client, 'KV.SET', 'cart:added', (await siblingsOf(client, 'cart:added')).context, 'both');
    assert.deepEqual((await siblingsOf(client, 'cart:added')).values, ['both']);
  } finally {
    await client.close();
  }
}

for (const [what, place] of [
  ['a cluster', ofCluster],
  ['one member', ofNode],
] as const) {
  test(`the backup of ${what} is restored into a directory`, async () => {
    const directory = `${place}-restored`;
    await succeeds('restore', place, '--dir', directory);
    const node = await startKvorum({ directory });
    await expectRestored(node.port).finally(() => node.stop());
  });
}

test('the backup of a cluster is restored into a running cluster', async () => {
  const node = await startKvorum({ flags: ['--cluster-enabled', 'yes', ...PATIENT] });
  try {
    await succeeds('restore', ofCluster, '--cluster', `127.0.0.1:${node.port}`);
    await expectRestored(node.port);
  } finally {
    await node.stop();
  }
});
