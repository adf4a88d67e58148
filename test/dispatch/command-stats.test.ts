import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import {
  bucketOf,
  bucketTop,
  CommandStat,
  ErrorStats,
  MAX_ERROR_CODES,
} from '../../src/dispatch/observe/command-stats.ts';
import { commandMetrics } from '../../src/admin/metrics/command-metrics.ts';

test('a bucket holds times that differ by at most an eighth', () => {
  fc.assert(
    fc.property(fc.integer({ min: 0, max: 2 ** 35 }), (us) => {
      const bucket = bucketOf(us);
      const top = bucketTop(bucket);
      assert.ok(us <= top && top <= us + us / 8, `${us} in a bucket up to ${top}`);
      assert.equal(bucketOf(top), bucket);
      assert.equal(bucketOf(top + 1), bucket + 1);
    }),
  );
});

test('percentiles stay within a bucket of the exact ones', () => {
  fc.assert(
    fc.property(fc.array(fc.integer({ min: 0, max: 1e7 }), { minLength: 1, maxLength: 200 }), (times) => {
      const stat = new CommandStat('get');
      for (const us of times) stat.record(us, false, true);
      const sorted = [...times].sort((a, b) => a - b);
      for (const percentile of [0, 50, 99, 99.9, 100]) {
        const rank = Math.max(1, Math.ceil((percentile / 100) * sorted.length));
        const exact = sorted[rank - 1] as number;
        assert.equal(stat.percentileUs(percentile), bucketTop(bucketOf(exact)));
      }
      const pairs = stat.cumulative();
      assert.equal(pairs.at(-1)?.[1], times.length);
      for (const [upTo, count] of pairs) {
        assert.ok(count <= times.filter((us) => us <= upTo).length);
      }
    }),
  );
});

test('the metrics of all commands have the same buckets, so their sum is a histogram', () => {
  const times = { get: 100, keys: 900_000, ping: 3 };
  const stats = Object.entries(times).map(([name, us]) => {
    const stat = new CommandStat(name);
    for (let i = 0; i < 10; i++) stat.record(us, false, true);
    return stat;
  });
  const metric = commandMetrics(stats, []).find(({ name }) => name === 'kvorum_command_duration_seconds');
  const buckets = (metric?.samples ?? []).filter(({ suffix }) => suffix === '_bucket');
  const of = (cmd: string): Map<string, number> =>
    new Map(
      buckets.filter(({ labels }) => labels?.['cmd'] === cmd).map((each) => [each.labels?.['le'] ?? '', each.value]),
    );
  for (const cmd of ['keys', 'ping']) assert.deepEqual([...of(cmd).keys()], [...of('get').keys()]);
  const sumUpTo = (le: string): number =>
    Object.keys(times).reduce((sum, cmd) => sum + (of(cmd).get(le) ?? Number.NaN), 0);
  // 2^2, 2^7, 2^19 and 2^20 µs.
  assert.deepEqual(['0.000004', '0.000128', '0.524288', '1.048576', '+Inf'].map(sumUpTo), [10, 20, 20, 30, 30]);
});

test('times are not kept while tracking is off, and a reset forgets all', () => {
  const stat = new CommandStat('config|get');
  stat.record(5, true, false);
  assert.deepEqual([stat.calls, stat.failed, stat.totalUs, stat.hasTimes], [1, 1, 5, false]);
  stat.record(7, false, true);
  assert.equal(stat.percentileUs(50), 7);
  stat.reset();
  assert.deepEqual([stat.calls, stat.failed, stat.totalUs, stat.hasTimes, stat.percentileUs(50)], [0, 0, 0, false, 0]);
});

test('errors are counted by code, and codes have an end', () => {
  const stats = new ErrorStats();
  stats.count('ERR syntax error');
  stats.count('ERR no such key');
  stats.count('WRONGTYPE');
  for (let i = 0; i < 2 * MAX_ERROR_CODES; i++) stats.count(`E${i} x`);
  const counts = new Map(stats.entries());
  assert.equal(counts.get('ERR'), 2);
  assert.equal(counts.get('WRONGTYPE'), 1);
  assert.equal(counts.size, MAX_ERROR_CODES + 1);
  assert.equal(stats.total, 3 + 2 * MAX_ERROR_CODES);
});
