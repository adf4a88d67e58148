/** The files of the history, with a full disk and torn lines, and the arithmetic of its samples. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '../../../src/env/env.ts';
import { createNodeEnv } from '../../../src/env/node-env.ts';
import { EventFeed } from '../../../src/kernel/event-feed.ts';
import { EVENT_FILE_BYTES, EventLog, MAX_EVENTS_PER_PERIOD } from '../../../src/features/history/event-log.ts';
import {
  DAY_MS,
  METRICS,
  openMetricLog,
  SAMPLE_INTERVAL_MS,
  seriesOf,
  stepsOver,
} from '../../../src/features/history/metric-log.ts';
import { Sampler } from '../../../src/features/history/sampler.ts';
import { must } from '../../../src/util/assert.ts';
import { CommandRunner } from '../../support/command-runner.ts';
import { MemoryDisk } from '../../support/memory-disk.ts';
import { commandsOfNode } from '../../support/node-commands.ts';

const { timers } = createNodeEnv({ log: silentLog });
const ALL = { sinceMs: 0, untilMs: Infinity, kinds: [], count: Infinity };

/** Each event is a millisecond later than the one before. */
function setUp() {
  let nowMs = 0;
  const env = {
    disk: new MemoryDisk(),
    timers,
    log: silentLog,
    clock: { wallMs: () => ++nowMs, monotonicUs: () => 0 },
  };
  const [log, events] = [new EventFeed(env), new EventLog(env, '/h')];
  log.listen((event) => events.record(event));
  const messages = async (query = {}) => (await events.find({ ...ALL, ...query })).map(({ message }) => message);
  return { env, disk: env.disk, log, events, messages };
}

test('marked lines, warnings and errors are events, and a query selects among them', async () => {
  const { log, events, messages } = setUp();
  log.info('unmarked');
  log.debug('a', { event: 'move', slots: 3, why: 'two words', key: 'private' });
  log.warn('b');
  log.error('c', { event: 'move' });
  assert.deepEqual(await events.find(ALL), [
    { timeMs: 1, kind: 'move', level: 'info', message: 'a', details: 'slots=3 why="two words"' },
    { timeMs: 2, kind: 'problem', level: 'warning', message: 'b', details: '' },
    { timeMs: 3, kind: 'move', level: 'error', message: 'c', details: '' },
  ]);
  assert.deepEqual(await messages({ kinds: ['move'] }), ['a', 'c']);
  assert.deepEqual(await messages({ sinceMs: 2, untilMs: 2 }), ['b']);
  assert.deepEqual(await messages({ count: 2 }), ['b', 'c']);
});

test('a warning from before the modules exist is not lost', () => {
  const log = new EventFeed(setUp().env);
  const heard: string[] = [];
  log.warn('early');
  log.listen(({ message }) => heard.push(message));
  assert.deepEqual(heard, ['early']);
});

test('a flood is counted, stays within its files, and displaces no other kind', async () => {
  const { disk, log, events, messages } = setUp();
  log.info('rare', { event: 'member' });
  for (let period = 0; period < 20; period++) {
    for (let i = 0; i < MAX_EVENTS_PER_PERIOD + 7; i++) log.warn('x'.repeat(5_000));
    events.endPeriod();
    if (period === 0) assert.equal((await events.find(ALL)).at(-1)?.details, 'omitted=7');
  }
  assert.equal((await messages())[0], 'rare');
  assert.equal(disk.list('/h').length, 3);
  for (const name of disk.list('/h')) assert.ok(disk.bytes(`/h/${name}`).length < EVENT_FILE_BYTES + 1_000);
});

test('a file that is torn at any byte loses only its last event', async () => {
  const path = '/h/events-problem.jsonl';
  for (let cut = 2; cut < 75; cut++) {
    const { disk, log, messages } = setUp();
    disk.put(path, Buffer.from('null\n\0\0\n{"timeMs":1}\n'));
    log.warn('whole');
    log.warn('törn');
    disk.put(path, disk.bytes(path).slice(0, -cut));
    log.warn('later');
    assert.deepEqual(await messages(), ['whole', 'later']);
  }
});

test('on a full disk, the latest events wait in memory, and are written once', async () => {
  const { disk, log, events, messages } = setUp();
  log.warn('before');
  disk.isFull = true;
  for (let i = 0; i < 1_000; i++) {
    log.warn(String(i), { padding: 'x'.repeat(300) });
    events.endPeriod();
  }
  const seen = await messages();
  assert.deepEqual([seen[0], seen.at(-1)], ['before', '999']);
  assert.ok(events.unwrittenBytes > 0 && events.unwrittenBytes <= EVENT_FILE_BYTES);
  disk.isFull = false;
  events.endPeriod();
  assert.deepEqual([await messages(), events.unwrittenBytes, disk.openFiles], [seen, 0, 0]);
});

test('the metrics always reach back a day, even with huge values', async () => {
  const { env, disk } = setUp();
  const ring = openMetricLog(env, '/h');
  let timeMs = 1.9e12;
  // The history is shortest just after a rotation.
  while (!disk.exists('/h/metrics.old.jsonl'))
    ring.append([(timeMs += SAMPLE_INTERVAL_MS), ...METRICS.map(() => 9e12)]);
  assert.ok((await openMetricLog(env, '/h').read()).length >= DAY_MS / SAMPLE_INTERVAL_MS);
});

test('a point is the peak of its step, and a step without samples is a gap', () => {
  const steps = stepsOver(70_000, 200_000, 100);
  assert.deepEqual(steps, { startMs: 60_000, stepMs: 60_000, count: 3 });
  const [first, second] = seriesOf(
    [
      [59_999, 99, 99],
      [60_000, 7, null],
      [90_000, 2, null],
      [180_000, 0, 5],
      [240_000, 99, 99],
    ],
    steps,
  );
  assert.deepEqual(first, [7, null, 0]);
  assert.deepEqual(second, [null, null, 5]);
});

test('a sample covers its own interval, without monitors and blocked time, also after CONFIG RESETSTAT', (t) => {
  const { server } = new CommandRunner();
  server.setCommands(commandsOfNode(server));
  let nowUs = 0;
  t.mock.method(server.env.clock, 'monotonicUs', () => nowUs);
  const sampler = new Sampler(server);
  const after = (...calls: [name: string, us: number, times: number][]) => {
    for (const [name, us, times] of calls)
      server.stats.commands.of(must(server.findCommand(name), name)).record(us, false, true, times);
    nowUs += 10e6;
    return sampler.take().slice(1, 3);
  };
  assert.deepEqual(after(['get', 5, 980], ['set', 1_023, 20]), [100, 1_023]);
  assert.deepEqual(after(['get', 9, 100], ['blpop', 5e6, 100], ['info', 900, 100]), [20, 9]);
  assert.deepEqual(after(), [0, null]);
  server.resetStats();
  assert.deepEqual(after(['get', 3, 10]), [1, 3]);
});
