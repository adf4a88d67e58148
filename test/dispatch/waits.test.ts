/** LATENCY TICKS and LATENCY REQUESTS say who has made a request wait. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Redis } from 'ioredis';
import { Args } from '../../src/commands/args.ts';
import { LongTicks } from '../../src/dispatch/observe/long-ticks.ts';
import { RequestWaits } from '../../src/dispatch/observe/request-waits.ts';
import { SlowRequests } from '../../src/dispatch/observe/slow-requests.ts';
import { startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';

const TICK = { startUs: 0, us: 20_000, processorWaitUs: 0, collectionUs: 0, kind: 'job', name: 'backfill' } as const;

test('a long tick is put down to what has taken most of it', () => {
  const ticks = new LongTicks();
  for (const parts of [{}, { collectionUs: 15_000 }, { collectionUs: 15_000, processorWaitUs: 12_000 }])
    ticks.record({ ...TICK, ...parts }, 0);
  assert.deepEqual(
    ticks.latest(3).map(({ cause }) => cause),
    ['processor', 'garbage-collection', 'job'],
  );
});

test("a slow request's time is divided among its own waits, long ticks and its peers", () => {
  let nowUs = 0;
  const waits = new RequestWaits({ wallMs: () => 0, monotonicUs: () => nowUs });
  for (const [kind, waiter, fromUs, toUs] of [
    ['queue', 1, 0, 11_000],
    ['disk', 1, 11_000, 14_000],
    ['disk', 2, 10_000, 50_000],
    ['lock', 'key', 13_000, 20_000],
  ] as const) {
    nowUs = toUs;
    waits.note(kind, waiter, fromUs);
  }
  const requests = new SlowRequests();
  const times = { time: 0, startUs: 10_000, endUs: 100_000, queuedUs: 500, workUs: 100, peer: '', clientName: '' };
  const own = waits.since(times.startUs, new Set([1, 'key']));
  requests.record(Args.ofList(['incr', 'key']), { ...times, waits: own }, new Set());
  const ticks = new LongTicks();
  ticks.record({ ...TICK, startUs: 90_000 }, 0);
  const [request] = requests.latest(10, ticks);
  assert.deepEqual(request?.parts, { queue: 11_400, disk: 3_000, lock: 6_000, peer: 70_000, run: 100 });
  assert.equal(request.us, 90_500);
  assert.deepEqual([requests.takes(100_000, 150_000), requests.takes(200_000, 150_000)], [false, true]);
});

test('a server names the command behind a long tick, and the wait of a paused write', async (context) => {
  const server = await startKvorum({});
  const client = new Redis({ host: server.host, port: server.port });
  context.after(() => {
    client.disconnect();
    return server.stop();
  });
  const entries = async (log: string): Promise<Record<string, unknown>[]> =>
    ((await client.call('LATENCY', log, -1)) as unknown[][]).map((flat) =>
      Object.fromEntries(flat.flatMap((name, i) => (i % 2 === 0 ? [[String(name), flat[i + 1]]] : []))),
    );
  await client.mset(Array.from({ length: 60_000 }, (_, i) => `key:${i}`));
  const isLogged = async (): Promise<boolean> => (await entries('TICKS')).some(({ work }) => work === 'command mset');
  await until('the tick is logged', isLogged, 30_000);

  await client.call('LATENCY', 'RESET');
  await client.call('CLIENT', 'PAUSE', 300, 'WRITE');
  await client.set('key', 'value');
  const [request] = await entries('REQUESTS');
  assert.deepEqual(request?.['command'], ['set', 'key', 'value']);
  assert.ok(Number(request['queue']) > 0 && Number(request['queue']) <= Number(request['microseconds']));
});
