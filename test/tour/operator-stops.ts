/** The features that an operator uses. They work on the data that the application's stops have left. */

import assert from 'node:assert/strict';
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { ConsoleClient } from '../console/console-client.ts';
import { startMachine } from '../support/machine-process.ts';
import { startRedis } from '../support/redis-process.ts';
import { succeeds } from '../support/run-tool.ts';
import { ArchiverProcess, momentNow } from '../support/archiver-process.ts';
import { scratch } from '../support/scratch.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { eventually, until } from '../support/until.ts';
import { CLIENT_TLS, type Stops, type Tour } from './tour.ts';

const SAMPLE = `
  MGET greeting to cart:1 => [hello! 300 plums]
  LLEN large:list => 2000
  STRLEN large:string => 300003
  JSON.GET doc => {"n":[1,7]}
  FCALL read 1 lua:a => 5
  FT.SEARCH items run NOCONTENT => [1 item:1]`;

async function beside(starting: Promise<ServerProcess>, visit: (other: ServerProcess) => Promise<void>): Promise<void> {
  const other = await starting;
  await visit(other).finally(() => other.stop());
}

/** Requires: redis-server is installed, and the tour's servers are still empty. */
export function migrateFromRedis(tour: Tour): Promise<void> {
  return beside(startRedis({ flags: ['--bind', '127.0.0.1', '--repl-diskless-sync-delay', '0'] }), async (redis) => {
    const source = await tour.connect(redis);
    const follower = tour.cluster.node(0);
    await tour.play('INCR migrated => 1', source);
    await tour.play(`REPLICAOF ${redis.host} ${redis.port} => OK`, await tour.connect(follower));
    await tour.soon('INFO replication => …master_link_status:up…', await tour.connect(follower));
    await tour.play('INCR migrated => 2', source);
    await succeeds('cutover', redis.address, follower.address);
    await tour.play('INCR migrated => 3');
  });
}

export const OPERATOR_STOPS: Stops = {
  async 'status, metrics and the console'({ cluster, ports }) {
    const { address } = cluster.node(0);
    assert.ok((await eventually(() => succeeds('status', address))).includes(address));
    assert.match(await (await fetch(`http://127.0.0.1:${ports.metrics}/metrics`)).text(), /^kvorum_\w+ [1-9]/m);
    const page = await new ConsoleClient(`https://127.0.0.1:${ports.console}`, CLIENT_TLS).logIn('default', '');
    assert.equal((await page.send('GET', '/')).status, 200);
    assert.equal(await page.call(['STRLEN', 'greeting']), 6);
  },

  async diagnosis(tour) {
    const inCluster = (reply: string): string => (tour.isCluster ? reply : '-ERR …');
    await tour.play(`
      CLUSTER KEYSLOT greeting => 12714
      KV.HOTKEYS => […]
      KV.UNTAGGED => ${inCluster('[]')}
      KV.LEDGER RESET => OK
      KV.MEMBERS => ${inCluster('[[…alive…] […alive…] […alive…]]')}
      KV.RING => ${inCluster('[[member 1 slots [0 16383] …]')}
      KV.EXPLAIN GET greeting => ${inCluster('[…slot 12714 …hello!…]')}
      KV.REPAIR START 12714 => ${inCluster('OK')}
      KV.REBALANCE STATUS => ${inCluster('[state idle …slots-left 0 …]')}`);
  },

  async 'backup and restore'(tour) {
    const { address, port } = tour.cluster.node(0);
    const [backup, directory] = [scratch(), scratch()];
    const key = tour.isCluster ? ['--encryption-key-command', `echo ${'5a'.repeat(32)}`] : [];
    await succeeds('backup', ...(tour.isCluster ? ['--cluster', address] : ['--port', String(port)]), backup, ...key);
    await succeeds('restore', backup, '--dir', directory, ...key);
    await succeeds('check', directory);
    // A standalone server's backup comes back on a machine with shards, and a cluster's on a standalone server.
    await beside(tour.isCluster ? startKvorum({ directory }) : startMachine(2, { directory }), async (restored) => {
      await tour.soon(SAMPLE, await tour.connect(restored));
    });
  },

  async 'point-in-time recovery'(tour) {
    const [node, target] = [tour.cluster.node(0), scratch()];
    const archiver = new ArchiverProcess(node, [target]);
    try {
      await archiver.catchUp();
      await tour.play('SET past:1 right => OK');
      const moment = await momentNow();
      await tour.play('SET past:1 wrong => OK');
      await archiver.catchUp();
      await succeeds('restore', target, '--at', moment, '--server', node.address, '--prefix', 'past:', '--replace');
      await tour.play('GETDEL past:1 => right');
    } finally {
      await archiver.end();
    }
    await eventually(() => succeeds('backup', '--stop', '--server', node.address));
  },

  async 'export and import'(tour) {
    const { address } = tour.cluster.node(0);
    const file = join(scratch(), 'dump.rdb');
    await succeeds('export', file, '--from', address, '--for', 'redis8');
    await tour.play('DEL large:list large:string => 2');
    await succeeds('import', file, '--to', address, '--match', 'large:*', '--replace');
    await tour.soon(SAMPLE);
  },

  async 'a crash and a restart'(tour) {
    const { cluster, isCluster } = tour;
    const last = cluster.nodes.length - 1;
    await tour.play('SET latest before => OK');
    await cluster.node(last).kill();
    if (isCluster) await tour.play('SET latest meanwhile => OK');
    const client = await tour.connect(await cluster.restart(last));
    await tour.soon(`KV.WITH one GET latest => ${isCluster ? 'meanwhile' : 'before'}${SAMPLE}`, client);
  },

  async 'events and past metrics'(tour) {
    await tour.soon(`
      KV.EVENTS KIND backup => [events [[time … kind backup …missing []]
      KV.HISTORY POINTS 1 => [start …commands-per-second …missing []]`);
    const printed = await eventually(() => succeeds('events', '--server', tour.cluster.node(0).address));
    assert.match(printed, /KV\.POLICY SET cart:[^]*did not record a clean stop/);
    for (const { address } of tour.cluster.nodes) assert.ok(printed.includes(`  ${address}  `), address);
  },

  async 'linked centres'(tour) {
    await beside(startKvorum({ flags: ['--data-centre', 'west', '--link-secret', 'shared'] }), async (server) => {
      const west = await tour.connect(server);
      await tour.play('KV.POLICY SET cart: CONFLICT SIBLINGS => OK', west);
      await tour.play('KV.POLICY SET likes: CONFLICT CRDT => OK\nINCRBY likes:1 20 => 20', west);
      await tour.play(`
        KV.POLICY SET likes: CONFLICT CRDT => OK
        INCRBY likes:1 22 => 22
        KV.LINK ADD west ${server.address} => OK`);
      await tour.soon('GET likes:1 => 42');
      await tour.soon('GET likes:1 => 42', west);
    });
    await tour.play('KV.LINK FORGET west => OK');
  },

  async 'deleting by prefix'(tour) {
    await tour.play('MSET gone:1 a gone:2 b => OK\nKV.DELPREFIX START gone: => OK\nSET gone:2 later => OK');
    await tour.soon('KV.DELPREFIX STATUS => [[prefix gone: database 0 state done …]]');
    await tour.play('KEYS gone:* => [gone:2]');
  },

  async 'the change feed'(tour) {
    await tour.play('KV.POLICY SET fed: CHANGES => OK\nSET fed:1 news => OK\nKV.CHANGES START PREFIX fed: => …');
    const line = [
      'changes',
      '--server',
      tour.cluster.node(0).address,
      '--prefix',
      'fed:',
      '--copy',
      '--values',
      '--no-follow',
    ];
    assert.match(await eventually(() => succeeds(...line)), /"key":"fed:1".*"value":"news"/);
    await tour.play('KV.POLICY DEL fed: => 1');
  },

  async eviction(tour) {
    await tour.play('KV.POLICY SET cache: EVICTABLE => OK\nMSET cache:1 a cache:2 b => OK');
    await tour.configure('eviction yes maxmemory-policy allkeys-lru maxmemory 1');
    await tour.soon('EXISTS cache:1 cache:2 => 0').finally(() => tour.configure('eviction no maxmemory 0'));
    await tour.play(SAMPLE);
  },

  async 'adding a node'(tour) {
    const { cluster } = tour;
    if (!tour.isCluster) await cluster.restart(0, { flags: ['--cluster-enabled', 'yes'] });
    const added = await cluster.addAlone(['--cluster-enabled', 'yes']);
    await succeeds('cluster', 'add', added.address, '--via', cluster.node(0).address);
    await cluster.settleAll();
    await tour.soon(SAMPLE, await tour.connect(added));
  },

  async 'a lost disk'(tour) {
    const { cluster } = tour;
    // One of two nodes is no majority.
    if (cluster.nodes.length < 3) return;
    const last = cluster.nodes.length - 1;
    const { directory } = cluster.node(last);
    await cluster.node(last).kill();
    for (const name of readdirSync(directory)) rmSync(join(directory, name), { recursive: true });
    const node = await cluster.restart(last, { flags: cluster.joining(0) });
    await until('it has replaced its former self', async () => node.output.includes('replaced a dead member'));
    await cluster.settleAll();
    await tour.soon(SAMPLE, await tour.connect(node));
  },
};
