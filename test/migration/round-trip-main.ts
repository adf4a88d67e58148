/**
 * `npm run suite -- round-trip [options]`: Sidekiq, BullMQ and a counter move from redis-server to three nodes and back, as
 * docs/migration.md says. Every acknowledged job must be done, the counter must never go back, and Redis must end up with
 * all other keys.
 */

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { type QueueLoad, startLoad } from '../nemesis/queue-load.ts';
import { startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { describeMissing } from '../support/programs.ts';
import { RawClient } from '../support/raw-client.ts';
import { until } from '../support/until.ts';
import { followerAt, startCutover } from './cutover-support.ts';
import { ask, type At, infoOf, startSource } from './replication-support.ts';
import { Switchboard } from './switchboard.ts';

const HELP = `npm run suite -- round-trip [options]
  --keys N      other keys, of 100 bytes each (default 100000)
  --rate N      jobs a second of each library (default 50)
  --sample N    keys that each cut-over compares (default 1000)
`;

const { values } = commandLine(
  HELP,
  {
    options: {
      keys: { type: 'string', default: '100000' },
      rate: { type: 'string', default: '50' },
      sample: { type: 'string', default: '1000' },
    },
  },
  ['keys', 'rate', 'sample'],
);
const missing = describeMissing(['redis-server', 'sidekiq']);
if (missing !== undefined) throw new Error(`this suite needs ${missing}`);

const KEYS = Number(values.keys);
const COPY_PATIENCE_MS = 1_800_000;
/** The load runs for this long before and after each cut-over. */
const STEADY_MS = 5_000;
const COUNTER_MS = 10;

/** Runs `write` over and over, and notes when it succeeds. */
class Writer {
  readonly name: string;
  readonly acknowledged: number[] = [];
  /** The longest time between two acknowledgements. */
  longestMs = 0;
  private isStopped = false;
  private readonly running: Promise<void>;

  constructor(name: string, everyMs: number, write: (id: number) => Promise<unknown>) {
    this.name = name;
    this.running = this.run(everyMs, write);
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await this.running;
  }

  private async run(everyMs: number, write: (id: number) => Promise<unknown>): Promise<void> {
    for (let id = 1, lastMs = performance.now(); !this.isStopped; id++) {
      const next = sleep(everyMs);
      try {
        await write(id);
        this.acknowledged.push(id);
        this.longestMs = Math.max(this.longestMs, performance.now() - lastMs);
        lastMs = performance.now();
      } catch {
        // A write that was refused, or got no reply, need not survive.
      }
      await next;
    }
  }
}

/** A client that reconnects at once, so its pause is that of the servers. A lost increment makes a reply repeat. */
class Counter {
  value = 0;
  setbacks = 0;
  private readonly at: At;
  private client: RawClient | undefined = undefined;

  constructor(at: At) {
    this.at = at;
  }

  async increment(): Promise<void> {
    this.client ??= await RawClient.connect({ port: this.at.port });
    const reply = await this.client.call('INCR', 'counter').catch(() => (this.client = undefined));
    if (typeof reply !== 'number') throw new Error('the counter was not incremented');
    if (reply <= this.value) this.setbacks++;
    this.value = reply;
  }
}

/** Runs a Lua statement for each `key` and `value` of the other data, and returns the sum of `n`. */
async function forEachKey(redis: At, statement: string): Promise<number> {
  const script = `local n = 0
    for i = tonumber(ARGV[1]), tonumber(ARGV[2]) - 1 do
      local key, value = 'key:' .. i, string.rep(redis.sha1hex(i), 3):sub(1, 100)
      ${statement}
    end
    return n`;
  let sum = 0;
  for (let i = 0; i < KEYS; i += 10_000)
    sum += Number(await ask(redis, 'EVAL', script, 0, i, Math.min(i + 10_000, KEYS)));
  return sum;
}

const redis = await startSource();
const cluster = await startCluster({ nodes: 3 });
const kvorum = cluster.node(0);
const [producers, workers] = [await Switchboard.open([redis.port]), await Switchboard.open([redis.port])];
const counter = new Counter(producers);
const queues: { readonly load: QueueLoad; readonly writer: Writer }[] = [];
const writers: Writer[] = [];
const pauses: Record<string, Record<string, number>> = {};

function undone({ load: { done }, writer }: (typeof queues)[number]): number[] {
  return writer.acknowledged.filter((id) => !done.has(id));
}

async function timed(what: string, holds: () => Promise<boolean>): Promise<void> {
  const startMs = performance.now();
  await until(what, holds, COPY_PATIENCE_MS);
  console.log(`${what} after ${((performance.now() - startMs) / 1000).toFixed(1)} s`);
}

/** The applications get the new address as soon as the command says so. */
async function move(way: string, words: readonly (At | string)[], to: readonly At[]): Promise<void> {
  await sleep(STEADY_MS);
  for (const writer of writers) writer.longestMs = 0;
  // Otherwise the queues would be empty at the cut-over, and no job could be lost.
  workers.hold();
  await sleep(1_000);
  const run = startCutover(...words, '--sample', values.sample);
  await run.untilPrinted('closing the source');
  workers.release();
  await run.untilPrinted('is promoted');
  for (const board of [producers, workers]) board.pointAt(to.map(({ port }) => port));
  const waiting = queues.map((queue) => `${undone(queue).length} jobs of ${queue.writer.name}`);
  assert.match(await run.ended, /exit 0$/);
  console.log(`${way}: ${waiting.join(' and ')} were waiting`);
  await sleep(STEADY_MS);
  pauses[way] = Object.fromEntries(writers.map(({ name, longestMs }) => [name, Math.round(longestMs)]));
}

try {
  await forEachKey(redis, "redis.call('set', key, value)");
  writers.push(new Writer('counter', COUNTER_MS, () => counter.increment()));
  for (const library of ['sidekiq', 'bullmq'] as const) {
    const load = await startLoad(library, [producers.port, workers.port]);
    const writer = new Writer(library, 1000 / Number(values.rate), (id) => load.add(id));
    queues.push({ load, writer });
    writers.push(writer);
  }

  assert.equal(await ask(kvorum, 'REPLICAOF', '127.0.0.1', redis.port), 'OK');
  await timed('Kvorum follows Redis', async () => {
    const info = await infoOf(kvorum);
    return info['master_link_status'] === 'up' && info['lag_seconds'] === '0';
  });
  await move('to Kvorum', [redis, kvorum, '--follow-back'], cluster.nodes);
  await timed('Redis follows Kvorum', async () => /state=online,.*lag_ms=\d{1,3},/.test(await followerAt(kvorum)));
  await move('back to Redis', [cluster.node(1), redis], [redis]);

  await Promise.all(writers.map((writer) => writer.stop()));
  // Whatever is still missing after that time is reported below.
  await until('all jobs are done', () => queues.every((queue) => undone(queue).length === 0)).catch(() => undefined);
  console.log('The longest time between two acknowledged writes, in ms:');
  console.table(pauses);
  for (const queue of queues) {
    const { load, writer } = queue;
    const repeated = [...load.done.values()].filter((times) => times > 1).length;
    console.log(
      `${writer.name}: ${writer.acknowledged.length} jobs acknowledged, ${undone(queue).length} lost, ${repeated} repeated`,
    );
    assert.ok(writer.acknowledged.length > 0 && load.worker.running, load.worker.output);
    assert.deepEqual(undone(queue), []);
  }
  assert.equal(counter.setbacks, 0, 'the counter never goes back');
  assert.equal(Number(await ask(redis, 'GET', 'counter')), counter.value);
  assert.equal(await forEachKey(redis, "if redis.call('get', key) == value then n = n + 1 end"), KEYS);
  console.log(`the counter is at ${counter.value}, and Redis has all ${KEYS} other keys`);
} finally {
  const stopping = writers.map((writer) => writer.stop());
  await Promise.all(queues.map(({ load }) => load.close()));
  for (const board of [producers, workers]) board.close();
  await Promise.all([redis.stop(), cluster.destroy(), ...stopping]);
}
