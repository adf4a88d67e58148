/** A release without stored features can take over until one is used, and is refused afterwards. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { LmdbManifest } from '../../src/engine/manifest/lmdb.ts';
import { FEATURES_VALUE, LARGE_STORE } from '../../src/engine/manifest/manifest.ts';
import { NodeDisk } from '../../src/env/disk.ts';
import { runProgram } from '../support/redis-process.ts';
import { needs } from '../support/programs.ts';
import { KVORUM_MAIN, type ServerProcess, type StartOptions, startKvorum } from '../support/server-process.ts';
import { isSettled, startCluster } from '../support/cluster-process.ts';
import { eventually, until } from '../support/until.ts';
import { optionsFor, releasedMain } from './release.ts';

const LONG = 'x'.repeat(5_000);
const old = (): string => releasedMain('f7e18b6');

async function withNode(options: StartOptions, use: (client: Redis, node: ServerProcess) => Promise<void>) {
  const node = await startKvorum(options);
  const client = new Redis({ host: '127.0.0.1', port: node.port });
  try {
    await use(client, node);
  } finally {
    client.disconnect();
    await node.stop();
  }
}

void test(
  'preserve-downgrade keeps a directory readable; a feature locks the release out',
  needs('git history'),
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'kvorum-features-'));
    t.after(() => rmSync(directory, { recursive: true, force: true }));
    await withNode({ directory, flags: ['--preserve-downgrade', 'yes'] }, async (client) => {
      await client.append('log', LONG);
      await client.append('log', LONG);
      await assert.rejects(client.call('JSON.SET', 'doc', '$', '1'), /preserve-downgrade is set/);
    });
    await withNode({ directory, main: old() }, async (client) => assert.equal(await client.get('log'), LONG + LONG));
    await withNode({ directory }, async (client) => {
      await client.append('log', LONG);
      assert.match(await client.info('everything'), /^stored_features:string-pieces\r$/m);
    });
    await assert.rejects(startKvorum({ directory, main: old() }), /unknown format version 2/);
  },
);

void test(
  '9acbb08 refuses a directory and a backup with large-store, and says why',
  needs('git history'),
  async (t) => {
    const root = mkdtempSync(join(tmpdir(), 'kvorum-features-'));
    t.after(() => rmSync(root, { recursive: true, force: true }));
    const [directory, place, main] = [join(root, 'data'), join(root, 'backups'), releasedMain('9acbb08')];
    await withNode({ directory, main }, async (client) => assert.equal(await client.set('key', 'value'), 'OK'));
    const manifest = LmdbManifest.open(new NodeDisk(), directory);
    await manifest.setValue(FEATURES_VALUE, Buffer.from(LARGE_STORE));
    await manifest.close();
    await assert.rejects(startKvorum({ directory, main }), /this directory needs a later release/);
    await withNode({ directory }, async (client, { address }) => {
      assert.equal(await client.get('key'), 'value');
      assert.equal((await runProgram(process.execPath, [KVORUM_MAIN, 'backup', '--cluster', address, place])).code, 0);
      const { stdout, stderr } = await runProgram(process.execPath, [main, 'restore', place, '--cluster', address]);
      assert.match(stdout + stderr, /made by a newer release/);
    });
  },
);

void test('deleting by prefix waits until the member of 9acbb08 is upgraded', optionsFor('9acbb08'), async (t) => {
  const main = releasedMain('9acbb08');
  const cluster = await startCluster({ nodes: 2, each: (i) => (i === 1 ? { main } : {}) });
  const client = new Redis({ host: '127.0.0.1', port: cluster.node(0).port });
  t.after(() => {
    client.disconnect();
    return cluster.destroy();
  });
  await client.mset('p:1', 'v', 'p:2', 'v', 'other', 'v');
  const start = (): Promise<unknown> => client.call('KV.DELPREFIX', 'START', 'p:');
  await assert.rejects(start(), /prefix-deletion cannot be switched on yet/);
  assert.equal(await client.dbsize(), 3);
  await cluster.restart(1, { main: KVORUM_MAIN });
  await eventually(start);
  await eventually(async () => assert.deepEqual(await client.keys('*'), ['other']));
  await assert.rejects(cluster.restart(1), /later release/);
});

void test('a member of an earlier release holds a feature back', needs('git history'), async () => {
  await withNode({ flags: ['--cluster-enabled', 'yes'] }, async (client, { port }) => {
    await withNode({ flags: ['--join', `127.0.0.1:${port}`], main: old() }, async () => {
      while (!(await client.cluster('INFO')).includes('cluster_known_nodes:2')) await sleep(20);
      const refused = /the feature json cannot be switched on yet: .*the member 127.0.0.1:\d+/;
      await assert.rejects(client.call('JSON.SET', 'doc', '$', '1'), refused);
      await assert.rejects(
        client.call('KV.POLICY', 'SET', 'k', 'ORDERED'),
        /ordered-prefixes cannot be switched on yet/,
      );
      await assert.rejects(client.call('BF.ADD', 'b', 'a'), /sketches cannot be switched on yet/);
      await assert.rejects(client.call('VADD', 'v', 'VALUES', 1, 1, 'a'), /vector-sets cannot be switched on yet/);
      await assert.rejects(client.call('KV.POLICY', 'SET', 'k', 'CHANGES'), /change-feed cannot be switched on yet/);
      await assert.rejects(client.call('TS.ADD', 't', 1, 1), /time-series cannot be switched on yet/);
      assert.deepEqual(await client.call('TS.QUERYINDEX', 'a=b'), []);
      await assert.rejects(client.call('KV.DELPREFIX', 'START', 'k'), /prefix-deletion cannot be switched on yet/);
      assert.deepEqual(await client.call('KV.DELPREFIX', 'STATUS'), []);
    });
  });
});

void test(
  'beside an earlier release, a newer command or option is refused or right',
  needs('git history'),
  async () => {
    await withNode({ flags: ['--cluster-enabled', 'yes'] }, async (client, { port }) => {
      await withNode({ flags: ['--join', `127.0.0.1:${port}`], main: old() }, async () => {
        await until('both nodes have their slots', () => isSettled({ port }, 2), 120_000);
        for (const key of 'abcdefgh') {
          await assert.rejects(client.call('ARSET', key, 0, 'v'), /arrays cannot be switched on yet|release|upgrade/);
          await client.geoadd(`{${key}}g`, 1, 1, 'in', 9, 9, 'out');
          for (const [line, right] of [
            [`HSETEX ${key} XX FIELDS 1 f v`, '0'],
            [`ZSCAN {${key}}g 0 MATCH in NOSCORES`, '0,in'],
            [`GEOSEARCHSTORE {${key}}s {${key}}g BYPOLYGON 3 0 0 6 0 0 7`, '1'],
          ] as const) {
            const [name = '', ...words] = line.split(' ');
            assert.match(
              await client.call(name, words).then(String, String),
              new RegExp(`^${right}$|^ReplyError: ERR`),
            );
          }
          assert.equal(await client.exists(key), 0);
        }
      });
    });
  },
);

void test('a cluster that uses a feature does not admit an earlier release', needs('git history'), async () => {
  await withNode({ flags: ['--cluster-enabled', 'yes'] }, async (client, node) => {
    assert.equal(await client.call('JSON.SET', 'doc', '$', '1'), 'OK');
    await withNode({ flags: ['--cluster-enabled', 'yes'], main: old() }, async (other) => {
      await assert.rejects(other.cluster('MEET', '127.0.0.1', node.port), /uses the feature json/);
      assert.match(await client.cluster('INFO'), /cluster_known_nodes:1\r/);
    });
  });
});

void test(
  'an index of 9acbb08 keeps its format under preserve-downgrade, and is converted afterwards',
  needs('git history'),
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'kvorum-features-'));
    t.after(() => rmSync(directory, { recursive: true, force: true }));
    const main = releasedMain('9acbb08');
    const flags = ['--preserve-downgrade', 'yes', '--index-backfill-rate', '200'];
    let count = 0;
    const addAndCount = async (client: Redis): Promise<void> => {
      await client.hset(`doc:${count}`, 'body', 'red running shoes', 'name', `n${count++}`);
      const reply = (await client.call('FT.SEARCH', 'idx', '"running shoes"', 'LIMIT', 0, 0)) as unknown[];
      assert.equal(reply[reply.indexOf('total_results') + 1], count);
    };
    await withNode({ directory, main }, async (client) => {
      await client.call('FT.CREATE', 'idx', 'SCHEMA', 'body', 'TEXT', 'name', 'TAG');
      for (let i = 0; i < 100; i++) await addAndCount(client);
    });
    await withNode({ directory, flags }, async (client) => {
      await client.call('FT.SYNUPDATE', 'idx', 'group', 'red', 'crimson');
      await sleep(1_500);
      await addAndCount(client);
    });
    await withNode({ directory, main }, addAndCount);
    await withNode({ directory, flags }, async (client) => {
      await client.config('SET', 'preserve-downgrade', 'no');
      for (let plan = ''; !plan.includes('stored values'); await sleep(50)) {
        assert.ok(count < 1_000, 'the index is converted');
        await addAndCount(client);
        plan = String(await client.call('FT.EXPLAIN', 'idx', '*', 'WITHACCESS', 'SORTBY', 'name'));
        assert.doesNotMatch(plan, /SCAN/);
      }
      await addAndCount(client);
    });
    await assert.rejects(startKvorum({ directory, main }), /search-segments/);
  },
);
