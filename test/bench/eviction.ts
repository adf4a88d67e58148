/**
 * Cache use beside redis-server. Each server gets the same Zipfian trace at the same rate: a GET, and a SET if it
 * missed. The rate is fixed because Redis's LRU clock counts whole seconds, so its hit rate depends on the speed.
 */

import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';

import { startNodes } from '../support/cluster-process.ts';
import { commandLine, refuse } from '../support/command-line.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { startRedis } from '../support/redis-process.ts';
import { RespError, type RespValue } from '../support/resp-decoder.ts';
import { type ServerProcess } from '../support/server-process.ts';
import { zipfianKeys } from './fixed-rate-load.ts';
import { cpuUs } from './process-cpu.ts';
import { fixed, machine, markdownTable } from './statistics.ts';
import { PROBE_FLAGS, ticksOf } from './ticks-seen.ts';

const POLICIES = ['lru', 'lfu', 'random'].flatMap((order) => [`allkeys-${order}`, `volatile-${order}`]);

const HELP = `npm run bench -- eviction [options]
  --policies LIST     (default ${POLICIES.join(',')},volatile-ttl); the lrm policies need Redis 8
  --nodes LIST        sizes of Kvorum clusters (default 1,3)
  --megabytes N       maxmemory of redis-server (default 100). Kvorum gets the limit that holds as many keys
  --bytes N           size of a value (default 4000)
  --keys N            distinct keys, as a multiple of those that fit (default 10)
  --requests N        GETs, as a multiple of the keys that fit (default 6); the last third is measured
  --rate N            GETs a second (default 16000)
  --idle-seconds N    measures the disk again after so long without load (default 0)
  --node-flags WORDS  for Node.js, as --node-flags=--cpu-prof
`;

const HEADER = [
  'policy',
  'server',
  'keys',
  'hit rate %',
  'to Redis',
  'stored, % of the limit',
  'longest turn ms',
  'slowest reply ms',
  'CPU µs a GET',
  'disk MiB',
];

const CONNECTIONS = 6;
const PIPELINE = 16;
const SAMPLE_MS = 50;
const MIB = 2 ** 20;

interface Workload {
  /** The number of each requested key. */
  readonly trace: Uint32Array;
  readonly valueBytes: number;
  readonly perSecond: number;
}

interface Measured {
  readonly hitRate: number;
  readonly keys: number;
  /** The lowest and the highest `used_memory` of any node, as shares of `maxmemory`. */
  readonly stored: readonly [number, number];
  readonly slowestMs: number;
  readonly cpuUs: number;
}

/** Values are slices of this, so they do not compress. */
const NOISE = randomBytes(1 << 22);

function keyOf(number: number): string {
  return `page:${String(number).padStart(9, '0')}`;
}

/** Every key expires, long after the run, so that the volatile policies may evict it. */
function setOf(number: number, valueBytes: number): Word[] {
  const start = (number * 4099) % (NOISE.length - valueBytes);
  return ['SET', keyOf(number), NOISE.subarray(start, start + valueBytes), 'EX', 3_600 + (number % 3_600)];
}

async function checked(client: RawClient, commands: readonly (readonly Word[])[]): Promise<RespValue[]> {
  const replies = await client.pipeline(commands);
  const error = replies.find((reply) => reply instanceof RespError);
  if (error !== undefined) throw new Error(`a command failed: ${error.message}`);
  return replies;
}

/** One server, or the nodes of one cluster. */
class Cache {
  readonly processes: readonly ServerProcess[];
  private readonly controls: readonly RawClient[];
  private errors: string[] = [];

  private constructor(processes: readonly ServerProcess[], controls: readonly RawClient[]) {
    this.processes = processes;
    this.controls = controls;
  }

  static async of(processes: readonly ServerProcess[]): Promise<Cache> {
    return new Cache(processes, await Promise.all(processes.map(({ port }) => RawClient.connect({ port }))));
  }

  async stop(): Promise<void> {
    await Promise.all(this.controls.map((client) => client.close()));
    await Promise.all(this.processes.map((process) => process.stop()));
  }

  /** The size of the largest data directory. */
  get diskBytes(): number {
    const sizeOf = ({ directory }: ServerProcess): number =>
      Number.parseInt(execFileSync('du', ['-s', '--block-size=1', directory], { encoding: 'utf8' }), 10);
    return this.processes.reduce((most, process) => Math.max(most, sizeOf(process)), 0);
  }

  /** Returns what one key adds to `used_memory`. Requires: the server is Kvorum, and is empty. */
  async bytesOfKey(valueBytes: number): Promise<number> {
    await checked(this.controls[0] as RawClient, [setOf(0, valueBytes)]);
    await sleep(SAMPLE_MS);
    return (await this.usedBytes()).reduce((most, bytes) => Math.max(most, bytes));
  }

  async measure(policy: string, limitBytes: number, workload: Workload): Promise<Measured> {
    const [first] = this.controls as [RawClient];
    // The server evicts all keys, since FLUSHALL would leave a cluster with background work for every slot.
    await this.configure('allkeys-random', 1);
    while ((await first.call('DBSIZE')) !== 0) await sleep(10 * SAMPLE_MS);
    await this.configure(policy, limitBytes);
    this.errors = [];
    const { trace } = workload;
    const measuredFrom = Math.floor((2 * trace.length) / 3);
    await this.play({ ...workload, trace: trace.subarray(0, measuredFrom) });
    const cpuBefore = this.cpuUs;
    const playing = this.play({ ...workload, trace: trace.subarray(measuredFrom) });
    const over = playing.then(() => true);
    let [lowest, highest] = [Infinity, 0];
    do {
      for (const bytes of await this.usedBytes())
        [lowest, highest] = [Math.min(lowest, bytes), Math.max(highest, bytes)];
    } while (!(await Promise.race([over, sleep(SAMPLE_MS, false)])));
    const { hits, slowestMs } = await playing;
    const requests = trace.length - measuredFrom;
    const perRequestUs = (this.cpuUs - cpuBefore) / requests;
    if (this.errors.length > 0) console.log(`${policy}: ${this.errors.length} errors, such as: ${this.errors[0]}`);
    const keys = Number(await first.call('DBSIZE'));
    const stored = [lowest / limitBytes, highest / limitBytes] as const;
    return { hitRate: hits / requests, keys, stored, slowestMs, cpuUs: perRequestUs };
  }

  private async configure(policy: string, limitBytes: number): Promise<void> {
    const command = ['CONFIG', 'SET', 'maxmemory', limitBytes, 'maxmemory-policy', policy];
    await Promise.all(this.controls.map((client) => checked(client, [command])));
    // A node that has heard that another is full answers OOM until it hears otherwise.
    await sleep(SAMPLE_MS);
  }

  private get cpuUs(): number {
    return this.processes.reduce((sum, { pid }) => sum + cpuUs(pid), 0);
  }

  private async usedBytes(): Promise<number[]> {
    const infos = await Promise.all(this.controls.map((client) => client.call('INFO', 'memory')));
    return infos.map((info) => Number(/^used_memory:(\d+)/m.exec(info as string)?.[1]));
  }

  /** The connections go to all nodes, and each takes the next requests of the trace when they are due. */
  private async play({ trace, valueBytes, perSecond }: Workload): Promise<{ hits: number; slowestMs: number }> {
    const startMs = performance.now();
    const result = { hits: 0, slowestMs: 0 };
    let next = 0;
    const playOne = async (_: unknown, index: number): Promise<void> => {
      const { port } = this.processes[index % this.processes.length] as ServerProcess;
      const client = await RawClient.connect({ port, bulk: 'buffer' });
      const timed = async (commands: readonly (readonly Word[])[]): Promise<RespValue[]> => {
        const sentMs = performance.now();
        const replies = await client.pipeline(commands);
        for (const reply of replies) if (reply instanceof RespError) this.errors.push(reply.message);
        result.slowestMs = Math.max(result.slowestMs, performance.now() - sentMs);
        return replies;
      };
      while (next < trace.length) {
        const earlyMs = startMs + (1_000 * next) / perSecond - performance.now();
        const numbers = [...trace.subarray(next, (next += PIPELINE))];
        if (earlyMs > 0) await sleep(earlyMs);
        const replies = await timed(numbers.map((number) => ['GET', keyOf(number)]));
        const missed = numbers.filter((_number, i) => replies[i] === null);
        result.hits += replies.filter((reply) => reply instanceof Uint8Array).length;
        if (missed.length > 0) await timed(missed.map((number) => setOf(number, valueBytes)));
      }
      await client.close();
    };
    await Promise.all(Array.from({ length: CONNECTIONS }, playOne));
    return result;
  }
}

function cellsOf({ keys, hitRate, stored, slowestMs, cpuUs: us }: Measured, redis: Measured, tickMs: number): string[] {
  return [
    String(keys),
    fixed(100 * hitRate, 1),
    fixed(100 * (hitRate - redis.hitRate), 1),
    stored.map((share) => fixed(100 * share, 1)).join(' to '),
    fixed(tickMs, 1),
    fixed(slowestMs, 0),
    fixed(us, 0),
  ];
}

async function startCache(nodes: number, nodeFlags: readonly string[]): Promise<Cache> {
  const options = { flags: ['--eviction', 'yes'], nodeFlags: [...PROBE_FLAGS, ...nodeFlags] };
  return Cache.of((await startNodes({ ...options, nodes })).nodes);
}

/** Returns the most processor time that one turn of any node's event loop has taken since the last call. */
async function longestTickMs({ processes }: Cache): Promise<number> {
  const seen = await Promise.all(processes.map(ticksOf));
  return seen.reduce((most, { longestMs }) => Math.max(most, longestMs), 0);
}

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(
    HELP,
    {
      args: words,
      options: {
        policies: { type: 'string', default: [...POLICIES, 'volatile-ttl'].join(',') },
        nodes: { type: 'string', default: '1,3' },
        megabytes: { type: 'string', default: '100' },
        bytes: { type: 'string', default: '4000' },
        keys: { type: 'string', default: '10' },
        requests: { type: 'string', default: '6' },
        rate: { type: 'string', default: '16000' },
        'idle-seconds': { type: 'string', default: '0' },
        'node-flags': { type: 'string', default: '' },
      },
    },
    ['megabytes', 'bytes', 'keys', 'requests', 'rate', 'idle-seconds'],
  );
  const sizes = values.nodes.split(',').map(Number);
  if (!sizes.every((nodes) => nodes >= 1 && nodes <= 3)) refuse(`--nodes takes 1, 2 or 3, not '${values.nodes}'`);
  const limitBytes = Number(values.megabytes) * MIB;
  const valueBytes = Number(values.bytes);
  const fitting = Math.ceil(limitBytes / valueBytes);
  const trace = Uint32Array.from(
    { length: fitting * Number(values.requests) },
    zipfianKeys(fitting * Number(values.keys)),
  );
  const workload = { trace, valueBytes, perSecond: Number(values.rate) };
  const idleSeconds = Number(values['idle-seconds']);
  console.log(await machine());

  const results = new Map<string, { readonly redis: Measured; readonly rows: string[][] }>();
  const reference = await Cache.of([await startRedis()]);
  try {
    for (const policy of values.policies.split(',')) {
      const redis = await reference.measure(policy, limitBytes, workload);
      results.set(policy, { redis, rows: [[policy, 'redis-server', ...cellsOf(redis, redis, Number.NaN), '–']] });
    }
  } finally {
    await reference.stop();
  }
  for (const nodes of sizes) {
    const title = nodes === 1 ? 'one node' : `${nodes} nodes`;
    const cache = await startCache(nodes, values['node-flags'].split(' ').filter(Boolean));
    try {
      const keyBytes = await cache.bytesOfKey(valueBytes);
      for (const [policy, { redis, rows }] of results) {
        await longestTickMs(cache);
        const measured = await cache.measure(policy, redis.keys * keyBytes, workload);
        rows.push([
          policy,
          title,
          ...cellsOf(measured, redis, await longestTickMs(cache)),
          fixed(cache.diskBytes / MIB, 0),
        ]);
        console.error(rows.at(-1)?.join(' | '));
      }
      if (idleSeconds === 0) continue;
      await sleep(idleSeconds * 1_000);
      console.log(`${title}: ${fixed(cache.diskBytes / MIB, 0)} MiB on disk after ${idleSeconds} s without load`);
    } finally {
      await cache.stop();
    }
  }
  console.log(
    markdownTable(
      HEADER,
      [...results.values()].flatMap(({ rows }) => rows),
    ),
  );
}
