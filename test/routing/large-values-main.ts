/**
 * Checks values above the size of a bus message on real nodes: `npm run suite -- large-values [--nodes 5]
 * [--megabytes 100]`. All commands go to a node that is no replica of the first key, if there is one. Exits with 1 at the
 * first wrong reply.
 */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

import { startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { RespError, RespSimple } from '../support/resp-decoder.ts';
import { type ServerProcess } from '../support/server-process.ts';

const HELP = `npm run suite -- large-values [options]
  --nodes N        size of the cluster (default 5)
  --megabytes N    size of the values (default 100)
  --flags WORDS    further flags for the nodes
`;

const MAIN = fileURLToPath(new URL('../../src/main.js', import.meta.url));
const MEMBER_BYTES = 10_000;
const REPAIR_TIMEOUT_MS = 300_000;

const { values } = commandLine(
  HELP,
  {
    options: {
      nodes: { type: 'string', default: '5' },
      megabytes: { type: 'string', default: '100' },
      flags: { type: 'string', default: '' },
    },
  },
  ['nodes', 'megabytes'],
);

function shown(reply: unknown): unknown {
  if (Array.isArray(reply)) return reply.map(shown);
  if (reply instanceof RespSimple) return reply.text;
  if (reply instanceof RespError) return reply.message;
  if (!(reply instanceof Uint8Array)) return reply;
  return `${reply.length} bytes, SHA-1 ${createHash('sha1').update(reply).digest('hex')}`;
}

/** Sends the commands, and compares the last reply. */
async function check(client: RawClient, commands: readonly (readonly Word[])[], expected: unknown): Promise<void> {
  const startMs = performance.now();
  const reply = (await client.pipeline(commands)).at(-1);
  const text = commands.map((words) => words.filter((word) => !(word instanceof Uint8Array)).join(' ')).join('; ');
  assert.deepEqual(shown(reply), shown(expected), text);
  console.log(`${Math.round(performance.now() - startMs)} ms\t${text.slice(0, 110)}`);
}

function connectTo({ port }: ServerProcess): Promise<RawClient> {
  return RawClient.connect({ port, bulk: 'buffer' });
}

async function checkStrings(client: RawClient, value: Buffer): Promise<void> {
  const one = (words: readonly Word[], expected: unknown): Promise<void> => check(client, [words], expected);
  await one(['SET', 'a', value], 'OK');
  await one(['GET', 'a'], value);
  await one(['APPEND', 'a', value], 2 * value.length);
  await one(['GETRANGE', 'a', 7, -8], Buffer.concat([value, value]).subarray(7, -7));
  await one(['KV.WITH', 'one', 'SET', 'a', value], 'OK');
  await one(['COPY', 'a', 'b'], 1);
  await one(['RENAME', 'b', 'c'], 'OK');
  await one(['MGET', 'a', 'b', 'c'], [value, null, value]);
  await one(['RESTORE', 'b', 0, (await client.call('DUMP', 'a')) as Buffer], 'OK');
  await one(['GETDEL', 'b'], value);
  await check(
    client,
    [['MULTI'], ['SETRANGE', 'c', 5, value], ['STRLEN', 'a'], ['EXEC']],
    [value.length + 5, value.length],
  );
  const script = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('RENAME', KEYS[1], KEYS[2])";
  await one(['EVAL', script, 2, 'b', 'c', value], 'OK');
  await one(['GET', 'c'], value);
  await one(['DEL', 'b', 'c'], 1);
}

async function checkCollections(client: RawClient, value: Buffer): Promise<void> {
  const one = (words: readonly Word[], expected: unknown): Promise<void> => check(client, [words], expected);
  const count = value.length / MEMBER_BYTES;
  const items = Array.from({ length: count }, (_, i) => value.subarray(i * MEMBER_BYTES, (i + 1) * MEMBER_BYTES));
  await one(['RPUSH', 'list', ...items], count);
  await one(['RENAME', 'list', 'renamed'], 'OK');
  await one(['SORT', 'renamed', 'BY', 'nosort', 'STORE', 'stored'], count);
  await one(['LINDEX', 'stored', -1], items.at(-1));
  await one(['DEL', 'renamed', 'stored'], 2);
  const refusal = 'ERR an element of a collection in a cluster must be smaller than 31 MiB; nothing was changed';
  await one(['HSET', 'hash', 'field', Buffer.alloc(32 * 1024 * 1024, 1)], refusal);
}

/** Exports the key `a` and imports it again. */
async function checkImport(client: RawClient, { port }: ServerProcess, value: Buffer): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-large-'));
  const kvorum = (...words: string[]): Promise<unknown> => promisify(execFile)(process.execPath, [MAIN, ...words]);
  try {
    await kvorum('export', join(directory, 'dump.rdb'), '--from', `127.0.0.1:${port}`);
    await check(client, [['DEL', 'a']], 1);
    await kvorum('import', join(directory, 'dump.rdb'), '--to', `127.0.0.1:${port}`);
  } finally {
    rmSync(directory, { recursive: true });
  }
  await check(client, [['GET', 'a']], value);
}

/** Returns the nodes with the replicas of the key `a` first. */
async function byReplicas(nodes: readonly ServerProcess[]): Promise<ServerProcess[]> {
  const ask = async ({ port }: ServerProcess, ...words: string[]): Promise<string> => {
    const client = await RawClient.connect({ port });
    const reply = (await client.callRaw(...words)).toString();
    await client.close();
    return reply;
  };
  const explained = await ask(nodes[0] as ServerProcess, 'KV.EXPLAIN', 'STRLEN', 'a');
  const ids = await Promise.all(nodes.map((node) => ask(node, 'CLUSTER', 'MYID')));
  const replicas = nodes.filter((_, i) => explained.includes(ids[i] as string));
  return [...new Set([...replicas, ...nodes])];
}

const flags = values.flags.split(' ').filter((word) => word !== '');
const cluster = await startCluster({ nodes: Number(values.nodes), flags });
try {
  const nodes = await byReplicas(cluster.nodes);
  const [down, entry] = [nodes[0], nodes.at(-1)] as [ServerProcess, ServerProcess];
  const client = await connectTo(entry);
  const value = randomBytes(1e6 * Number(values.megabytes));
  await checkStrings(client, value);
  await checkCollections(client, value);
  await checkImport(client, entry, value);

  console.log('a replica is killed');
  await down.kill();
  value.reverse();
  await check(client, [['SET', 'a', value]], 'OK');
  const again = await cluster.restart(cluster.nodes.indexOf(down));
  const late = await connectTo(again);
  const deadlineMs = performance.now() + REPAIR_TIMEOUT_MS;
  while (shown(await late.call('KV.WITH', 'one', 'GETRANGE', 'a', 0, 15)) !== shown(value.subarray(0, 16))) {
    assert.ok(performance.now() < deadlineMs, 'the replica that was down gets the value');
    await sleep(500);
  }
  await check(late, [['KV.WITH', 'all', 'GET', 'a']], value);
  await Promise.all([client.close(), late.close()]);
} finally {
  await cluster.stop();
}
