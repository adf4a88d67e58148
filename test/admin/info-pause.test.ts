/** INFO says when the writes that began before CLIENT PAUSE have ended. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ask, askAll, type At, infoOf, owned } from '../migration/replication-support.ts';
import { startCluster } from '../support/cluster-process.ts';
import { startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';

async function inProgress(server: At): Promise<string | undefined> {
  return (await infoOf(server, 'clients'))['paused_writes_in_progress'];
}

void test('a write that waits for other nodes is in progress, and one that is paused or blocked is not', async (context) => {
  const cluster = await startCluster({ nodes: 2, flags: ['--request-timeout', '60000'] });
  context.after(() => cluster.destroy());
  const [node, other] = [cluster.node(0), cluster.node(1)];
  const blocked = ask(node, 'BLPOP', 'list', 0);
  await until('the pop waits', async () => (await infoOf(node, 'clients'))['blocked_clients'] === '1');
  assert.equal((await infoOf(node, 'clients'))['paused_actions'], 'none');

  other.signal('SIGSTOP');
  const early = ask(node, 'INCR', 'n');
  await until('the write has begun', async () => String(await ask(node, 'CLIENT', 'LIST')).includes('cmd=incr'));
  await ask(node, 'CLIENT', 'PAUSE', 600_000, 'WRITE');
  assert.equal((await infoOf(node, 'clients'))['paused_actions'], 'write');
  assert.equal(await inProgress(node), '1');
  other.signal('SIGCONT');
  assert.equal(await early, 1);

  const late = ask(node, 'RPUSH', 'list', 'a');
  await until('the late write waits', async () => (await infoOf(node, 'clients'))['blocked_clients'] === '2');
  assert.equal(await inProgress(node), '0');
  await ask(node, 'CLIENT', 'UNPAUSE');
  assert.deepEqual([await late, await blocked], [1, ['list', 'a']]);
});

void test('a long write of a standalone server is in progress until it has taken effect', async (context) => {
  const server = await owned(context, startKvorum());
  const members = (from: number): number[] => Array.from({ length: 10_000 }, (_, i) => from * 10_000 + i);
  await askAll(
    server,
    Array.from({ length: 10 }, (_, i) => ['SADD', 'set', ...members(i)]),
  );
  const long = ask(server, 'SUNIONSTORE', 'copy', 'set');
  const isListed = async (): Promise<boolean> =>
    String(await ask(server, 'CLIENT', 'LIST')).includes('cmd=sunionstore');
  await until('the write has begun', async () => (await isListed()) || (await ask(server, 'EXISTS', 'copy')) === 1);
  await ask(server, 'CLIENT', 'PAUSE', 600_000, 'WRITE');
  await until('no write is in progress', async () => (await inProgress(server)) === '0');
  assert.match((await infoOf(server, 'commandstats'))['cmdstat_sunionstore'] ?? '', /^calls=1,/);
  assert.equal(await long, 100_000);
});
