/** `npm run suite -- full-disks`: an application fills the disks of three real nodes and empties them, three times. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { ArchiverProcess } from '../support/archiver-process.ts';
import { ClusterProcess } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { expectLogErrors } from '../support/log-errors.ts';
import { freePorts } from '../support/machine-process.ts';
import { enterNamespaces } from '../support/namespaces.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { RespError, type RespValue } from '../support/resp-decoder.ts';
import { kvorum } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';

const HELP = `npm run suite -- full-disks [options]
  --disk MB      the size of each file system (default 420)
  --memtable MB  sets memtable-size, and so the reserve (default 64)
  --shards N     of each machine (default 1)
  --rounds N     stops after so many rounds (default 3)
  --no-blobs     keeps large values in the SSTables, whose compactions then exceed the reserve
  --archive      runs an archiver that has stalled
It needs root, and memory for three file systems.`;

const { values } = commandLine(
  HELP,
  {
    options: {
      disk: { type: 'string', default: '420' },
      memtable: { type: 'string', default: '64' },
      shards: { type: 'string', default: '1' },
      rounds: { type: 'string', default: '3' },
      'no-blobs': { type: 'boolean', default: false },
      archive: { type: 'boolean', default: false },
    },
  },
  ['disk', 'memtable', 'shards', 'rounds'],
);
enterNamespaces();
expectLogErrors(/dropped WAL that is not archived yet/, /a compaction failed; will retry.*ENOSPC/);

const NO_ROOM = /^MISCONF Kvorum is currently refusing writes: the disk is full/;
const PIPELINE_BYTES = 2 ** 20;

/** A full disk may find room again when it has flushed, so it counts as full after this long. */
const FULL_MS = 8_000;

/** A round stores values of this size, and then deletes them. */
interface Round {
  readonly name: string;
  readonly valueBytes: number;
  empty(client: RawClient, keys: readonly string[]): Promise<void>;
}

const ROUNDS: readonly Round[] = [
  {
    name: 'DEL of large values, 40 at a time',
    valueBytes: 400_000,
    async empty(client, keys) {
      for (const some of partsOf(keys, 40)) assert.equal(await succeeds(client, 'DEL', ...some), some.length);
    },
  },
  {
    name: 'KV.DELPREFIX of values that are too small for blob files',
    valueBytes: 500,
    async empty(client) {
      await succeeds(client, 'KV.DELPREFIX', 'START', 'junk:');
      await until('the keys are gone', async () => (await client.call('DBSIZE')) === 1, 600_000);
    },
  },
  {
    name: 'FLUSHALL',
    valueBytes: 20_000,
    async empty(client) {
      await succeeds(client, 'FLUSHALL');
    },
  },
];

function partsOf<T>(all: readonly T[], length: number): T[][] {
  return Array.from({ length: Math.ceil(all.length / length) }, (_, i) => all.slice(i * length, (i + 1) * length));
}

/** A value that cannot be compressed, and can be computed again. */
function valueOf(key: string, bytes: number): Buffer {
  return createHash('shake128', { outputLength: bytes }).update(key).digest();
}

async function succeeds(client: RawClient, ...words: readonly Word[]): Promise<RespValue> {
  const reply = await client.call(...words);
  if (reply instanceof RespError) assert.fail(`${String(words[0])}: ${reply.message}`);
  return reply;
}

/** Returns the keys whose writes were acknowledged. */
async function fill(clients: readonly RawClient[], round: number, valueBytes: number): Promise<string[]> {
  const stored: string[] = [];
  for (let turn = 0, storedMs = performance.now(); performance.now() - storedMs < FULL_MS; turn++) {
    const keys = Array.from({ length: Math.ceil(PIPELINE_BYTES / valueBytes) }, (_, i) => `junk:${round}:${turn}:${i}`);
    const client = clients[turn % clients.length] as RawClient;
    const before = stored.length;
    for (const [i, reply] of (
      await client.pipeline(keys.map((key) => ['SET', key, valueOf(key, valueBytes)]))
    ).entries()) {
      if (reply instanceof RespError) assert.match(reply.message, NO_ROOM);
      else stored.push(keys[i] as string);
    }
    if (stored.length > before) storedMs = performance.now();
    else await sleep(500);
  }
  return stored;
}

async function checkValues(client: RawClient, keys: readonly string[], valueBytes: number): Promise<void> {
  for (const some of partsOf(keys, Math.ceil(PIPELINE_BYTES / valueBytes))) {
    const replies = await client.pipeline(some.map((key) => ['GET', key]));
    for (const [i, key] of some.entries()) assert.deepEqual(replies[i], valueOf(key, valueBytes), `${key} is lost`);
  }
}

const shards = Number(values.shards);
const cluster = new ClusterProcess([], {
  flags: [
    '--memtable-size',
    `${values.memtable}mb`,
    '--shards',
    values.shards,
    '--cluster-secret',
    'same',
    ...(values['no-blobs'] ? ['--blob-min-value-size', '0'] : []),
  ],
  async each() {
    const directory = scratch();
    execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${values.disk}m`, 'tmpfs', directory]);
    process.prependOnceListener('exit', () => execFileSync('umount', ['--lazy', directory]));
    return { directory, ownsDirectory: false, port: await freePorts(shards), killAfterMs: 3_600_000 };
  },
});
process.prependOnceListener('exit', (code) => {
  if (code !== 0)
    for (const { address, output } of cluster.nodes) console.error(`${address}:\n${output.slice(-2_500)}`);
});
await cluster.addAlone();
await cluster.add();
await cluster.add();
await cluster.settle(3 * shards);
const clients = await Promise.all(cluster.nodes.map(({ port }) => RawClient.connect({ port, bulk: 'buffer' })));
const [first, second] = clients as [RawClient, RawClient];
const archiver = values.archive ? new ArchiverProcess(cluster.node(0), [scratch()]) : undefined;
await archiver?.catchUp();
archiver?.child.kill('SIGSTOP');

for (const [round, { name, valueBytes, empty }] of ROUNDS.slice(0, Number(values.rounds)).entries()) {
  await succeeds(first, 'RPUSH', 'queue', ...Array.from({ length: 2_000 }, (_, i) => `job ${i}`));
  const keys = await fill(clients, round, valueBytes);
  const status = await kvorum('status', cluster.node(0).address);
  assert.match(status.stdout, /refuses writes: its disk is full/);
  assert.equal(status.code, 1);
  await checkValues(second, keys, valueBytes);
  assert.equal(String(await succeeds(second, 'LPOP', 'queue')), 'job 0');
  await succeeds(first, 'LTRIM', 'queue', -1, -1);
  assert.equal(await succeeds(first, 'EXPIRE', 'queue', 3_600), 1);
  const startMs = performance.now();
  await empty(first, keys);
  for (const [i, client] of clients.entries()) {
    const hasRoom = async (): Promise<boolean> => String(await client.call('INFO')).includes('writes_refused:no');
    await until(() => `node ${i} has room:\n${cluster.node(i).output.slice(-4_000)}`, hasRoom, 300_000);
  }
  await until('writes resume', async () => !((await second.call('SET', 'queue', 'x')) instanceof RespError));
  assert.equal(await succeeds(first, 'DEL', 'queue'), 1);
  assert.equal(await succeeds(first, 'DBSIZE'), 0);
  const [megabytes, seconds] = [(keys.length * valueBytes) / 1e6, (performance.now() - startMs) / 1_000];
  console.log(`${name}: full with ${megabytes.toFixed(0)} MB, and writes resumed after ${seconds.toFixed(0)} s`);
}
assert.ok(cluster.nodes.every(({ running }) => running));
await archiver?.end('SIGKILL');
await Promise.all(clients.map((client) => client.close()));
await cluster.stop();
