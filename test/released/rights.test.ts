/** An upgrade neither takes a right away nor grants one: the default of `acl-keyspace-commands` follows the data. */

import assert from 'node:assert/strict';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { SHARD_PORTS } from '../shards/support.ts';
import { startCluster } from '../support/cluster-process.ts';
import { startMachine } from '../support/machine-process.ts';
import { needs } from '../support/programs.ts';
import { kvorum, succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { KVORUM_MAIN, type ServerProcess, type StartOptions, startKvorum } from '../support/server-process.ts';
import { eventually } from '../support/until.ts';
import { ask, askAll, type At, owned } from '../migration/replication-support.ts';
import { releasedMain } from './release.ts';

const DIRECTIVE = 'acl-keyspace-commands';
const WARNING = /set acl-keyspace-commands/;

type Rule = 'allkeys' | 'patterns';

async function expectRule(node: At, rule: Rule): Promise<void> {
  const [shown, , login, , flush] = await askAll(node, [
    ['CONFIG', 'GET', DIRECTIVE],
    ['ACL', 'SETUSER', 'app', 'on', 'nopass', '~cache:*', '+@all'],
    ['AUTH', 'app', 'any'],
    ['SELECT', 3],
    ['FLUSHDB'],
  ]);
  assert.deepEqual([shown, login], [[DIRECTIVE, rule], 'OK']);
  assert.match(String(flush), rule === 'allkeys' ? /^OK/ : /^NOPERM/);
}

async function withNode(options: StartOptions, use: (node: ServerProcess) => Promise<unknown>): Promise<void> {
  const node = await startKvorum(options);
  await use(node).finally(() => node.stop());
}

async function directoryOf(release: string): Promise<string> {
  const directory = scratch();
  await withNode({ directory, main: releasedMain(release) }, (node) => ask(node, 'SET', 'key', 'value'));
  return directory;
}

for (const [release, rule] of [
  ['9acbb08', 'allkeys'],
  ['53a3ffc2', 'patterns'],
  [undefined, 'patterns'],
] as const) {
  void test(
    `data of ${release ?? 'this release'} has the rule ${rule}, and so have its copies`,
    needs('git history'),
    async () => {
      const [directory, before, after, copy] = [scratch(), scratch(), scratch(), join(scratch(), 'copy')];
      await withNode({ directory, main: release ? releasedMain(release) : KVORUM_MAIN }, async (node) => {
        await ask(node, 'SET', 'key', 'value');
        await succeeds('backup', '--server', node.address, before);
      });
      await succeeds('backup', '--dir', directory, copy);
      await withNode({ directory, flags: ['--save-rdb', 'no'] }, async (node) => {
        await expectRule(node, rule);
        assert.equal(WARNING.test((await kvorum('status', node.address)).stdout), rule === 'allkeys');
        assert.equal(WARNING.test(node.output), rule === 'allkeys');
        await succeeds('backup', '--server', node.address, after);
        await ask(node, 'SAVE');
      });
      const checkpoints = join(directory, 'checkpoints');
      const directories = [directory, copy, join(checkpoints, String(readdirSync(checkpoints)[0]))];
      for (const backup of [before, after]) {
        const target = scratch();
        await succeeds('restore', backup, '--dir', target);
        directories.push(target);
      }
      for (const each of directories) await withNode({ directory: each }, (node) => expectRule(node, rule));
    },
  );
}

void test('the directive ends the warning, and CONFIG REWRITE saves either value', needs('git history'), async () => {
  const options = { directory: await directoryOf('9acbb08'), file: join(scratch(), 'kvorum.conf') };
  writeFileSync(options.file, '');
  await withNode(options, async (node) => {
    for (const rule of ['allkeys', 'patterns'] as const) {
      await ask(node, 'CONFIG', 'SET', DIRECTIVE, rule);
      await expectRule(node, rule);
      assert.match(String(await ask(node, 'INFO')), /^acl_allkeys_inherited:0/m);
    }
    assert.equal(await ask(node, 'CONFIG', 'REWRITE'), 'OK');
  });
  await withNode(options, (node) => expectRule(node, 'patterns'));
});

void test('a new shard has the rule of its machine', needs('git history'), async (context) => {
  const { port } = await owned(context, startMachine(2, { directory: await directoryOf('9acbb08') }));
  for (const shard of [0, 1]) await eventually(() => expectRule({ port: port + SHARD_PORTS + shard }, 'allkeys'));
});

for (const [older, rule] of [
  [0, 'allkeys'],
  [1, 'patterns'],
] as const) {
  void test(
    `a new node has the rule ${rule} if 9acbb08 has ${older === 0 ? 'founded' : 'joined'} its cluster`,
    needs('git history'),
    async (context) => {
      const main = releasedMain('9acbb08');
      const cluster = await startCluster({ nodes: 2, each: (i) => (i === older ? { main } : {}) });
      context.after(() => cluster.destroy());
      await expectRule(cluster.node(1 - older), rule);
      await cluster.node(older).kill();
      assert.deepEqual(await ask(await cluster.restart(1 - older), 'CONFIG', 'GET', DIRECTIVE), [DIRECTIVE, rule]);
    },
  );
}
