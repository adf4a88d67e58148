/**
 * Cursors over keys that come and go, on the simulated disk. They must show what a plain map holds, and the tombstones
 * that they step over (the metric `tombstones_passed`) must not grow with the number of past deletions.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { defaultSparseLimits } from '../../src/engine/cursor/sparse-ranges.ts';
import type { Engine } from '../../src/engine/engine.ts';
import type { EngineOptions } from '../../src/engine/options.ts';
import { type Cursor, type CursorOptions, lookup, type Snapshot } from '../../src/engine/store.ts';
import { bytesOf, latin1 } from '../../src/util/bytes.ts';
import { SimDisk } from '../sim/disk.ts';
import { openSimEngine } from '../sim/engine-open.ts';
import { EventLoop } from '../sim/event-loop.ts';
import { Prng } from '../sim/prng.ts';
import { counterOf } from '../support/counters.ts';
import { overwriteLoans } from '../support/overwritten-loans.ts';

overwriteLoans();

const SEEDS = Number(process.env['KVORUM_SIM_SEEDS'] ?? 12);

/** The value that the caller of these engines uses as a tombstone of its own. */
const GONE = '!';

type Pairs = [string, string][];

function name(number: number): string {
  return `kk${String(number).padStart(7, '0')}`;
}

const ALL = { lower: bytesOf('kk'), upper: bytesOf('kl') };

class Subject {
  readonly model = new Map<string, string>();
  engine!: Engine;
  readonly #loop = new EventLoop();
  readonly #disk = new SimDisk({ loop: this.#loop, random: new Prng(1) });
  readonly #options: Partial<EngineOptions>;

  constructor(options: Partial<EngineOptions> = {}) {
    this.#options = { memtableBytes: 1 << 20, ...options };
  }

  async open(): Promise<this> {
    const loop = this.#loop;
    const life = loop.life();
    const hooks = {
      isTombstone: (...[, , , value, at]: [Uint8Array, number, number, Uint8Array, number]) => value[at] === 0x21,
    };
    const disk = this.#disk.mount(life);
    this.engine = await loop.settle(
      openSimEngine({ loop, life, disk, random: new Prng(2), engine: this.#options, hooks }),
    );
    return this;
  }

  settle<T>(work: Promise<T>): Promise<T> {
    return this.#loop.settle(work);
  }

  metric(metric: string): number {
    return counterOf(this.engine.metrics(), metric);
  }

  /** Without a value it deletes the key. */
  write(key: string, value?: string): void {
    const batch = this.engine.newBatch();
    if (value === undefined) {
      batch.delete(bytesOf(key));
      this.model.delete(key);
    } else {
      batch.put(bytesOf(key), bytesOf(value));
      this.model.set(key, value);
    }
    this.engine.write(batch);
  }

  deleteRange(from: string, to: string): void {
    const batch = this.engine.newBatch();
    batch.deleteRange(bytesOf(from), bytesOf(to));
    this.engine.write(batch);
    for (const key of this.model.keys()) if (key >= from && key < to) this.model.delete(key);
  }

  expected({ lower, upper, reverse }: CursorOptions, model = this.model): Pairs {
    const isIn = (key: string): boolean =>
      (lower === undefined || key >= latin1(lower)) && (upper === undefined || key < latin1(upper));
    const pairs = [...model].filter(([key]) => isIn(key)).sort(([a], [b]) => (a < b ? -1 : 1));
    return reverse === true ? pairs.reverse() : pairs;
  }

  async step(cursor: Cursor, step = (): number => cursor.next()): Promise<[string, string] | undefined> {
    let said = step();
    for (; said === lookup.MISS; said = step()) await this.settle(cursor.load());
    return said === lookup.FOUND ? [latin1(cursor.key), latin1(cursor.value)] : undefined;
  }

  async scan(options: CursorOptions, most = Infinity): Promise<Pairs> {
    const cursor = this.engine.cursor(options);
    const pairs: Pairs = [];
    while (pairs.length < most) {
      const pair = await this.step(cursor);
      if (pair === undefined) break;
      pairs.push(pair);
    }
    cursor.close();
    return pairs;
  }

  /** Checks a scan, and returns the number of tombstones that it has passed. */
  async cost(options: CursorOptions, most = Infinity): Promise<number> {
    const before = this.metric('tombstones_passed');
    assert.deepEqual(await this.scan(options, most), this.expected(options).slice(0, most));
    return this.metric('tombstones_passed') - before;
  }
}

/** Keys scattered as the fields of a hash are, of which the newest ten are live. */
function churn(subject: Subject, from: number, to: number): void {
  const scattered = (number: number): string => name((number * 7919) % 1_000_003);
  for (let i = from; i < to; i++) {
    subject.write(scattered(i), `v${i}`);
    if (i >= 10) subject.write(scattered(i - 10));
  }
}

for (const reverse of [false, true]) {
  const way = reverse ? 'backwards' : 'forwards';

  test(`tombstones are passed once at most, through flushes, compactions and a restart (${way})`, async () => {
    const subject = await new Subject().open();
    const options = { ...ALL, reverse };
    churn(subject, 0, 2000);
    assert.equal(await subject.cost(options), 0, 'keys that have come and gone in the memtable are never met');
    await subject.settle(subject.engine.flush());
    assert.ok((await subject.cost(options)) > 1000);
    assert.equal(await subject.cost(options), 0);
    churn(subject, 2000, 4000);
    assert.equal(await subject.cost(options), 0);
    await subject.settle(subject.engine.flush());
    assert.equal(await subject.cost(options), 0);
    await subject.settle(subject.engine.close());
    await subject.open();
    await subject.cost(options);
    assert.equal(await subject.cost(options), 0);
    await subject.settle(subject.engine.compact());
    churn(subject, 4000, 4100);
    assert.equal(await subject.cost(options), 0);
  });

  test(`a queue is consumed without passing earlier removals, also beside an old snapshot (${way})`, async () => {
    const subject = await new Subject().open();
    for (let i = 0; i < 1500; i++) subject.write(name(i), 'job');
    await subject.settle(subject.engine.flush());
    const snapshot = subject.engine.snapshot();
    for (let i = 0; i < 1400; i++) {
      const first = name(reverse ? 1499 - i : i);
      assert.deepEqual(await subject.scan({ ...ALL, reverse }, 1), [[first, 'job']]);
      subject.write(first);
    }
    assert.ok(subject.metric('tombstones_passed') < 200, `${subject.metric('tombstones_passed')} were passed`);
    assert.equal((await subject.scan({ ...ALL, reverse, snapshot })).length, 1500);
  });

  test(`a scan that takes several ticks among writes still spares the next one (${way})`, async () => {
    const subject = await new Subject().open();
    churn(subject, 0, 3000);
    await subject.settle(subject.engine.flush());
    const cursor = subject.engine.cursor({ ...ALL, reverse });
    for (let i = 3000; (await subject.step(cursor)) !== undefined; i += 5) {
      churn(subject, i, i + 5);
      subject.engine.flushGroup();
    }
    cursor.close();
    assert.equal(await subject.cost({ ...ALL, reverse }), 0);
  });
}

test('the keys under a range delete are passed once', async () => {
  const subject = await new Subject().open();
  for (let i = 0; i < 1000; i++) subject.write(name(i), 'entry');
  subject.deleteRange(name(3), name(997));
  assert.equal(await subject.cost(ALL), 994);
  assert.equal(await subject.cost(ALL), 0);
});

test("the caller's tombstones are left out only for a cursor that allows it, and only after one has met them", async () => {
  const subject = await new Subject().open();
  for (let i = 0; i < 500; i++) subject.write(name(i), i % 100 === 0 ? 'live' : GONE);
  const skipping = { ...ALL, skipsTombstones: true };
  assert.equal((await subject.scan(skipping)).length, 500);
  subject.write(name(7), 'live');
  subject.write(name(100), GONE);
  assert.deepEqual(
    (await subject.scan(skipping)).map(([key]) => key),
    [0, 7, 200, 300, 400].map(name),
  );
  assert.equal((await subject.scan(ALL)).length, 500);
});

test('dense keys are not listed, and a range that fills up with live keys is dropped', async () => {
  const subject = await new Subject().open();
  for (let i = 0; i < 2000; i++) subject.write(name(i), 'v');
  await subject.settle(subject.engine.flush());
  for (let i = 0; i < 2000; i += 3) subject.write(name(i));
  await subject.cost(ALL);
  assert.equal(subject.metric('sparse_ranges'), 0);
  for (let i = 1900; i < 2000; i++) subject.write(name(i));
  await subject.cost(ALL);
  assert.equal(subject.metric('sparse_ranges'), 1);
  for (let i = 2000; i < 2600; i++) subject.write(name(i), 'v');
  assert.deepEqual([subject.metric('sparse_ranges'), subject.metric('sparse_ranges_bytes')], [0, 0]);
});

test('the ranges stay within their memory, and the most recently used ones are kept', async () => {
  const maxBytes = 16 * 1024;
  const subject = await new Subject({ sparse: { ...defaultSparseLimits, maxBytes } }).open();
  const part = (i: number): CursorOptions => ({ lower: bytesOf(name(100 * i)), upper: bytesOf(name(100 * i + 50)) });
  for (let i = 0; i < 50; i++) for (let k = 0; k < 30; k++) subject.write(name(100 * i + k));
  await subject.settle(subject.engine.flush());
  for (let i = 0; i < 50; i++) {
    assert.equal(await subject.cost(part(i)), 30);
    assert.equal(await subject.cost(part(0)), 0);
    assert.ok(subject.metric('sparse_ranges_bytes') <= maxBytes);
  }
  assert.equal(await subject.cost(part(1)), 30);
});

/** A cursor that stays open among writes, with what it has to show. */
interface Walk {
  readonly cursor: Cursor;
  readonly options: CursorOptions;
  readonly pairs: Pairs;
  at: number;
}

/** Random writes, snapshots and interleaved cursors. Returns the greatest number of sparse ranges that there were. */
async function runSeed(seed: number): Promise<number> {
  const random = new Prng(seed);
  const sparse = {
    minTombstones: random.pick([1, 4]),
    maxKeys: random.pick([1, 3, 512]),
    aheadKeys: random.pick([0, 2, 32]),
    maxBytes: random.pick([4096, 1 << 20]),
  };
  const subject = await new Subject({ sparse, memtableBytes: random.pick([1 << 14, 1 << 20]) }).open();
  const { engine } = subject;
  const span = random.pick([20, 150]);
  const putChance = random.pick([0.1, 0.4]);
  const anyKey = (): string => `k${random.pick(['j', 'k'])}${random.below(span)}${random.pick(['', '', '\0'])}`;
  const snapshots: { snapshot: Snapshot; model: Map<string, string> }[] = [];
  const walks: Walk[] = [];
  let mostRanges = 0;

  const open = (): void => {
    const [lower, upper] = [anyKey(), anyKey()].sort().map(bytesOf) as [Uint8Array, Uint8Array];
    const old = snapshots.length > 0 && random.chance(0.3) ? random.pick(snapshots) : undefined;
    const options = {
      ...(random.chance(0.7) ? { lower } : {}),
      ...(random.chance(0.7) ? { upper } : {}),
      ...(old === undefined ? {} : { snapshot: old.snapshot }),
      ...(random.chance(0.3) ? { mostPassed: 3 } : {}),
      reverse: random.chance(0.5),
      skipsTombstones: random.chance(0.3),
    };
    walks.push({ cursor: engine.cursor(options), options, pairs: subject.expected(options, old?.model), at: 0 });
  };

  /** Returns false at the end of the walk. */
  const advance = async (walk: Walk): Promise<boolean> => {
    const { cursor, options, pairs } = walk;
    const target = random.chance(0.05) ? anyKey() : undefined;
    if (target !== undefined) {
      walk.at = pairs.filter(([key]) => (options.reverse === true ? key > target : key < target)).length;
    }
    const pair = await subject.step(cursor, () =>
      target === undefined ? cursor.next() : cursor.seek(bytesOf(target)),
    );
    if (options.skipsTombstones === true) {
      while (pairs[walk.at]?.[1] === GONE && pairs[walk.at]?.[0] !== pair?.[0]) walk.at++;
    }
    assert.deepEqual(pair, pairs[walk.at++], `seed ${seed}`);
    return pair !== undefined;
  };

  for (let step = 0; step < 600; step++) {
    const choice = random.below(100);
    if (choice < 40) {
      for (let i = random.between(1, 8); i > 0; i--) {
        subject.write(anyKey(), random.chance(putChance) ? random.pick([GONE, `v${step}`]) : undefined);
      }
    } else if (choice < 42) subject.deleteRange(anyKey(), anyKey());
    else if (choice < 44) snapshots.push({ snapshot: engine.snapshot(), model: new Map(subject.model) });
    else if (choice < 47) snapshots.shift()?.snapshot.release();
    else if (choice < 48) await subject.settle(random.chance(0.7) ? engine.flush() : engine.compact());
    else if (choice < 55) engine.flushGroup();
    else {
      if (walks.length === 0 || (walks.length < 4 && random.chance(0.3))) open();
      const walk = random.pick(walks);
      let goesOn = true;
      for (let i = random.pick([1, 3, 30]); i > 0 && goesOn; i--) goesOn = await advance(walk);
      if (!goesOn || random.chance(0.4)) walks.splice(walks.indexOf(walk), 1)[0]?.cursor.close();
      mostRanges = Math.max(mostRanges, subject.metric('sparse_ranges'));
    }
  }
  return mostRanges;
}

test('interleaved cursors show their own state among puts, deletes, range deletes, snapshots and flushes', async () => {
  for (let seed = 1; seed <= SEEDS; seed++) assert.ok((await runSeed(seed)) > 0, `seed ${seed} made no sparse range`);
});
