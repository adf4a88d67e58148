/** A real Redis follows clusters, shards and linked centres, also over TLS and with large keys. */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { Prng } from '../../sim/prng.ts';
import { startCluster } from '../../support/cluster-process.ts';
import { freePort } from '../../support/free-port.ts';
import { trusted } from '../../support/tls-identity.ts';
import { long } from '../../support/long-tests.ts';
import { startMachine } from '../../support/machine-process.ts';
import { needs } from '../../support/programs.ts';
import { succeeds } from '../../support/run-tool.ts';
import { scratch } from '../../support/scratch.ts';
import { type ServerProcess, startKvorum } from '../../support/server-process.ts';
import { until } from '../../support/until.ts';
import { ask, askAll, infoOf, owned } from '../replication-support.ts';
import { LargeWrites } from './large-writes.ts';
import { runFollowers } from './run.ts';
import { assertSame, breakConnection, startFollower, statOf, untilConfirmed } from './support.ts';

const FLAGS = ['--request-timeout', '30000'];

function writer(seed: number, prefix?: string): (server: ServerProcess) => Promise<unknown> {
  const writes = new LargeWrites(new Prng(seed), 'redis 7', prefix);
  return (server) =>
    askAll(
      server,
      Array.from({ length: 200 }, () => writes.next()),
    );
}

void describe('a follower', needs('redis-server 7.0'), () => {
  void test('of one node has its data after random commands', () =>
    runFollowers({ programs: ['redis-server'], nodes: 1, seed: 1, phases: 3, commands: 4_000, say: () => {} }));

  void test('resumes at another node when its own is killed, and gets a flush', async (t) => {
    const cluster = await startCluster({ nodes: 3, flags: FLAGS });
    t.after(() => cluster.destroy());
    const [first, second] = [cluster.node(0), cluster.node(1)];
    const write = writer(1);
    await write(second);
    await askAll(second, [['FLUSHALL'], ['SELECT', 1], ['SET', 'kept', 1]]);
    const follower = await owned(t, startFollower(first));
    await write(second);
    await assertSame(first, follower);
    await ask(second, 'FLUSHDB');
    await write(second);
    await assertSame(first, follower);
    // The place of a follower is stored once a second.
    const { slave_repl_offset: offset } = await infoOf(follower);
    await until('it has been sent two pings', async () => {
      return Number((await infoOf(follower))['slave_repl_offset']) > Number(offset) + 28;
    });
    await first.kill();
    await write(second);
    await ask(follower, 'REPLICAOF', '127.0.0.1', second.port);
    await assertSame(second, follower);
    assert.deepEqual([await statOf(second, 'sync_full'), await statOf(second, 'sync_partial_ok')], [0, 1]);
  });

  void test('of a machine resumes at any of its shards', long(), async (t) => {
    const machine = await owned(t, startMachine(2, { flags: FLAGS }));
    const write = writer(2);
    const follower = await owned(t, startFollower(machine));
    for (let round = 0; round < 6; round++) {
      await write(machine);
      await assertSame(machine, follower);
      assert.equal((await infoOf(machine))['connected_slaves'], '1');
      assert.match(String(await ask(machine, 'ROLE')), new RegExp(`^master,\\d+,127.0.0.1,${follower.port},\\d+$`));
      await breakConnection(follower);
    }
    assert.equal(await statOf(machine, 'sync_full'), 1);
  });

  void test('goes on while its node becomes a cluster, and another node leaves again', long(), async (t) => {
    const cluster = await startCluster({ nodes: 1, flags: [...FLAGS, '--replicas', '2'] });
    t.after(() => cluster.destroy());
    const [source, write] = [cluster.node(0), writer(3)];
    await askAll(source, [['SET', 'gone', 1], ['FLUSHALL']]);
    const follower = await owned(t, startFollower(source));
    await untilConfirmed(source, follower);
    for (let nodes = 2; nodes <= 3; nodes++) await Promise.all([write(source), cluster.add()]);
    await Promise.all([write(source), cluster.settleAll()]);
    await assertSame(source, follower);
    const leaving = cluster.node(2).address;
    await Promise.all([write(source), succeeds('cluster', 'remove', leaving, '--server', source.address)]);
    await write(cluster.node(1));
    await assertSame(source, follower);
    assert.equal(await statOf(source, 'sync_full'), 1);
  });

  void test('makes a new copy after a restore', long(), async (t) => {
    const cluster = await startCluster({ nodes: 1, flags: [...FLAGS, '--changes-retention', '2'] });
    t.after(() => cluster.destroy());
    const [source, backups] = [cluster.node(0), scratch()];
    const follower = await owned(t, startFollower(source));
    await writer(4)(source);
    await untilConfirmed(source, follower);
    await succeeds('backup', '--server', source.address, backups);
    await ask(source, 'FLUSHALL');
    await assertSame(source, follower);
    await succeeds('restore', backups, '--server', source.address);
    await assertSame(source, follower);
    assert.ok(Number(await ask(follower, 'DBSIZE')) > 0);
  });

  void test('uses TLS and passwords, and is still asked what it holds', async (t) => {
    const directory = scratch();
    const files = Object.entries({ cert: trusted.cert, key: trusted.key, 'ca-cert': trusted.ca }).flatMap(
      ([name, text]) => {
        writeFileSync(join(directory, name), text);
        return [`--tls-${name}-file`, join(directory, name)];
      },
    );
    const port = await freePort();
    const source = await owned(t, startKvorum({ flags: [...files, '--tls-port', String(port)] }));
    await askAll(source, [
      ['SET', 'a', 1],
      ['ACL', 'SETUSER', 'follower', 'on', '>secret', '+psync', '+replconf', '+ping', '%R~*'],
    ]);
    const login = ['--masteruser', 'follower', '--masterauth', 'secret', '--requirepass', 'other'];
    const flags = [...files, '--tls-port', String(await freePort()), '--tls-replication', 'yes', ...login];
    const follower = await owned(t, startFollower({ port }, undefined, { flags }));
    const read = [
      ['AUTH', 'other'],
      ['GET', 'a'],
    ];
    await until('it has the key', async () => (await askAll(follower, read))[1] === '1');
    assert.doesNotMatch(source.output, /could not ask/);
  });

  void test('of a linked centre has the writes of both', long(), async (t) => {
    const start = async (name: string): Promise<ServerProcess> => {
      const centre = await owned(t, startKvorum({ flags: ['--data-centre', name, '--link-secret', 'for-centres'] }));
      await ask(centre, 'KV.POLICY', 'SET', 'n:', 'CONFLICT', 'crdt');
      return centre;
    };
    const [east, west] = [await start('east'), await start('west')];
    const follower = await owned(t, startFollower(east));
    await ask(east, 'KV.LINK', 'ADD', 'west', west.address);
    const [atEast, atWest] = [writer(5, 'n:'), writer(6, 'n:')];
    for (let round = 1; round <= 4; round++) {
      await Promise.all([atEast(east), atWest(west)]);
      await ask(west, 'INCR', 'n:round');
      await until('the centres have the same', async () => (await ask(east, 'GET', 'n:round')) === String(round));
      await assertSame(east, follower);
    }
  });

  void test('gets keys that its node lacks, and that exceed a message and the heap', long(), async (t) => {
    const options = { nodeFlags: ['--max-old-space-size=128'], flags: [...FLAGS, '--replicas', '1'] };
    const cluster = await startCluster({ nodes: 2, ...options });
    t.after(() => cluster.destroy());
    const source = cluster.node(0);
    const random = new Prng(7);
    const fill = async (tag: number): Promise<void> => {
      for (let i = 0; i < 36; i++) {
        const value = random.bytes(1_000_000);
        await askAll(source, [
          ['APPEND', `string{${tag}}`, value],
          ['RPUSH', `list{${tag}}`, value],
        ]);
      }
    };
    const tags = [1, 3];
    for (const tag of tags) await fill(tag);
    const follower = await owned(t, startFollower(source));
    await untilConfirmed(source, follower, 180_000);
    for (const tag of tags) {
      await ask(source, 'RPOPLPUSH', `list{${tag}}`, `list{${tag}}`);
      await ask(source, 'LSET', `list{${tag}}`, 20, random.bytes(20_000_000));
      await untilConfirmed(source, follower);
      const questions = [`GETRANGE string{${tag}} -99 -1`, `LINDEX list{${tag}} 0`, `LLEN list{${tag}}`];
      for (const words of questions.map((line) => line.split(' ')))
        assert.ok((await ask(follower, ...words)) === (await ask(source, ...words)), words.join(' '));
      const length = "return #redis.call('LINDEX', KEYS[1], 20)";
      assert.equal(await ask(follower, 'EVAL', length, 1, `list{${tag}}`), 20_000_000);
    }
  });
});
