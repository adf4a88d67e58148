/** Followers during an upgrade: a cluster with a released member has none, and a released follower keeps its rounds. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { assertSame, lines, startFollower } from '../migration/psync/support.ts';
import { ask, follow, infoOf, owned } from '../migration/replication-support.ts';
import { startCluster } from '../support/cluster-process.ts';
import { needs } from '../support/programs.ts';
import { startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { releasedMain } from './release.ts';

test('a follower is refused until the last member is upgraded', needs('git history', 'redis-server'), async (t) => {
  const cluster = await startCluster({ nodes: 1 });
  t.after(() => cluster.destroy());
  const source = cluster.node(0);
  const flags = ['--cluster-enabled', 'yes'];
  const old = await owned(t, startKvorum({ main: releasedMain('c29f7863'), flags: [...flags, ...cluster.joining(0)] }));
  await cluster.settle(2);
  await ask(old, 'SET', 'a', '1');
  const follower = await owned(t, startFollower(source));
  await until('it is refused', () => /followers cannot be switched on yet/.test(follower.output));
  old.disown();
  await old.stop();
  await owned(t, startKvorum({ port: old.port, directory: old.directory, ownsDirectory: true, flags }));
  await assertSame(source, follower);
});

test('a released node follows this one in rounds, also with a password of its own', needs('git history'), async (t) => {
  const source = await owned(t, startKvorum());
  await lines(source, 'JSON.SET document $ 1', 'FT.CREATE names SCHEMA name TEXT');
  const old = await owned(t, startKvorum({ main: releasedMain('c29f7863') }));
  await follow(old, source);
  assert.equal((await infoOf(old))['follow_method'], 'rounds');
  assert.deepEqual(await lines(old, 'JSON.GET document', 'FT._LIST'), ['1', ['names']]);

  await lines(old, 'REPLICAOF NO ONE', 'FLUSHALL', 'CONFIG SET requirepass own');
  await lines(old, 'AUTH own', `REPLICAOF 127.0.0.1 ${source.port}`);
  await until('it has the key', async () => (await lines(old, 'AUTH own', 'JSON.GET document'))[1] === '1');
  assert.equal((await infoOf(source, 'stats'))['sync_full'], '0');
});
