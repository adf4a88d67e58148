/** A copy that cannot be whole says so. whole.test.ts has the usual cases, and these depend on the circumstances. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { itemsOf } from '../../src/client/replies.ts';
import { startCluster } from '../support/cluster-process.ts';
import { long } from '../support/long-tests.ts';
import { kvorum, succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { startKvorum } from '../support/server-process.ts';
import { ask, follow, owned } from '../migration/replication-support.ts';
import { library, SIBLINGS_POLICY } from './samples.ts';
import { runAll } from './session.ts';

async function reports(what: RegExp, ...words: string[]): Promise<void> {
  const { code, stdout, stderr } = await kvorum(...words);
  assert.match(stdout + stderr, what);
  assert.equal(code, 1);
}

const SIBLINGS = ['apples', 'pears'].map((fruit) => ['KV.SET', 'cart:1', '', fruit]);

const newFile = (): string => join(scratch(), 'dump.rdb');

test('a server with siblings, an index and a function', async (t) => {
  const server = await owned(t, startKvorum({}));
  const backups = scratch();
  const values = async (key: string): Promise<unknown> => itemsOf(await ask(server, 'KV.GET', key))[3];
  await runAll(server, [
    SIBLINGS_POLICY,
    ...SIBLINGS,
    'FT.CREATE carts PREFIX 1 cart: SCHEMA kind TAG',
    library('one'),
  ]);
  await succeeds('backup', '--server', server.address, backups);
  const restore = ['restore', backups, '--server', server.address, '--prefix', 'cart:'];

  await t.test('SAVE succeeds', async () => assert.equal(await ask(server, 'SAVE'), 'OK'));

  await t.test('MIGRATE deletes no sibling', async () => {
    assert.match(String(await ask(server, 'MIGRATE', '127.0.0.1', server.port, 'cart:1', 1, 60_000)), /has siblings/);
    assert.deepEqual(await values('cart:1'), ['pears', 'apples']);
  });

  await t.test('an export reports functions that its user may not read', async () => {
    await runAll(server, ['ACL SETUSER keys on >secret ~* +@all -function']);
    const source = ['--newest-sibling', '--server', server.address, '--user', 'keys', '--pass', 'secret'];
    await reports(/functions are left out: NOPERM.*--partial/, 'export', newFile(), ...source);
    assert.match(await succeeds('export', newFile(), ...source, '--partial'), /^1 keys/);
  });

  await t.test('--prefix writes the newest sibling where no policy keeps them all', async () => {
    await reports(/"old:1" .* lacks some of its 2 siblings/, ...restore, '--rename-prefix', 'old:');
    assert.deepEqual(await values('old:1'), ['pears']);
  });

  await t.test('--prefix adds no sibling to an existing key, and names a missing index', async () => {
    await runAll(server, ['FLUSHALL', 'SET cart:1 figs']);
    await reports(/already existed/, ...restore);
    assert.deepEqual(await values('cart:1'), ['figs']);
    assert.match(await succeeds(...restore, '--replace'), /lacks the index "carts"/);
    assert.deepEqual([await values('cart:1'), await ask(server, 'FT._LIST')], [['pears', 'apples'], []]);
  });
});

test('a node with a part of the keys does not pass for its cluster', long(), async (t) => {
  const cluster = await startCluster({ nodes: 2, flags: ['--replicas', '1', '--request-timeout', '30000'] });
  t.after(() => cluster.destroy());
  const node = cluster.node(0);
  const databases = Array.from({ length: 16 }, (_, database) => database);
  await runAll(
    node,
    databases.flatMap((database) => [`SELECT ${database}`, `SET key${database} value`]),
  );
  const follower = await owned(t, startKvorum({}));
  await follow(follower, node);
  assert.match(await succeeds('compare', node.address, follower.address), /16 keys compared/);
  await runAll(node, [SIBLINGS_POLICY, ...SIBLINGS]);
  for (const each of cluster.nodes)
    assert.match(String(await ask(each, 'MIGRATE', '127.0.0.1', node.port, 'cart:1', 1, 60_000)), /has siblings/);
  await node.kill();
  const source = ['--dir', node.directory, '--newest-sibling'];
  await reports(/only a part of its cluster's keys.*--partial/, 'export', newFile(), ...source);
  assert.match(await succeeds('export', newFile(), ...source, '--partial'), /^[1-9]\d* keys/);
});
