/**
 * Part of `npm run check -- restore`: whatever a server stores besides plain keys survives every pairing of a backup and a restore,
 * between a standalone server, a machine with shards and a cluster.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { isSettled, startCluster } from '../support/cluster-process.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { succeeds } from '../support/run-tool.ts';
import { startKvorum } from '../support/server-process.ts';

const PATIENT = ['--request-timeout', '30000'];

const root = mkdtempSync(join(tmpdir(), 'kvorum-pairings-'));
after(() => rmSync(root, { recursive: true, force: true }));

const WRITES: Word[][] = [
  ['KV.POLICY', 'SET', 'cart:', 'CONFLICT', 'siblings'],
  ['KV.POLICY', 'SET', 'likes:', 'CONFLICT', 'crdt'],
  ['KV.POLICY', 'SET', 'cache:', 'EVICTABLE'],
  ['KV.POLICY', 'SET', '', 'ORDERED'],
  ['ACL', 'SETUSER', 'reader', 'on', '>secret', '~bike:*', '+@read'],
  ['FUNCTION', 'LOAD', "#!lua name=l\nredis.register_function('twice', function(k, a) return 2 * a[1] end)"],
  ['FT.CREATE', 'bikes', 'PREFIX', 1, 'bike:', 'STOPWORDS', 1, 'red', 'SCHEMA', 'about', 'TEXT'],
  ['FT.ALTER', 'bikes', 'SCHEMA', 'ADD', 'price', 'NUMERIC'],
  ['FT.ALIASADD', 'cycles', 'bikes'],
  ['FT.SYNUPDATE', 'bikes', 'speed', 'fast', 'quick'],
  ['HSET', 'bike:1', 'about', 'fast and red', 'price', 5],
  ['KV.SET', 'cart:1', '', 'apples'],
  ['KV.SET', 'cart:1', '', 'pears'],
  ['INCRBY', 'likes:1', 5],
];

const READS: Word[][] = [
  ['ACL', 'GETUSER', 'reader'],
  ['FCALL', 'twice', 0, 21],
  ['FT.SYNDUMP', 'bikes'],
  ['FT.SEARCH', 'cycles', 'quick @price:[5 5]', 'NOCONTENT'],
  ['GET', 'likes:1'],
  ['DBSIZE'],
  ['KV.RANGE', '-', '+'],
];

interface Running {
  readonly port: number;
  stop(): Promise<unknown>;
}

async function startShards(directory?: string): Promise<Running> {
  const flags = ['--shards', '2', ...PATIENT];
  const machine = await startKvorum(directory === undefined ? { flags } : { flags, directory });
  while (!(await isSettled({ port: machine.port }, 2))) await sleep(100);
  return machine;
}

async function startThree(): Promise<Running> {
  const cluster = await startCluster({ nodes: 3, flags: PATIENT });
  return { port: cluster.node(0).port, stop: () => cluster.stop() };
}

async function repliesTo(port: number, commands: readonly Word[][]): Promise<unknown[]> {
  const client = await RawClient.connect({ port });
  const replies: unknown[] = [];
  for (const words of commands) replies.push(await client.call(...words));
  await client.close();
  assert.deepEqual(
    replies.filter((reply) => reply instanceof RespError),
    [],
  );
  return replies;
}

async function contentsOf(port: number): Promise<unknown[]> {
  const [policies, siblings] = (await repliesTo(port, [
    ['KV.POLICY', 'LIST'],
    ['KV.GET', 'cart:1'],
  ])) as [string[][], unknown[]];
  return [policies.map(String).sort(), siblings[3], ...(await repliesTo(port, READS))];
}

async function intoDirectory(place: string, start: (directory: string) => Promise<Running>): Promise<Running> {
  const directory = mkdtempSync(join(root, 'restored-'));
  await succeeds('restore', place, '--dir', directory);
  return start(directory);
}

async function intoRunning(place: string, target: Running): Promise<Running> {
  await succeeds('restore', place, '--cluster', `127.0.0.1:${target.port}`);
  return target;
}

const SOURCES: Record<string, () => Promise<Running>> = {
  'a standalone server': () => startKvorum({}),
  shards: () => startShards(),
  'a cluster': startThree,
};

const TARGETS: Record<string, (place: string) => Promise<Running>> = {
  'a standalone server': (place) => intoDirectory(place, (directory) => startKvorum({ directory })),
  'a directory for shards': (place) => intoDirectory(place, startShards),
  'running shards': async (place) => intoRunning(place, await startShards()),
  'a running cluster': async (place) => intoRunning(place, await startThree()),
};

for (const [from, start] of Object.entries(SOURCES)) {
  test(`a backup of ${from}`, async (t) => {
    const place = mkdtempSync(join(root, 'backup-'));
    const source = await start();
    let expected: unknown[];
    try {
      await repliesTo(source.port, WRITES);
      expected = await contentsOf(source.port);
      assert.deepEqual(expected[5], [1, 'bike:1']);
      await succeeds('backup', '--cluster', `127.0.0.1:${source.port}`, place);
    } finally {
      await source.stop();
    }
    for (const [into, restore] of Object.entries(TARGETS)) {
      await t.test(`is restored into ${into}`, async () => {
        const target = await restore(place);
        try {
          assert.deepEqual(await contentsOf(target.port), expected);
          await repliesTo(target.port, [['KV.SET', 'cart:1', '', 'plums']]);
        } finally {
          await target.stop();
        }
      });
    }
  });
}
