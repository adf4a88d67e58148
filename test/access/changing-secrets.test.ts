/** The recipe of docs/security.md changes the password and the cluster secret of real nodes under load. */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { releasedMain } from '../released/release.ts';
import { CheckedLoad } from '../support/checked-load.ts';
import { ClusterProcess } from '../support/cluster-process.ts';
import { long } from '../support/long-tests.ts';
import { freePorts } from '../support/machine-process.ts';
import { needs } from '../support/programs.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError, RespSimple, type RespValue } from '../support/resp-decoder.ts';
import { kvorum, succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { type Address, KVORUM_MAIN, startKvorum } from '../support/server-process.ts';
import { eventually, until } from '../support/until.ts';

const OLD = { requirepass: 'old-word', 'cluster-secret': 'old-secret' };
const NEW = { requirepass: 'new-word', 'cluster-secret': 'new-secret' };
const BOTH = { ...NEW, 'requirepass-previous': OLD.requirepass, 'cluster-secret-previous': OLD['cluster-secret'] };
const ONLY_NEW = { 'requirepass-previous': '', 'cluster-secret-previous': '' };

function fileWith(directives: Record<string, string>): string {
  const path = join(scratch(), 'kvorum.conf');
  const lines = Object.entries(directives).map(([name, value]) => `${name} ${value}\n`);
  writeFileSync(path, lines.join(''));
  return path;
}

async function loggedIn({ port }: Address, password: string): Promise<RawClient> {
  const client = await RawClient.connect({ port });
  const reply = await client.call('AUTH', password);
  if (!(reply instanceof RespError)) return client;
  await client.close();
  throw new Error(reply.message);
}

async function ask(node: Address, password: string, ...words: readonly string[]): Promise<RespValue> {
  const client = await loggedIn(node, password);
  const reply = await client.call(...words).finally(() => client.close());
  return reply instanceof RespSimple ? reply.text : reply;
}

async function configure(node: Address, password: string, directives: Record<string, string>): Promise<void> {
  assert.equal(await ask(node, password, 'CONFIG', 'SET', ...Object.entries(directives).flat()), 'OK');
  assert.equal(await ask(node, NEW.requirepass, 'CONFIG', 'REWRITE'), 'OK');
}

test('a previous password counts beside the present one, and only then', async (context) => {
  const node = await startKvorum({ file: fileWith(BOTH) });
  context.after(() => node.stop());
  const call = (...words: readonly string[]): Promise<RespValue> => ask(node, OLD.requirepass, ...words);
  assert.equal(JSON.stringify(await call('ACL', 'LIST')).match(/#[0-9a-f]{64}/g)?.length, 2);
  assert.equal(await call('ACL', 'SETUSER', 'default', '-keys'), 'OK');
  await assert.rejects(loggedIn(node, ''), /WRONGPASS/);
  assert.equal(await call('CONFIG', 'SET', 'requirepass-previous', ''), 'OK');
  await assert.rejects(call('PING'), /WRONGPASS/);
  await assert.rejects(loggedIn(node, ''), /WRONGPASS/);
  assert.equal(await ask(node, NEW.requirepass, 'PING'), 'PONG');
});

const skip = long().skip || needs('git history').skip;

test('secrets change under load, with shards and beside release 0.5', { skip }, async (context) => {
  const cluster = new ClusterProcess([], {
    each: async (i) => ({
      file: fileWith(i < 3 ? OLD : NEW),
      ...(i === 1 && { port: await freePorts(2), flags: ['--shards', '2'] }),
      ...(i === 2 && { main: releasedMain('c29f7863') }),
    }),
  });
  context.after(() => cluster.destroy());
  let password = OLD.requirepass;
  const settle = async (members: number): Promise<void> => {
    await eventually(() => succeeds('status', cluster.node(0).address, '--pass', password));
    const fields = [`known_nodes:${members}`, 'state:ok', 'slots_moving:0', 'slots_short_of_replicas:0'];
    for (const node of cluster.nodes) {
      await eventually(async () => {
        const info = JSON.stringify([await ask(node, password, 'CLUSTER', 'INFO'), await ask(node, password, 'INFO')]);
        for (const field of [...fields, 'rows_to_copy:0']) assert.ok(info.includes(`${field}\\r`), field);
      });
    }
  };
  await cluster.addAlone();
  for (let i = 1; i < 3; i++) await cluster.add();
  await settle(4);

  const refusedLogins: string[] = [];
  const connect = (i: number) => (): Promise<RawClient> =>
    loggedIn(cluster.node(i), password).catch((error: Error) => {
      if (error.message.includes('WRONGPASS')) refusedLogins.push(`node ${i}`);
      throw error;
    });
  const load = new CheckedLoad([0, 1, 1, 2].map(connect));
  context.after(() => load.stop());
  await load.progress();

  // Open connections outlive a change, so each restart makes the nodes prove their secrets again.
  const restart = async (i: number, changes = {}): Promise<void> => {
    await cluster.restart(i, changes);
    await settle(4);
    await load.progress();
  };
  await configure(cluster.node(0), password, BOTH);
  await restart(0);
  await configure(cluster.node(1), password, BOTH);
  await restart(2);
  await restart(2, { main: KVORUM_MAIN, file: fileWith(BOTH) });
  password = NEW.requirepass;
  for (const node of cluster.nodes) await configure(node, password, ONLY_NEW);
  await restart(0);
  await cluster.add();
  await settle(5);
  await load.progress();

  for (const node of cluster.nodes) {
    assert.equal((await kvorum('status', node.address, '--pass', OLD.requirepass)).code, 1);
    assert.match(JSON.stringify(await ask(node, password, 'CONFIG', 'SET', 'cluster-secret', '')), /needs a restart/);
  }
  const outsider = await startKvorum({ file: fileWith(OLD), flags: cluster.joining(1) });
  context.after(() => outsider.stop());
  await until('the old secret is refused', () => outsider.output.includes('different cluster secrets'));

  await load.stop();
  assert.deepEqual([...load.errors, ...refusedLogins], []);
  await load.audit(await loggedIn(cluster.node(3), password));
});
