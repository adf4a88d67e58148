/**
 * How copies heal at three nodes, one thing after another: what it costs to compare equal replicas, and replicas that
 * differ in a thousand keys; a damaged table under load; a node whose disk is lost; and how space returns when
 * everything is deleted.
 *
 * Bytes are those of the loopback interface, so nothing else should use it; what idle nodes send and use is taken off.
 */

import {
  closeSync,
  fstatSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
  statSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { Engine } from '../../src/engine/engine.ts';
import { LmdbManifest } from '../../src/engine/manifest/lmdb.ts';
import { createNodeEnv } from '../../src/env/node-env.ts';
import { silentLog } from '../../src/env/env.ts';
import { RECOUNT } from '../../src/keyspace/rows/recount.ts';
import { headKey } from '../../src/keyspace/rows/row-key.ts';
import { isSettled, startCluster, type ClusterProcess } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { type ServerProcess } from '../support/server-process.ts';
import { cpuUs } from './process-cpu.ts';
import { fixed, machine, quantile } from './statistics.ts';

const HELP = `npm run bench -- repair [options]
  --keys N         keys (default 1000000)
  --bytes N        size of a key with its value (default 100)
  --only LIST      of equal,damaged,differing,wiped,deleted (default all)
`;

const BATCH = 200;
const CONNECTIONS = 4;
const IDLE_MS = 5_000;
/** Long enough that the end of what came before does not pass for the usual. */
const USUAL_MS = 30_000;
const DIFFERING = 1_000;
const WAIT_MS = 10 * 60_000;
/** What keys and numbers take of the bytes. */
const NAME_BYTES = 10;

const keyOf = (i: number): string => `key:${String(i).padStart(12, '0')}`;

/** Sends a command for each number below `keys`, at all nodes, again where it fails. */
async function forAll(nodes: readonly ServerProcess[], keys: number, command: (i: number) => string[]): Promise<void> {
  let next = 0;
  const work = async (port: number): Promise<void> => {
    const client = await RawClient.connect({ port });
    while (next < keys) {
      const from = next;
      next = Math.min(keys, from + BATCH);
      let open = Array.from({ length: next - from }, (_, i) => from + i);
      while (open.length > 0) {
        const replies = await client.pipeline(open.map(command));
        open = open.filter((_, at) => replies[at] instanceof RespError);
      }
    }
    await client.close();
  };
  await Promise.all(nodes.flatMap(({ port }) => Array.from({ length: CONNECTIONS }, () => work(port))));
}

async function ask({ port }: ServerProcess, ...words: string[]): Promise<string> {
  const client = await RawClient.connect({ port });
  const reply = await client.call(...words);
  await client.close();
  return reply instanceof RespError ? `-${reply.message}` : String(reply);
}

async function info(node: ServerProcess, field: string): Promise<number> {
  const line = (await ask(node, 'INFO', 'everything')).split('\r\n').find((each) => each.startsWith(`${field}:`));
  return Number(line?.slice(field.length + 1) ?? NaN);
}

async function until(what: string, isSo: () => Promise<boolean>): Promise<number> {
  const began = performance.now();
  while (!(await isSo())) {
    if (performance.now() - began > WAIT_MS) throw new Error(`not within ${WAIT_MS / 60_000} minutes: ${what}`);
    await sleep(1_000);
  }
  return (performance.now() - began) / 1000;
}

const isWhole = async (nodes: readonly ServerProcess[]): Promise<boolean> => {
  for (const node of nodes) if ((await info(node, 'rows_to_copy')) !== 0) return false;
  return true;
};

/** Bytes that the loopback interface has sent. */
function loopbackBytes(): number {
  const line = /^\s*lo:(.*)$/m.exec(readFileSync('/proc/net/dev', 'latin1'))?.[1] ?? '';
  return Number(line.trim().split(/\s+/)[8]);
}

const mebibytes = (bytes: number): string => `${fixed(bytes / 2 ** 20, 2)} MiB`;

async function tellAll(nodes: readonly ServerProcess[], word: 'PAUSE' | 'RESUME'): Promise<void> {
  for (const node of nodes) await ask(node, 'KV.REPAIR', word);
}

/** Has one node compare all its rows with the other replicas; what that took beyond what idle nodes take. */
async function compare(nodes: readonly ServerProcess[], node: ServerProcess): Promise<string> {
  const used = (): { bytes: number; us: number } => ({
    bytes: loopbackBytes(),
    us: nodes.reduce((sum, each) => sum + cpuUs(each.pid), 0),
  });
  // Nothing else is compared meanwhile; START lets this one go on.
  await tellAll(nodes, 'PAUSE');
  for (const each of nodes) await until('the hash trees', async () => (await info(each, 'trees_to_build')) === 0);
  const differed = await info(node, 'rows_differed');
  const first = used();
  await sleep(IDLE_MS);
  const idle = used();
  await ask(node, 'KV.REPAIR', 'START');
  const isDone = async (): Promise<boolean> => !/asked-percent,\d/.test(await ask(node, 'KV.REPAIR', 'STATUS'));
  const seconds = await until('the comparison', async () => (await isDone()) && (await isWhole(nodes)));
  const after = used();
  const share = (seconds * 1000) / IDLE_MS;
  const bytes = after.bytes - idle.bytes - share * (idle.bytes - first.bytes);
  const us = after.us - idle.us - share * (idle.us - first.us);
  const found = (await info(node, 'rows_differed')) - differed;
  await tellAll(nodes, 'RESUME');
  return `${found} rows differ, ${mebibytes(bytes)}, ${fixed(Math.max(0, us) / 1e6, 2)} s of CPU at all nodes, ${fixed(seconds, 1)} s`;
}

/** Clients that read and write known values until they are stopped. */
class Load {
  readonly latencies: number[] = [];
  errors = 0;
  wrong = 0;
  private isOver = false;
  private readonly running: Promise<unknown>;
  private readonly filler: string;

  constructor(nodes: readonly ServerProcess[], keys: number, filler: string) {
    this.filler = filler;
    this.running = Promise.all(nodes.map(({ port }, part) => this.work(port, part, nodes.length, keys)));
  }

  private async work(port: number, part: number, parts: number, keys: number): Promise<void> {
    const client = await RawClient.connect({ port });
    while (!this.isOver) {
      const i = Math.floor((Math.random() * keys) / parts) * parts + part;
      const began = performance.now();
      const isRead = Math.random() < 0.8;
      const reply = isRead
        ? await client.call('GET', keyOf(i))
        : await client.call('SET', keyOf(i), `${i}:${this.filler}`);
      this.latencies.push(performance.now() - began);
      if (reply instanceof RespError) this.errors++;
      else if (isRead && String(reply) !== `${i}:${this.filler}`) this.wrong++;
    }
    await client.close();
  }

  async stop(): Promise<string> {
    this.isOver = true;
    await this.running;
    const sorted = this.latencies.sort((a, b) => a - b);
    const p99 = quantile(sorted, 0.99);
    return `${sorted.length} requests, ${this.errors} errors, ${this.wrong} wrong values, p99 ${fixed(p99, 1)} ms`;
  }
}

async function restart(
  cluster: ClusterProcess,
  index: number,
  meanwhile: (directory: string) => Promise<void>,
): Promise<void> {
  await cluster.restart(index, { flags: cluster.joining(0) }, () => meanwhile(cluster.node(index).directory));
}

/** One replica loses keys without a trace, as by a fault of its disk or of the program. */
async function dropKeys(directory: string, keys: number): Promise<void> {
  const env = createNodeEnv({ log: silentLog });
  const engine = await Engine.open({
    ...env,
    directory,
    openManifest: (path) => LmdbManifest.open(env.disk, path),
    onFatal: (error) => {
      throw error;
    },
  });
  const batch = engine.newBatch();
  for (let i = 0; i < DIFFERING; i++) batch.delete(headKey(0, Buffer.from(keyOf(Math.floor((i * keys) / DIFFERING)))));
  engine.write(batch);
  await engine.setValue('trees', new Uint8Array(0));
  await engine.setValue(RECOUNT, Uint8Array.of(1));
  await engine.close();
}

function damageLargestTable(directory: string): void {
  const tables = readdirSync(directory).filter((name) => name.endsWith('.sst'));
  const [largest] = tables.map((name) => join(directory, name)).sort((a, b) => statSync(b).size - statSync(a).size);
  const file = openSync(largest as string, 'r+');
  const { size } = fstatSync(file);
  const byte = new Uint8Array(1);
  for (const part of [0.2, 0.4, 0.6]) {
    readSync(file, byte, 0, 1, Math.floor(size * part));
    byte[0] = (byte[0] as number) ^ 4;
    writeSync(file, byte, 0, 1, Math.floor(size * part));
  }
  closeSync(file);
}

/** Keys that stay when all others are deleted. */
const REST = 1_000;

/** Milliseconds for a SCAN over everything. */
async function scanMs({ port }: ServerProcess): Promise<number> {
  const client = await RawClient.connect({ port });
  const began = performance.now();
  let found = 0;
  for (let cursor = '0', isFirst = true; isFirst || cursor !== '0'; isFirst = false) {
    const reply = await client.call('SCAN', cursor, 'COUNT', '1000');
    if (!Array.isArray(reply)) throw new Error(`SCAN: ${String(reply)}`);
    cursor = String(reply[0]);
    found += (reply[1] as unknown[]).length;
  }
  await client.close();
  if (found !== REST) throw new Error(`SCAN has found ${found} keys, not ${REST}`);
  return performance.now() - began;
}

const folderBytes = (nodes: readonly ServerProcess[]): number[] =>
  nodes.map(({ directory }) =>
    readdirSync(directory).reduce(
      (sum, name) => sum + (statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0),
      0,
    ),
  );

/** Deletes all keys, and waits for the space. */
async function deleteAll(nodes: readonly ServerProcess[], keys: number, scanBeforeMs: number): Promise<string> {
  const before = folderBytes(nodes);
  let began = performance.now();
  await forAll(nodes, keys, (i) => ['DEL', keyOf(i)]);
  const deletedS = (performance.now() - began) / 1000;
  began = performance.now();
  const part = (): number => Math.max(...folderBytes(nodes).map((bytes, i) => bytes / (before[i] as number)));
  await until('the space is free', () => Promise.resolve(part() < 0.05)).catch(() => undefined);
  const seconds = (performance.now() - began) / 1000;
  // The last deleted rows take little space, but are in the way of a walk.
  const node = nodes[0] as ServerProcess;
  await until('the last are removed', async () => (await info(node, 'rows_purged')) >= keys).catch(() => undefined);
  await sleep(USUAL_MS);
  const scanS = (performance.now() - began) / 1000;
  const scanAfterMs = await scanMs(node);
  return (
    `deleted in ${fixed(deletedS, 0)} s; ${fixed(seconds, 0)} s later the folders have at most ${fixed(100 * part(), 1)} % of ` +
    `${before.map(mebibytes).join(', ')}; after ${fixed(scanS, 0)} s SCAN over ${REST} keys ${fixed(scanAfterMs, 0)} ms, in a fresh cluster ${fixed(scanBeforeMs, 0)}`
  );
}

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(HELP, {
    args: words,
    options: {
      keys: { type: 'string', default: '1000000' },
      bytes: { type: 'string', default: '100' },
      only: { type: 'string' },
    },
  });
  const keys = Number(values.keys);
  const filler = 'x'.repeat(Math.max(0, Number(values.bytes) - NAME_BYTES));
  const isWanted = (phase: string): boolean => values.only === undefined || values.only.split(',').includes(phase);
  console.log(`${await machine()}\n${keys} keys of ${values.bytes} bytes at three nodes`);
  const cluster = await startCluster({ nodes: 3 });
  const { nodes } = cluster;
  try {
    await forAll(nodes, REST, (i) => ['SET', `rest:${i}`, filler]);
    const scanFreshMs = await scanMs(cluster.node(0));
    let began = performance.now();
    const set = (i: number): string[] => ['SET', keyOf(i), `${i}:${filler}`];
    await forAll(nodes, keys, set);
    await until('all rows at all nodes', () => isWhole(nodes));
    console.log(`written in ${fixed((performance.now() - began) / 1000, 0)} s`);
    // Compactions of what was written would pass for the cost of what follows.
    await sleep(USUAL_MS);
    if (isWanted('equal')) console.log(`equal owners compared: ${await compare(nodes, cluster.node(0))}`);
    if (isWanted('damaged')) {
      const before = new Load(nodes, keys, filler);
      await sleep(IDLE_MS);
      console.log(`before a table is damaged: ${await before.stop()}`);
      // Into tables.
      await ask(cluster.node(2), 'SAVE');
      await restart(cluster, 2, async (directory) => {
        // What SAVE has left would pass for space that a deletion does not free.
        for (const name of ['checkpoints', 'dump.rdb']) rmSync(join(directory, name), { recursive: true });
        damageLargestTable(directory);
      });
      const load = new Load(nodes, keys, filler);
      await forAll([cluster.node(2)], keys, (i) => ['KV.WITH', 'one', 'EXISTS', keyOf(i)]);
      const seconds = await until('a healed table', async () => (await info(cluster.node(2), 'tables_healed')) > 0);
      await until('all rows at all nodes', () => isWhole(nodes));
      console.log(
        `three bits of a table flipped: healed ${fixed(seconds, 0)} s after all was read; ${await load.stop()}`,
      );
    }
    if (isWanted('differing')) {
      await tellAll(nodes, 'PAUSE');
      await restart(cluster, 1, (directory) => dropKeys(directory, keys));
      await tellAll(nodes, 'PAUSE');
      await cluster.settle(3);
      await sleep(IDLE_MS);
      console.log(`${DIFFERING} keys missing at one owner: ${await compare(nodes, cluster.node(0))}`);
    }
    if (isWanted('wiped')) {
      const before = new Load(nodes.slice(0, 2), keys, filler);
      await sleep(USUAL_MS);
      console.log(`before a disk is lost: ${await before.stop()}`);
      const identity = await ask(cluster.node(2), 'CLUSTER', 'MYID');
      await cluster.node(2).kill();
      const load = new Load(nodes.slice(0, 2), keys, filler);
      began = performance.now();
      await restart(cluster, 2, async (directory) => {
        for (const name of readdirSync(directory)) rmSync(join(directory, name), { recursive: true });
        // It may be gone between two tries.
        await until('the lost node is forgotten', async () =>
          /^OK|Unknown node/.test(await ask(cluster.node(0), 'CLUSTER', 'FORGET', identity)),
        );
      });
      const hasMoved = (node: ServerProcess): Promise<boolean> => isSettled({ port: node.port }, nodes.length);
      const startedS = (performance.now() - began) / 1000;
      await until('the slots are at their owners', async () => (await Promise.all(nodes.map(hasMoved))).every(Boolean));
      console.log(
        `the new node serves after ${fixed(startedS, 0)} s, has its slots after ${fixed((performance.now() - began) / 1000, 0)} s`,
      );
      await until('all rows at all nodes', () => isWhole(nodes));
      console.log(
        `a lost disk is full again after ${fixed((performance.now() - began) / 1000, 0)} s; ${await load.stop()}`,
      );
    }
    if (isWanted('deleted')) console.log(`all keys ${await deleteAll(nodes, keys, scanFreshMs)}`);
  } finally {
    await cluster.stop();
  }
}
