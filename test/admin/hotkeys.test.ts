import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Args } from '../../src/commands/args.ts';
import { CommandError } from '../../src/commands/errors.ts';
import { OK, type Reply } from '../../src/commands/reply.ts';
import { stringCommands } from '../../src/commands/strings/string.ts';
import { HotKeys, SAMPLED_OF } from '../../src/dispatch/observe/hot-keys.ts';
import { TopKeys } from '../../src/dispatch/observe/top-keys.ts';
import { hotkeysCommands } from '../../src/admin/hotkeys.ts';
import { CommandRunner, show } from '../support/command-runner.ts';

const get = stringCommands.find(({ name }) => name === 'get');
assert.ok(get !== undefined);

void test('the highest sums are kept among any number of keys', () => {
  const top = new TopKeys(8);
  for (let i = 0; i < 10_000; i++) {
    top.add(0, Buffer.from(`cold:${i}`), 1);
    if (i % 3 === 0) top.add(1, Buffer.from('hot'), 1);
    if (i % 4 === 0) top.add(0, Buffer.from('warm'), 1);
  }
  assert.deepEqual(
    top.highest(2).map(({ key, database }) => `${database} ${key}`),
    ['1 hot', '0 warm'],
  );
  assert.equal(top.total, 10_000 + 3_334 + 2_500);
});

void test('a sample of the commands shows the share and the rate of each key', () => {
  let nowUs = 0;
  let seed = 1;
  const next = (): number => (seed = (seed * 48_271) % 2_147_483_647) / 2_147_483_647;
  const clock = { monotonicUs: () => nowUs, wallMs: () => nowUs / 1000 };
  const hotKeys = new HotKeys({ clock, random: { next, bytes: () => new Uint8Array(0) } });
  assert.deepEqual(hotKeys.hottest(3), []);
  // 10,000 commands a second for ten seconds; every fourth is for one key.
  for (let i = 0; i < 100_100; i++, nowUs += 100) {
    hotKeys.after(get, Args.of('GET', i % 4 === 0 ? 'hot' : `cold:${i}`), 2, 5, null);
  }
  const [hottest, second] = hotKeys.hottest(2);
  assert.equal(hottest?.key, 'hot');
  assert.equal(hottest.database, 2);
  assert.ok(Math.abs(hottest.share - 0.25) < 0.05, `share ${hottest.share}`);
  assert.ok(Math.abs(hottest.perSecond - 2_500) < 600, `${hottest.perSecond} a second`);
  assert.ok((second?.share ?? 0) < 2 / (100_000 / SAMPLED_OF) + 0.001);
  assert.equal(hotKeys.hottestShare, hottest.share);
  nowUs += 60_000_000;
  assert.deepEqual(hotKeys.hottest(1), [], 'nothing was asked for a minute');
  // Ten commands a second, all for one key: too few to matter.
  for (let i = 0; i < 300; i++, nowUs += 100_000) hotKeys.after(get, Args.of('GET', 'lonely'), 0, 5, null);
  assert.equal(hotKeys.hottestShare, 0);
});

void test('a hot key is told from chance on a quiet node, even just after a busy time', () => {
  let nowUs = 0;
  let seed = 7;
  const next = (): number => (seed = (seed * 48_271) % 2_147_483_647) / 2_147_483_647;
  const clock = { monotonicUs: () => nowUs, wallMs: () => nowUs / 1000 };
  const hotKeys = new HotKeys({ clock, random: { next, bytes: () => new Uint8Array(0) } });
  const ask = (key: string, everyUs: number): void => {
    hotKeys.after(get, Args.of('GET', key), 0, 5, null);
    nowUs += everyUs;
  };
  for (let i = 0; i < 99_990; i++) ask('busy', 100);
  // 50 commands a second, three of five for one key: 30 a second.
  for (let i = 0; i < 600; i++) ask(i % 5 < 3 ? 'cart' : `cold:${i}`, 20_000);
  const [hottest, second] = hotKeys.hottest(2);
  assert.equal(hottest?.key, 'cart');
  assert.ok(Math.abs(hottest.perSecond - 30) < 5, `${hottest.perSecond} a second`);
  assert.ok(Math.abs(hotKeys.hottestShare - 0.6) < 0.1, `share ${hotKeys.hottestShare}`);
  assert.ok((second?.share ?? 1) < 0.05, `${second?.key} has ${second?.share}`);
});

void test('HOTKEYS has the errors of Redis 8, and one measurement at a time', () => {
  const runner = new CommandRunner();
  const hotkeys = hotkeysCommands.find(({ name }) => name === 'hotkeys');
  const run = (line: string): unknown => {
    const args = Args.of(...line.split(' '));
    const command = hotkeys?.subcommands?.find(({ name }) => name === args.text(1));
    try {
      // These commands look at no row.
      return show(command?.run?.(undefined as never, args, runner) as Reply);
    } catch (error) {
      if (error instanceof CommandError) return error.reply.message;
      throw error;
    }
  };
  for (const [line, expected] of [
    ['hotkeys start', 'ERR METRICS parameter is required'],
    ['hotkeys start metrics 1 foo', 'ERR METRICS no valid metrics passed. Supported: CPU|NET'],
    ['hotkeys start metrics 1', 'ERR METRICS count does not match number of metric types provided'],
    ['hotkeys start metrics 3 cpu net', 'ERR METRICS count must be > 0 and <= 2'],
    ['hotkeys start metrics 1 cpu net', 'ERR syntax error'],
    ['hotkeys start metrics 2 cpu', 'ERR METRICS count does not match number of metric types provided'],
    ['hotkeys start metrics 2 cpu cpu', 'ERR METRICS CPU defined more than once!'],
    ['hotkeys start metrics 1 cpu count 65', 'ERR COUNT must be between 1 and 64'],
    ['hotkeys start metrics 1 cpu sample 0', 'ERR SAMPLE ratio must be positive'],
    ['hotkeys start metrics 1 cpu duration x', 'ERR DURATION must be between 1 and 1000000'],
  ] as const) {
    assert.match(JSON.stringify(run(line)), new RegExp(expected.replaceAll(/[|+()!.]/g, '\\$&')), line);
  }
  assert.equal(run('hotkeys get'), null);
  assert.equal(run('hotkeys stop'), null);
  assert.match(JSON.stringify(run('hotkeys start metrics 2 cpu net duration 5')), /OK/);
  assert.match(JSON.stringify(run('hotkeys start metrics 1 cpu')), /already in progress/);
  assert.match(JSON.stringify(run('hotkeys reset')), /stop tracking first/);
  runner.server.hotKeys.after(get, Args.of('GET', 'a'), 0, 30, null);
  runner.server.hotKeys.after(get, Args.of('GET', 'b'), 0, 10, null);
  runner.nowMs += 6_000;
  runner.server.hotKeys.after(get, Args.of('GET', 'b'), 0, 1_000, null);
  const told = JSON.stringify(run('hotkeys get'));
  assert.match(told, /"tracking-active",0/, told);
  assert.match(told, /"collection-duration-ms",5000/);
  assert.match(told, /"by-cpu-time-us",\["a",30,"b",10\]/);
  assert.match(JSON.stringify(run('hotkeys reset')), /OK/);
  assert.equal(run('hotkeys get'), null);
  // redis-server 8.8 counts 91 bytes for SET a xxxxxxxxxxxxxxxx and GET a.
  run('hotkeys start metrics 1 net');
  runner.server.hotKeys.after(get, Args.of('SET', 'a', 'x'.repeat(16)), 0, 1, OK);
  runner.server.hotKeys.after(get, Args.of('GET', 'a'), 0, 1, Buffer.from('x'.repeat(16)));
  assert.match(JSON.stringify(run('hotkeys get')), /"by-net-bytes",\["a",91\]/);
});

void test('HOTKEYS GET is that of Valkey once hotkeys-top-k is set', () => {
  let nowUs = 0;
  const clock = { monotonicUs: () => nowUs, wallMs: () => nowUs / 1000 };
  const hotKeys = new HotKeys({ clock, random: { next: () => 0.5, bytes: () => new Uint8Array(0) } });
  assert.equal(hotKeys.watchedKeys(), undefined);
  hotKeys.watch(2, 100, 3);
  const ask = (): void => {
    for (let i = 0; i < 600; i++, nowUs += 5_000) {
      hotKeys.after(get, Args.of('GET', i % 3 === 0 ? 'b' : i % 100 === 1 ? 'c' : 'a'), 1, 5, null);
    }
  };
  ask();
  assert.deepEqual(
    hotKeys.watchedKeys()?.map(({ key, database, perSecond }) => [key, database, Math.round(perSecond)]),
    [
      ['a', 1, 132],
      ['b', 1, 67],
    ],
  );
  hotKeys.reset();
  assert.deepEqual(hotKeys.watchedKeys(), [], 'until the next window is full');
  hotKeys.watch(0, 100, 3);
  assert.equal(hotKeys.watchedKeys(), undefined);
});

void test('long keys take bounded memory, and do not displace a hot one', () => {
  const top = new TopKeys(256);
  top.add(0, Buffer.from('hot'), 2);
  for (let i = 0; i < 100; i++) top.add(0, Buffer.alloc(100_000, i), 1);
  assert.equal(top.highest(1)[0]?.key, 'hot');
  assert.ok(top.highest(Infinity).length <= 11);
});
