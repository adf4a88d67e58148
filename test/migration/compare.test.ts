/** `kvorum compare` covers all the data behind an address, or refuses. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { SHARD_PORT_OFFSET } from '../../src/config/cluster-options.ts';
import { startCluster } from '../support/cluster-process.ts';
import { needs } from '../support/programs.ts';
import { kvorum } from '../support/run-tool.ts';
import { startKvorum } from '../support/server-process.ts';
import { ask, askAll, assignSlots, type At, meet, owned, SlotMove, startClusterNode } from './replication-support.ts';
import { long } from '../support/long-tests.ts';

/** The exit code and everything that was printed, except progress. */
async function compare(source: At, target: At, ...flags: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await kvorum('compare', `:${source.port}`, `:${target.port}`, ...flags);
  return `${stdout}${stderr.replaceAll(/^comparing: .*\n/gm, '')}exit ${code}`;
}

test('a Redis Cluster is compared with all its masters, on either side', needs('redis-server'), async (context) => {
  const [first, second, node] = await Promise.all([
    owned(context, startClusterNode()),
    owned(context, startClusterNode()),
    owned(context, startKvorum()),
  ]);
  await assignSlots([first, second]);
  await meet([first, second]);
  for (const server of [first, node]) await ask(server, 'SET', 'b', 1);
  await ask(second, 'SET', 'a', 1);
  await askAll(node, [
    ['SELECT', 3],
    ['SET', Buffer.from('line\n\x9b', 'latin1'), 1],
  ]);
  const [from, to] = await Promise.all([compare(first, node), compare(node, first)]);
  assert.match(from, /key "a" of database 0 is missing in the target\n[^]*2 differ\nexit 1$/);
  assert.match(to, /key "a" of database 0 is only in the target\n[^]*2 differ\nexit 1$/);
  assert.ok(to.includes(String.raw`key "line\n\u009b" of database 3 is missing in the target`), to);
  assert.match(await compare(first, node, '--match', 'b'), /1 keys compared, 0 differ among the chosen keys\nexit 0$/);
  const exported = await kvorum('export', join(node.directory, 'all.rdb'), '--from', `:${first.port}`);
  assert.match(exported.stdout, /^2 keys/);

  await askAll(node, [['FLUSHALL'], ['MSET', 'a', 1, 'b', 1]]);
  assert.match(await compare(second, node), /2 keys compared, 0 differ\nexit 0$/);
  await ask(second, 'FUNCTION', 'LOAD', "#!lua name=lib\nredis.register_function('f', function() return 1 end)");
  assert.match(await compare(first, node), /the function library lib is missing[^]*exit 1$/);

  await new SlotMove(0, first, second).begin();
  assert.match(await compare(first, node), /^kvorum compare: the cluster of \S+ is moving slots.*\nexit 1$/);
  await second.kill();
  assert.match(await compare(first, node), /^kvorum compare: .*\nexit 1$/);
});

test('a node of Kvorum stands for its whole cluster, also at its shard port', long(), async (context) => {
  const started = startCluster({ nodes: 2, flags: ['--replicas', '1'] });
  const [cluster, empty] = await Promise.all([started, owned(context, startKvorum())]);
  context.after(() => cluster.stop());
  // Each database has one key, so each node has no copy of some of them.
  const databases = [0, 1, 2, 3, 4, 5];
  await askAll(
    cluster.node(0),
    databases.flatMap((n) => [
      ['SELECT', n],
      ['SET', `key:${n}`, n],
    ]),
  );
  const ports = [cluster.node(0).port, cluster.node(1).port, cluster.node(0).port + SHARD_PORT_OFFSET];
  for (const output of await Promise.all(ports.map((port) => compare({ port }, empty)))) {
    assert.match(output, /6 keys compared, 6 differ\nexit 1$/);
  }
});
