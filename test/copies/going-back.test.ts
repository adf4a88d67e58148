/** The recipe "To go back completely" of docs/point-in-time.md. */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { ArchiverProcess, momentNow } from '../support/archiver-process.ts';
import { startCluster } from '../support/cluster-process.ts';
import { long } from '../support/long-tests.ts';
import { kvorum, succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { startKvorum } from '../support/server-process.ts';
import { askAll, owned } from '../migration/replication-support.ts';
import { library } from './samples.ts';
import { runAll } from './session.ts';

const QUESTIONS = [
  'KV.POLICY LIST',
  'ACL LIST',
  'FUNCTION LIST',
  'FCALL later 0',
  'FT._LIST',
  'GET order:1',
  'AUTH later secret',
].map((line) => line.split(' '));

for (const nodes of [1, 3]) {
  test(
    `--exact removes later policies, users, functions and indexes from a cluster of ${nodes}`,
    long(nodes === 1),
    async (t) => {
      const cluster = await startCluster({ nodes, flags: ['--request-timeout', '30000'] });
      t.after(() => cluster.destroy());
      const [node, backups] = [cluster.node(0), scratch()];
      await runAll(node, ['KV.POLICY SET cache: TTL 777000', 'SET order:1 paid']);
      const archiver = new ArchiverProcess(node, [backups]);
      t.after(() => archiver.end('SIGKILL'));
      await archiver.catchUp();
      const before = await askAll(node, QUESTIONS);
      const restore = ['restore', backups, '--at', await momentNow(), '--server', node.address];
      await runAll(node, [
        'KV.POLICY SET cache: TTL 1',
        'KV.POLICY SET order: TTL 60000',
        'ACL SETUSER later on >secret',
        library('later'),
        'FLUSHALL',
      ]);
      await archiver.catchUp();

      assert.match(await succeeds(...restore), /the policy of "?order:"? is not in the backup/);
      assert.deepEqual(
        await askAll(node, [
          ['FCALL', 'later', 0],
          ['AUTH', 'later', 'secret'],
        ]),
        [1, 'OK'],
      );

      await runAll(node, ['FLUSHALL', 'FT.CREATE later SCHEMA kind TAG']);
      assert.doesNotMatch(await succeeds(...restore, '--exact'), /not in the backup/);
      for (const each of cluster.nodes) assert.deepEqual(await askAll(each, QUESTIONS), before);
      assert.equal(await runAll(node, ['SET order:2 paid', 'TTL order:2']), -1);

      await archiver.catchUp();
      const { stdout } = await kvorum('status', '--server', node.address);
      assert.match(stdout, /the archive has \d+ gap.*that of a restore/);
      assert.doesNotMatch(stdout, /PROBLEM the archive has/);
    },
  );
}

test('the configured users apply again after --exact has removed the stored ones', async (t) => {
  const [backups, file] = [scratch(), join(scratch(), 'users.acl')];
  await succeeds('backup', '--server', (await owned(t, startKvorum({}))).address, backups);
  writeFileSync(file, 'user default on >secret ~* &* +@all\n');
  const node = await owned(t, startKvorum({ flags: ['--cluster-enabled', 'yes', '--aclfile', file] }));
  await runAll(node, ['AUTH secret', 'ACL SETUSER later on']);
  await succeeds('restore', backups, '--server', node.address, '--pass', 'secret', '--exact');
  assert.match(String(await askAll(node, [['GET', 'k']])), /^NOAUTH/);
  assert.deepEqual(await runAll(node, ['AUTH secret', 'ACL SETUSER next on', 'ACL USERS']), ['default', 'next']);
  assert.match(String(await askAll(node, [['GET', 'k']])), /^NOAUTH/);
});
