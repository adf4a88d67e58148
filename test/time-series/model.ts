/** A plain model of time series, and a random workload that compares a server with it. */

import assert from 'node:assert/strict';
import type { Prng } from '../sim/prng.ts';
import { type Axis, FROM_ZERO } from './axis.ts';

type Word = string | number;
type Point = [time: number, value: number];

/** Sends a command. In its result, every string of the reply is a JavaScript string, and an error is its message. */
export type Call = (...words: readonly Word[]) => Promise<unknown>;

const sum = (values: number[]): number => values.reduce((a, b) => a + b, 0);
const spread = (values: number[], lost: number): number => {
  const mean = sum(values) / values.length;
  return sum(values.map((value) => (value - mean) ** 2)) / Math.max(1, values.length - lost);
};

const OF_VALUES: Readonly<Record<string, (values: number[]) => number | undefined>> = {
  sum,
  count: (values) => values.length,
  avg: (values) => sum(values) / values.length,
  min: (values) => Math.min(...values),
  max: (values) => Math.max(...values),
  range: (values) => Math.max(...values) - Math.min(...values),
  'var.p': (values) => spread(values, 0),
  'var.s': (values) => spread(values, 1),
  'std.p': (values) => spread(values, 0) ** 0.5,
  'std.s': (values) => spread(values, 1) ** 0.5,
  first: (values) => values[0],
  last: (values) => values.at(-1),
};
export const PLAIN_AGGREGATORS = Object.keys(OF_VALUES);

const MERGES: Readonly<Record<string, (old: number, added: number) => number>> = {
  first: (old) => old,
  last: (_old, added) => added,
  min: Math.min,
  max: Math.max,
  sum: (old, added) => old + added,
};

interface Query {
  readonly from: number;
  readonly to: number;
  readonly keeps?: (point: Point) => boolean;
  readonly buckets?: { aggregator: string; duration: number; align: number; offset?: number; withEmpty?: boolean };
}

/** The average height of the line through the points, where it is defined between two times. */
function timeWeighted(points: readonly Point[], from: number, to: number): number | undefined {
  let [area, width] = [0, 0];
  let touched = points[0]?.[1];
  for (let i = 1; i < points.length; i++) {
    const [[t1, v1], [t2, v2]] = points.slice(i - 1, i + 1) as [Point, Point];
    const [a, b] = [Math.max(from, t1), Math.min(to, t2)];
    if (a > b) continue;
    touched = v1 + (((a + b) / 2 - t1) / (t2 - t1)) * (v2 - v1);
    area += touched * (b - a);
    width += b - a;
  }
  return width === 0 ? touched : area / width;
}

export function answer(
  all: readonly Point[],
  { from, to, keeps = () => true, buckets }: Query,
  axis = FROM_ZERO,
): Point[] {
  const points = all.filter((point) => point[0] >= from && point[0] <= to && keeps(point));
  if (buckets === undefined) return points;
  const { aggregator, duration, align, offset = 0, withEmpty = false } = buckets;
  const line = all.filter(keeps);
  const first = Math.max(from, line[0]?.[0] ?? Infinity);
  const last = Math.min(to, line.at(-1)?.[0] ?? -1);
  const results: Point[] = [];
  if (first > last) return results;
  for (let start = Math.floor((first - align) / duration) * duration + align; start <= last; start += duration) {
    const values = points.filter(([time]) => time >= start && time < start + duration).map(([, value]) => value);
    if (values.length === 0 && !withEmpty) continue;
    let value: number | undefined;
    if (aggregator === 'twa') value = timeWeighted(line, Math.max(start, from), Math.min(start + duration, to));
    else if (values.length > 0 || ['sum', 'count'].includes(aggregator)) value = OF_VALUES[aggregator]?.(values);
    else if (aggregator === 'last') value = line.findLast(([time]) => time < Math.max(start, from))?.[1];
    results.push([Math.max(axis.limits.lowest, start) + offset, value ?? NaN]);
  }
  return results;
}

export function assertPoints(reply: unknown, expected: readonly Point[], what: string, axis = FROM_ZERO): void {
  assert.ok(Array.isArray(reply), `${what}: ${String(reply)}`);
  const actual = (reply as [number, unknown][]).map(([time, value], i) => {
    const wanted = expected[i]?.[1] ?? NaN;
    return [time, Math.abs(Number(value) - wanted) < 1e-4 ? wanted : Number(value)];
  });
  assert.deepEqual(
    { what, points: actual },
    { what, points: expected.map(([time, value]) => [axis.reply(time), value]) },
  );
}

/** A series with a compaction rule. */
export class ModelSeries {
  readonly key: string;
  readonly axis: Axis;
  private readonly call: Call;
  private readonly random: Prng;
  private readonly samples = new Map<number, number>();
  private readonly rule: NonNullable<Query['buckets']>;

  constructor(key: string, call: Call, random: Prng, axis: Axis) {
    this.axis = axis;
    this.key = key;
    this.call = call;
    this.random = random;
    this.rule = { aggregator: random.pick(PLAIN_AGGREGATORS), duration: random.pick([7, 50]), align: random.below(9) };
  }

  get points(): Point[] {
    return [...this.samples].sort(([a], [b]) => a - b);
  }

  get newest(): number {
    return Math.max(0, ...this.samples.keys());
  }

  async create(...labels: readonly Word[]): Promise<void> {
    const { key, axis, call, rule } = this;
    await call('TS.CREATE', key, 'CHUNK_SIZE', this.random.pick([48, 128, 4096]), 'LABELS', ...labels);
    await call('TS.CREATE', `${key}:by`);
    const words = ['AGGREGATION', rule.aggregator, axis.duration(rule.duration), axis.word(rule.align)];
    assert.equal(await call('TS.CREATERULE', key, `${key}:by`, ...words), 'OK');
  }

  async write(): Promise<void> {
    const { key, axis, call, random, samples, newest } = this;
    const draw = (): number => (random.below(200) - 100) / random.pick([1, 1, 10, 7]);
    const time = axis.cap(Math.max(0, newest + 5 - random.below(random.pick([40, newest + 9]))));
    const dice = random.next();
    if (dice < 0.3 && newest < axis.limits.highest) {
      const drawn = Array.from({ length: 1 + random.below(20) }, (_, i) => newest + 1 + 5 * i + random.below(3));
      const times = [...new Set(drawn.map(axis.cap))];
      for (const each of times) samples.set(each, draw());
      assert.deepEqual(
        await call('TS.MADD', ...times.flatMap((each) => [key, axis.word(each), samples.get(each) ?? 0])),
        times.map(axis.reply),
      );
    } else if (dice < 0.4) {
      const later = axis.cap(newest + random.below(30));
      samples.set(later, (samples.get(newest) ?? 0) + 2);
      assert.equal(await call('TS.INCRBY', key, 2, 'TIMESTAMP', axis.word(later)), axis.reply(later));
    } else if (dice < 0.9) {
      const [[policy, merge], value, old] = [random.pick(Object.entries(MERGES)), draw(), samples.get(time)];
      samples.set(time, old === undefined ? value : merge(old, value));
      assert.equal(await call('TS.ADD', key, axis.word(time), value, 'ON_DUPLICATE', policy), axis.reply(time));
    } else {
      const to = axis.cap(time + random.below(random.pick([10, 300])));
      const gone = answer(this.points, { from: time, to });
      for (const [each] of gone) samples.delete(each);
      assert.equal(await call('TS.DEL', key, axis.word(time), axis.word(to)), gone.length);
    }
  }

  async check(): Promise<void> {
    const { key, axis, call, points, rule } = this;
    const { name, words, query, cut } = drawQuery(this.random, this.newest, axis);
    assertPoints(
      await call(`TS.${name}`, key, ...words),
      cut(answer(points, query, axis)),
      [name, ...words].join(' '),
      axis,
    );
    const compacted = answer(points, { from: 0, to: Infinity, buckets: rule }, axis);
    const isLatest = this.random.chance(0.5);
    const reply = await call('TS.RANGE', `${key}:by`, '-', '+', ...(isLatest ? ['LATEST'] : []));
    assertPoints(reply, isLatest ? compacted : compacted.slice(0, -1), JSON.stringify(rule), axis);
  }
}

interface DrawnQuery {
  readonly name: string;
  readonly words: readonly Word[];
  readonly query: Query;
  /** Applies the order and COUNT. */
  readonly cut: (points: Point[]) => Point[];
}

function drawQuery(random: Prng, newest: number, axis: Axis): DrawnQuery {
  const from = random.pick([0, axis.cap(random.below(newest + 20))]);
  let query: Query = { from, to: axis.cap(from + random.below(random.pick([30, newest + 50]))) };
  const [isReversed, count] = [random.chance(0.5), random.pick([1, 4, 9_999, 9_999])];
  const words: Word[] = [axis.word(from), axis.word(query.to), 'COUNT', count];
  if (random.chance(0.2)) {
    words.push('FILTER_BY_VALUE', -5, 40);
    query = { ...query, keeps: ([, value]) => value >= -5 && value <= 40 };
  } else if (random.chance(0.1)) {
    const times = Array.from({ length: 40 }, () => axis.cap(from + random.below(100)));
    words.push('FILTER_BY_TS', ...times.map(axis.word));
    query = { ...query, keeps: ([time]) => times.includes(time) };
  }
  if (random.chance(0.8)) {
    const aggregator = random.pick([...PLAIN_AGGREGATORS, 'twa', 'twa']);
    const [duration, align, half] = [random.pick([4, 26, 200]), random.below(500), random.below(3)];
    const withEmpty = random.chance(0.4);
    words.push(
      'ALIGN',
      axis.word(align),
      'AGGREGATION',
      aggregator,
      axis.duration(duration),
      'BUCKETTIMESTAMP',
      '-~+'.charAt(half),
    );
    if (withEmpty) words.push('EMPTY');
    query = { ...query, buckets: { aggregator, duration, align, offset: (half * duration) / 2, withEmpty } };
  }
  const cut = (points: Point[]): Point[] => (isReversed ? points.toReversed() : points).slice(0, count);
  return { name: isReversed ? 'REVRANGE' : 'RANGE', words, query, cut };
}

/** Requires: all have one axis, and series i has the labels `set model`, `n i`, and `odd yes` if i is odd. */
export async function checkByLabels(call: Call, random: Prng, all: readonly ModelSeries[]): Promise<void> {
  const [condition, matches] = random.pick<[string, (i: number) => boolean]>([
    ['n=(0,1,3)', (i) => [0, 1, 3].includes(i)],
    ['n!=(0,1)', (i) => i > 1],
    ['n!=2', (i) => i !== 2],
    ['odd=', (i) => i % 2 === 0],
    ['odd!=', (i) => i % 2 === 1],
  ]);
  const filter = ['set=model', condition];
  const found = all.filter((_, i) => matches(i));
  assert.deepEqual(
    await call('TS.QUERYINDEX', ...filter),
    found.map(({ key }) => key),
  );
  const { axis, newest } = found[0] as ModelSeries;
  const { name, words, query, cut } = drawQuery(random, newest, axis);
  const what = [name, ...words, condition].join(' ');
  const ranges = (await call(`TS.M${name}`, ...words, 'FILTER', ...filter)) as unknown[][];
  const lasts = (await call('TS.MGET', 'FILTER', ...filter)) as unknown[][][];
  const byTime = new Map<number, number[]>();
  for (const [i, { points }] of found.entries()) {
    const results = answer(points, query, axis);
    assertPoints(ranges[i]?.[2], cut(results), what, axis);
    assertPoints(
      [lasts[i]?.[2]].filter((sample) => sample?.length !== 0),
      points.slice(-1),
      'MGET',
      axis,
    );
    for (const [time, value] of results) byTime.set(time, [...(byTime.get(time) ?? []), value]);
  }
  const reducer = random.pick(['sum', 'avg', 'min', 'range']);
  const reduced = Array.from(byTime, ([time, values]): Point => {
    const known = values.filter((value) => !Number.isNaN(value));
    return [time, known.length === 0 ? NaN : Number(OF_VALUES[reducer]?.(known))];
  });
  const groups = await call(`TS.M${name}`, ...words, 'FILTER', ...filter, 'GROUPBY', 'set', 'REDUCE', reducer);
  assertPoints((groups as unknown[][])[0]?.[2], cut(reduced.sort(([a], [b]) => a - b)), `${what} ${reducer}`, axis);
}
