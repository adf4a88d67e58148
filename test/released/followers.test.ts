/** Following between releases: in both directions, through an upgrade, and with a released tool. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { assertSame, lines, startFollower, statOf } from '../migration/psync/support.ts';
import { ask, follow, infoOf, owned, restart } from '../migration/replication-support.ts';
import { startCluster } from '../support/cluster-process.ts';
import { needs } from '../support/programs.ts';
import { RawClient } from '../support/raw-client.ts';
import { runProgram } from '../support/redis-process.ts';
import { startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { LAST_RELEASE, releasedMain, releasesFrom } from './release.ts';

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

for (const release of releasesFrom('9acbb08')) {
  const hasSeries = releasesFrom('53a3ffc2').includes(release);
  const writes = ['SET text a', 'JSON.SET document $ 1', ...(hasSeries ? ['TS.ADD series 1 1'] : [])];
  const keys = ['document', ...(hasSeries ? ['series'] : []), 'text'];

  for (const isSource of [false, true]) {
    const name = isSource ? `this release follows ${release}` : `${release} follows this release`;
    test(`${name}, and gets all types although the source cannot reach it`, needs('git history'), async (t) => {
      const [sourceMain, main] = isSource ? [releasedMain(release), undefined] : [undefined, releasedMain(release)];
      // Its connections come from 127.0.0.1, where it does not listen.
      const host = '127.0.0.2';
      const [source, follower] = await Promise.all([
        owned(t, startKvorum({ main: sourceMain })),
        owned(t, startKvorum({ main, host, flags: ['--bind', host] })),
      ]);
      await lines(source, ...writes, 'FT.CREATE names SCHEMA name TEXT');
      const client = await RawClient.connect(follower);
      t.after(() => client.close());
      await client.call('REPLICAOF', '127.0.0.1', source.port);
      await until('it has its copy', async () => /master_link_status:up/.test(String(await client.call('INFO'))));
      assert.deepEqual([...((await client.call('KEYS', '*')) as string[])].sort(), keys);
      // Release 0.3 copies no indexes.
      if (hasSeries) assert.match(String(await client.callRaw('FT._LIST')), /names/);
    });
  }
}

test(
  'a follower of the last release resumes after the upgrade, and the released tool switches back to it',
  needs('git history', 'redis-server'),
  async (t) => {
    const main = releasedMain(LAST_RELEASE);
    const old = await owned(t, startKvorum({ main }));
    await lines(old, 'SET a 1', 'HSET hash field 1');
    const follower = await owned(t, startFollower(old));
    await assertSame(old, follower);
    const source = await restart(t, old);
    await lines(source, 'INCR a', 'HINCRBY hash field 1');
    await assertSame(source, follower);
    assert.deepEqual([await statOf(source, 'sync_full'), await statOf(source, 'sync_partial_ok')], [0, 1]);

    const { code, stderr } = await runProgram(process.execPath, [main, 'cutover', source.address, follower.address]);
    assert.equal(code, 0, stderr);
    assert.equal((await infoOf(await restart(t, source), 'clients'))['paused_actions'], 'write');
  },
);
