/** The handlers of time series against a model and with a cold cache, and their formats. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { DoubleReply, ErrorReply, MapReply, type Reply, SimpleString } from '../../src/commands/reply.ts';
import { decodeChunk, extendChunk } from '../../src/commands/time-series/chunk.ts';
import { timeSeries } from '../../src/commands/time-series/family.ts';
import { Samples } from '../../src/commands/time-series/samples.ts';
import { digestOfParts } from '../../src/rdb/module-parts.ts';
import { payloadOf } from '../../src/rdb/payload.ts';
import { latin1 } from '../../src/util/bytes.ts';
import { narrow } from '../../src/util/integer-text.ts';
import { Prng } from '../sim/prng.ts';
import { CommandRunner } from '../support/command-runner.ts';
import { RUNS_LONG_TESTS } from '../support/long-tests.ts';
import { bytes, moduleId, moduleParts, type Part } from '../support/redis-modules.ts';
import { AXES, HIGHEST } from './axis.ts';
import { answer, assertPoints, type Call, ModelSeries, PLAIN_AGGREGATORS } from './model.ts';

function plain(reply: Reply): unknown {
  if (Array.isArray(reply)) return reply.map(plain);
  if (reply instanceof MapReply) return Object.fromEntries(reply.entries.map((entry) => entry.map(plain)));
  if (reply instanceof ErrorReply) return reply.message;
  if (reply instanceof DoubleReply) return reply.value;
  if (reply instanceof SimpleString) return reply.text;
  return reply instanceof Uint8Array ? latin1(reply) : reply;
}

function start(): { runner: CommandRunner; call: Call; move: (...keys: string[]) => Promise<void> } {
  const runner = new CommandRunner(timeSeries.commands);
  // A rule outlasts RESTORE only if all its keys are restored.
  const move = async (...keys: string[]): Promise<void> => {
    const payloads = new Map<string, Uint8Array>();
    for (const key of keys) payloads.set(key, (await runner.reply('DUMP', key)) as Uint8Array);
    for (const [key, payload] of payloads)
      assert.equal(plain(await runner.reply('RESTORE', key, 0, payload, 'REPLACE')), 'OK');
  };
  return { runner, move, call: async (...words) => plain(await runner.reply(...words)) };
}

for (let seed = 1; seed <= (RUNS_LONG_TESTS ? 20 : 2); seed++) {
  for (const axis of AXES) {
    void test(`random writes, queries and compactions ${axis.name}, seed ${seed}`, async () => {
      const { runner, call, move } = start();
      const random = new Prng(seed);
      const series = new ModelSeries('s', call, random, axis);
      await series.create();
      for (let step = 0; step < 150; step++) {
        if (random.chance(0.2)) runner.store.chill();
        await series.write();
        if (random.chance(0.2)) runner.store.chill();
        if (random.chance(0.03))
          await move(
            ...random.pick([
              ['s', 's:by'],
              ['s:by', 's'],
            ]),
          );
        await series.check();
      }
      assert.equal(((await call('TS.INFO', 's')) as Record<string, number>)['totalSamples'], series.points.length);
    });
  }
}

void test('a chunk keeps any timestamps and values exactly', () => {
  const gap = fc.nat(57).chain((bits) => fc.bigInt({ min: 1n, max: 2n ** BigInt(bits) }));
  const value = fc.oneof(
    fc.double(),
    fc.integer().map((n) => n / 100),
    fc.constantFrom(0, -0, 1, NaN),
  );
  const runs = fc.array(fc.array(fc.tuple(gap, value), { minLength: 1, maxLength: 5 }), { maxLength: 8 });
  const property = fc.property(runs, (all) => {
    const expected = new Samples();
    let chunk: Uint8Array | undefined;
    for (const run of all) {
      for (const [ms, each] of run) expected.push(narrow(BigInt(expected.times.at(-1) ?? -1) + ms), each);
      chunk = extendChunk(chunk, new Samples(expected.times.slice(-run.length), expected.values.slice(-run.length)));
      assert.deepEqual(decodeChunk(chunk), expected);
    }
  });
  fc.assert(property, { seed: 1, numRuns: 500 });
});

void test('a regular sample takes under two bytes, and the retention frees its chunks', async () => {
  const { call } = start();
  const random = new Prng(1);
  const info = async (field: string): Promise<number> =>
    Number(((await call('TS.INFO', 's')) as Record<string, number>)[field]);
  let [time, tenths] = [0, 2_000];
  const add = (length: number): Promise<unknown> =>
    call(
      'TS.MADD',
      ...Array.from({ length }, () => ['s', (time += 1000), (tenths += random.below(7) - 3) / 10]).flat(),
    );
  await call('TS.CREATE', 's');
  await add(10_000);
  assert.ok((await info('memoryUsage')) < 20_000);
  await call('TS.ALTER', 's', 'RETENTION', 100_000);
  assert.deepEqual([await info('totalSamples'), await info('firstTimestamp')], [101, time - 100_000]);
  await add(1_100);
  assert.ok((await info('chunkCount')) <= 3);
  assertPoints(await call('TS.RANGE', 's', '-', '+', 'AGGREGATION', 'count', 1e9), [[0, 101]], 'retained');
});

for (const axis of AXES) {
  void test(`an open bucket outlives the retention of its samples, and DUMP and RESTORE, ${axis.name}`, async () => {
    const { call, move } = start();
    const aggregators = [...PLAIN_AGGREGATORS, 'twa'];
    await call('TS.CREATE', 's', 'RETENTION', axis.duration(5), 'CHUNK_SIZE', 48, 'ENCODING', 'UNCOMPRESSED');
    for (const each of aggregators) {
      await call('TS.CREATE', each);
      await call('TS.CREATERULE', 's', each, 'AGGREGATION', each, axis.duration(200), axis.word(0));
    }
    const points = Array.from({ length: 200 }, (_, i): [number, number] => [3 * i + 2, Math.sin(i)]);
    for (const [time, value] of points) {
      if (time % 10 === 2) await move('s', ...aggregators);
      await call('TS.ADD', 's', axis.word(time), value);
    }
    for (const aggregator of aggregators) {
      const expected = answer(points, { from: 0, to: Infinity, buckets: { aggregator, duration: 200, align: 0 } });
      assertPoints(await call('TS.RANGE', aggregator, '-', '+', 'LATEST'), expected, aggregator, axis);
    }
  });
}

/** The samples 10 → 2, 20 → 3 and 30 → 3, encoded by hand, with a label and a rule for the average. */
function handMade(version: number, ...flags: readonly Part[]): Buffer {
  const bits = ['10', '01010', '11', '00110', '000000', '1', '0', '0'].join('');
  const data = Buffer.alloc(48);
  data.writeUInt32LE(parseInt(bits.split('').reverse().join(''), 2));
  const parts: Part[] = [
    [bytes('s'), 0, 48, 2, 30, { double: 3 }, 3, 1, 0, ...(version >= 8 ? [0, { double: 0 }] : [])],
    [1, bytes('a'), bytes('b'), 1, bytes('d'), 100, 0, 4, 0, ...flags, { double: 8 }, { double: 3 }, 0],
    [1, 48, 3, bits.length, 2 ** 62, 10, 30, 10, 2 ** 62 + 2 ** 51, 12, 51, data],
  ].flat();
  return bytes(moduleId('TSDB-TYPE', version), moduleParts(parts), [0]);
}

void test('the encoding of RedisTimeSeries is read, and a damaged one is refused or usable', async () => {
  const { runner, call } = start();
  const restore = async (body: Buffer): Promise<unknown> =>
    plain(await runner.reply('RESTORE', 's', 0, payloadOf(7, body, 9), 'REPLACE'));
  for (const key of ['s', 'd']) await call('TS.CREATE', key);
  await call('TS.CREATERULE', 's', 'd', 'AGGREGATION', 'min', 1);
  const destination = (await runner.reply('DUMP', 'd')) as Uint8Array;
  for (const body of [handMade(7), handMade(8), handMade(9), handMade(9, 1)]) {
    assert.equal(await restore(body), 'OK');
    await runner.reply('RESTORE', 'd', 0, destination, 'REPLACE');
    await call('TS.ADD', 's', 40, 8);
    assert.equal(String(await call('TS.RANGE', 's', '-', '+')), '10,2,20,3,30,3,40,8');
    assert.equal(String(await call('TS.GET', 'd', 'LATEST')), '0,4');
  }
  const random = new Prng(1);
  for (let i = 0; i < 500; i++) {
    const body = handMade(8);
    body[random.below(body.length)] = random.below(random.pick([6, 256]));
    const reply = String(await restore(body));
    if (reply !== 'OK') assert.match(reply, /^ERR/);
    else assert.ok((await runner.reply('DUMP', 's')) instanceof Uint8Array);
  }
});

void test('a compressed chunk of RedisTimeSeries may span all timestamps', async () => {
  const { runner, call } = start();
  // The intervals are 2^63 - 3 and 1. Each change takes six ones and 64 bits, and the unchanged value a zero.
  const sample = (change: bigint): bigint => 63n | (BigInt.asUintN(64, change) << 6n);
  const bits = sample(HIGHEST - 2n) | (sample(3n - HIGHEST) << 71n);
  const data = Buffer.from(bits.toString(16).padStart(96, '0'), 'hex').reverse();
  const parts: Part[] = [
    [bytes('s'), 0, 48, 2, HIGHEST, { double: 2 }, 3, 1, 0, 0, { double: 0 }, 0, 0],
    [1, 48, 3, 142, 2 ** 62, 1, HIGHEST, 1, 2 ** 62, 32, 32, data],
  ].flat();
  const body = bytes(moduleId('TSDB-TYPE', 8), moduleParts(parts), [0]);
  await runner.reply('RESTORE', 's', 0, payloadOf(7, body, 9));
  assert.equal(String(await call('TS.RANGE', 's', '-', '+')), `1,2,${HIGHEST - 1n},2,${HIGHEST},2`);
  assert.equal(digestOfParts(((await runner.reply('DUMP', 's')) as Uint8Array).subarray(1)), digestOfParts(body));
});

void test('a bucket may start long before 0, and end after the highest timestamp', async () => {
  const { call, move } = start();
  for (const key of ['s', 'd']) await call('TS.CREATE', key);
  await call('TS.CREATERULE', 's', 'd', 'AGGREGATION', 'sum', String(HIGHEST), 10);
  for (const time of [1, 9, HIGHEST, 10, 5]) {
    await call('TS.ADD', 's', String(time), 1);
    await move('s', 'd');
  }
  assert.equal(String(await call('TS.RANGE', 'd', '-', '+', 'LATEST')), '0,3,10,2');
});

void test('LATEST of countnan is 0 in a bucket without NaN, also after DUMP and RESTORE', async () => {
  const { call, move } = start();
  for (const key of ['s', 'd']) await call('TS.CREATE', key);
  await call('TS.CREATERULE', 's', 'd', 'AGGREGATION', 'countnan', 10);
  assert.deepEqual(await call('TS.GET', 'd', 'LATEST'), []);
  await call('TS.ADD', 's', 12, 1);
  await move('s', 'd');
  assert.equal(String(await call('TS.GET', 'd', 'LATEST')), '10,0');
  await call('TS.ADD', 's', 22, 'nan');
  assert.equal(String(await call('TS.RANGE', 'd', '-', '+', 'LATEST')), '20,1');
});

for (let version = 0; version <= 5; version++) {
  void test(`version ${version} of the encoding is read, and its rules go on`, async () => {
    const { runner, call } = start();
    const since = (first: number, ...parts: Part[]): Part[] => (version >= first ? parts : []);
    const two = { double: 2 };
    /** Each series has the one sample 110 → 2. */
    const restore = async (key: string, source: Part[], rules: Part[][]): Promise<void> => {
      const chunk = Buffer.alloc(48).fill(110, 0, 1);
      chunk.writeDoubleLE(2, 8);
      const parts = [
        [bytes(key), 0, version < 2 ? 4 : 64, ...since(1, 1), ...since(2, 110, two, 1, ...since(3, 0), ...source)],
        [1, bytes('a'), bytes('b'), rules.length, ...rules.flat()],
        version < 2 ? [1, 110, two] : [1, 110, 1, 48, chunk],
      ].flat();
      const body = bytes(moduleId('TSDB-TYPE', version), moduleParts(parts), [0]);
      assert.equal(plain(await runner.reply('RESTORE', key, 0, payloadOf(7, body, 9))), 'OK');
    };
    const rules: [key: string, aggregator: number, state: Part[], result: number][] = [
      ['range', 8, [two, two, Uint8Array.of(0)], 6],
      ['avg', 4, [two, { double: 1 }, ...since(4, 0)], 5],
      ['var', 11, [two, { double: 4 }, 1], 9],
      ['first', 6, [two, ...since(3, 0)], 2],
      ['sum', 3, [two, ...since(3, 0)], 10],
    ];
    await restore(
      's',
      [0],
      rules.map(([key, aggregator, state]) => [bytes(key), 100, aggregator, 100, ...state]),
    );
    for (const [key] of rules) await restore(key, [1, bytes('s')], []);
    await call('TS.MADD', 's', 120, 8, 's', 200, 1);
    assert.equal(String(await call('TS.RANGE', 's', '-', '+')), '110,2,120,8,200,1');
    for (const [key, , , result] of rules) {
      assertPoints(await call('TS.RANGE', key, 0, 100), [[100, result]], key);
      const { sourceKey, chunkSize } = (await call('TS.INFO', key)) as Record<string, unknown>;
      assert.deepEqual([sourceKey, chunkSize], ['s', 64]);
    }
  });
}
