/** One failing node makes no write uncertain, even if the key's lineage alone cannot tell what became of it. */

import assert from 'node:assert/strict';
import { markRowOf, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import type { Version } from '../../../src/keyspace/versions/version.ts';
import { raiseMarks } from '../../../src/repl/replica/flush-core.ts';
import { must } from '../../../src/util/assert.ts';
import { together } from './company.ts';
import { rowOf } from './inside.ts';
import { clusterOf } from './inside-repair.ts';
import type { Machine } from './machine.ts';
import { sendPipeline } from './pipeline-schedules.ts';
import { repliesTo } from './round-trips.ts';
import { longScenario, scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const ROUND_TRIP_MS = 4;

/** A cluster with the coordinator of the key `k`, its other replicas, and on five nodes two that must forward its writes. */
async function cast(seed: number, nodes = 5) {
  const stage = (await Stage.open({ nodes, seed, appendfsync: 'everysec', requestTimeoutMs: 5_000 })).withFastDisks();
  const { machines, network } = stage;
  for (const from of machines) for (const to of machines) network.lag(from.name, to.name, ROUND_TRIP_MS * 500);
  await stage.loop.advance(5_000);
  const replicas = stage.replicasOf('k');
  const [first, second, third] = replicas as [number, number, number];
  const [origin, other] = [...machines.keys()].filter((index) => !replicas.includes(index)) as [number, number];
  const machine = (index: number): Machine => must(machines[index], 'a machine');
  const cut = (from: number, to: number): void => network.cut(machine(from).name, machine(to).name);
  return { stage, first, second, third, origin, other, machine, cut };
}

/** It writes the first time, so that it is not taken for a read. */
const ANNOUNCING = "redis.call('SETNX', KEYS[1], 'v') redis.call('PUBLISH', 'news', ARGV[1]) return ARGV[1]";

for (const [what, commandsOf, expected] of [
  ['a script', (text: string) => [['EVAL', ANNOUNCING, '1', 'k', text]], '$again'],
  ['a MULTI', (text: string) => together(['EVAL', ANNOUNCING, '1', 'k', text], ['GET', 'k']), '[$again $v]'],
  ['a script on two keys', (text: string) => [['EVAL', ANNOUNCING, '2', 'k', '{k}2', text]], '$again'],
] as const) {
  for (const fault of ['is healthy', 'is cut off', 'dies'] as const) {
    scenario(`${what} that changes nothing publishes once if its coordinator ${fault}`, async (seed) => {
      const { stage, first, second, origin, machine, cut } = await cast(seed);
      const heard = sendPipeline(stage, second, [['SUBSCRIBE', 'news']]);
      await stage.loop.advance(100);
      await stage.askAll(origin, commandsOf('first'));
      await stage.loop.advance(100);
      if (fault !== 'is healthy') cut(first, origin);
      const reply = stage.beginAll(origin, commandsOf('again'));
      await stage.forwards(origin);
      await stage.loop.advance(3 * ROUND_TRIP_MS);
      if (fault === 'dies') machine(first).end('killed');
      assert.equal(await stage.loop.settle(reply), expected);
      stage.network.mendAll();
      await stage.loop.advance(1_000);
      assert.deepEqual(heard.join().match(/first|again/g), ['first', 'again']);
    });
  }
}

scenario('a write that only finds its key expired is repeated, and the event is published once', async (seed) => {
  const { stage, first, origin, cut } = await cast(seed);
  for (const index of stage.machines.keys()) await stage.ask(index, 'CONFIG', 'SET', 'notify-keyspace-events', 'Ex');
  const heard = sendPipeline(stage, first, [['SUBSCRIBE', '__keyevent@0__:expired']]);
  await stage.ask(origin, 'RPUSH', 'k', 'v');
  await stage.ask(origin, 'PEXPIRE', 'k', String(2 * ROUND_TRIP_MS));
  await stage.loop.advance(ROUND_TRIP_MS);
  cut(first, origin);
  assert.equal(await stage.ask(origin, 'LPUSHX', 'k', 'v'), ':0');
  await stage.loop.advance(1_000);
  assert.equal(heard.length, 2);
});

const NEXT_ENTRY = ['XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', '1', 'STREAMS', 'k', '>'];

/** Creates the stream `k` with a consumer group, and returns a connection that watches it. */
async function watchStream(stage: Stage, index: number, entries: number): Promise<() => Promise<string | undefined>> {
  for (let i = 1; i <= entries; i++) await stage.ask(index, 'XADD', 'k', `${i}-1`, 'f', 'v');
  await stage.ask(index, 'XGROUP', 'CREATE', 'k', 'g', '0');
  const replies: string[] = [];
  const client = stage.connect(index, {
    onOpen: () => client.send([['WATCH', 'k']]),
    onReply: (reply) => void replies.push(reply),
    onBroken: () => {},
  });
  await stage.loop.advance(2_000);
  return async () => {
    client.send(together(['SET', '{k}2', 'v']));
    await stage.until(() => replies.length === 4, 'the transaction is answered', 1);
    return replies.at(-1);
  };
}

for (const [what, commands] of [
  ['alone', [NEXT_ENTRY]],
  ['in a pipeline', [NEXT_ENTRY, NEXT_ENTRY]],
] as const) {
  scenario(`two consumers of a watched stream each get their own entries ${what}`, async (seed) => {
    const { stage, first, second, third, machine } = await cast(seed, 3);
    await watchStream(stage, first, 4);
    machine(third).pause();
    const replies = [first, second].map((index) => sendPipeline(stage, index, commands));
    await stage.until(() => replies.flat().length === 2 * commands.length, 'all are answered', 1);
    const ids = replies.flat().map((reply) => /\d-1/.exec(reply)?.[0] ?? reply);
    assert.deepEqual(ids.toSorted(), ['1-1', '2-1', '3-1', '4-1'].slice(0, ids.length));
  });
}

scenario('a MULTI on a watched stream gets its entry when another node overtakes its coordinator', async (seed) => {
  const { stage, first, second, third, machine } = await cast(seed, 3);
  await watchStream(stage, first, 40);
  await stage.askAll(first, together(NEXT_ENTRY));
  machine(third).pause();
  const ids: string[] = [];
  for (let round = 0; round < 8; round++) {
    const replies = [stage.beginAll(first, together(NEXT_ENTRY)), stage.begin(second, ...NEXT_ENTRY)];
    for (const reply of await stage.loop.settle(Promise.all(replies)))
      ids.push(/\d+(?=-1)/.exec(reply ?? '')?.[0] ?? `${reply}`);
  }
  assert.deepEqual(new Set(ids), new Set(Array.from(ids.keys(), (i) => String(i + 2))));
});

scenario('WATCH ignores consumer group commands, and a pipeline of them shares its round trips', async (seed) => {
  const { stage, first, second } = await cast(seed, 3);
  const exec = await watchStream(stage, second, 43);
  assert.match((await stage.ask(first, ...NEXT_ENTRY)) ?? '', /1-1/);
  assert.match((await stage.askAll(first, together(NEXT_ENTRY))) ?? '', /2-1/);
  assert.match((await stage.ask(first, ...NEXT_ENTRY.toSpliced(4, 0, 'BLOCK', '0'))) ?? '', /3-1/);
  assert.match((await stage.ask(first, ...NEXT_ENTRY.with(5, '40'))) ?? '', /43-1/);
  const acks = Array.from({ length: 40 }, (_, i) => ['XACK', 'k', 'g', `${i + 1}-1`]);
  const startUs = stage.loop.nowUs;
  assert.deepEqual(
    await repliesTo(stage, first, acks),
    acks.map(() => ':1'),
  );
  const roundTrips = (stage.loop.nowUs - startUs) / 1_000 / ROUND_TRIP_MS;
  assert.ok(roundTrips < 20, `${roundTrips} round trips`);
  assert.equal(await exec(), '[+OK]');
});

scenario('WATCH ignores the consumer group commands of every node, whether it is a replica or not', async (seed) => {
  const { stage, second } = await cast(seed, 5);
  const exec = await watchStream(stage, second, 5);
  for (const node of stage.machines.keys()) {
    assert.match((await stage.ask(node, ...NEXT_ENTRY)) ?? '', new RegExp(`${node + 1}-1`));
    assert.equal(await stage.ask(node, 'XGROUP', 'CREATECONSUMER', 'k', 'g', `idle${node}`), ':1');
    assert.equal(await stage.ask(node, 'XGROUP', 'DELCONSUMER', 'k', 'g', `idle${node}`), ':0');
  }
  assert.equal(await exec(), '[+OK]');
});

/** Flushes only the slot of `k`. FLUSHALL would also need the other slots, in which these scenarios leave no majority. */
async function flushSlot(stage: Stage, flusher: Machine): Promise<void> {
  const { coordinator } = clusterOf(flusher);
  const raise = (state: Uint8Array | undefined, ballot: Version) => ({ state: raiseMarks(state, 0, ballot), reply: 0 });
  const flushed = new Promise<{ readonly kind: string }>((resolve) => {
    coordinator.change(markRowOf(slotOfRow(rowOf('k'))), raise, coordinator.nowMs() + 1_000, resolve);
  });
  assert.equal((await stage.loop.settle(flushed)).kind, 'done');
}

for (const isMade of [true, false]) {
  scenario(`a write that was ${isMade ? '' : 'not '}made is found out behind half a flush`, async (seed) => {
    const { stage, first, second, third, origin, machine, cut } = await cast(seed);
    await stage.ask(origin, 'SET', 'k', '5');
    if (isMade) cut(first, origin);
    else cut(origin, first);
    const reply = stage.begin(origin, 'INCR', 'k');
    await stage.loop.advance(3 * ROUND_TRIP_MS);
    // The origin must not get to the key before the flush.
    machine(origin).pause();
    cut(first, third);
    await flushSlot(stage, machine(first));
    machine(first).end('killed');
    machine(origin).resume();
    assert.equal(await stage.loop.settle(reply), isMade ? ':6' : ':1');
    assert.equal(await stage.ask(second, 'EXISTS', 'k'), isMade ? ':0' : ':1');
  });
}

for (const isMade of [true, false]) {
  for (const isOld of [true, false]) {
    const what = `a write of ${isOld ? 'an old' : 'a recent'} key that was ${isMade ? '' : 'not '}made`;
    scenario(`${what} is found out behind a flush whose space is freed`, async (seed) => {
      const { stage, first, second, third, origin, machine, cut } = await cast(seed);
      await stage.ask(origin, 'SET', 'k', '5');
      // A new topology clears the logs of the latest writes.
      if (isOld) assert.equal(await stage.ask(origin, 'KV.POLICY', 'SET', 'other:', 'ORDERED'), '+OK');
      await stage.loop.advance(2_000);
      if (isMade) cut(first, origin);
      else cut(origin, first);
      const reply = stage.begin(origin, 'INCR', 'k');
      await stage.loop.advance(3 * ROUND_TRIP_MS);
      machine(origin).pause();
      await flushSlot(stage, machine(first));
      await stage.loop.advance(ROUND_TRIP_MS);
      for (const each of [second, third])
        machine(each).node?.storage.state.flushedHeads.dropping(slotOfRow(rowOf('k')));
      machine(first).end('killed');
      machine(origin).resume();
      assert.equal(await stage.loop.settle(reply), isMade ? ':6' : ':1');
    });
  }
}

scenario(
  'a write is found at the replica that has missed the flush, if the other has missed the write',
  async (seed) => {
    const { stage, first, second, third, origin, other, machine, cut } = await cast(seed);
    await stage.ask(origin, 'SET', 'k', '5');
    await stage.loop.advance(ROUND_TRIP_MS);
    cut(first, origin);
    cut(first, second);
    const reply = stage.begin(origin, 'INCR', 'k');
    await stage.loop.advance(3 * ROUND_TRIP_MS);
    machine(origin).pause();
    cut(other, third);
    await flushSlot(stage, machine(other));
    machine(first).end('killed');
    machine(origin).resume();
    assert.equal(await stage.loop.settle(reply), ':6');
    assert.equal(await stage.ask(second, 'EXISTS', 'k'), ':0');
  },
);

for (const fault of ['paused', 'slow to receive', 'slow towards the proposer'] as const) {
  longScenario(`a contested pipeline gets its replies while a replica is ${fault}`, async (seed) => {
    const { stage, first, second, third, machine } = await cast(seed, 3);
    const lag = (from: number, to: number, ms: number): void =>
      stage.network.lag(machine(from).name, machine(to).name, ms * 1_000);
    const delay = (ms: number): void => {
      if (fault === 'slow to receive') for (const each of [first, second]) lag(each, third, ms);
      else if (fault !== 'paused') lag(third, second, ms);
    };
    const errors: string[] = [];
    for (let forMs = 30; forMs < 110; forMs += 3) {
      const keys = ['a', 'b', 'c'].map((name) => `{k}${name}${forMs}`);
      if (fault === 'paused') machine(third).pause();
      delay(forMs);
      const replies = sendPipeline(
        stage,
        second,
        keys.map((key) => ['INCR', key]),
      );
      const rival = stage.begin(first, 'INCRBY', keys[forMs % 2] as string, '10');
      await stage.loop.advance(forMs);
      if (fault === 'paused') machine(third).resume();
      await stage.until(() => replies.length === keys.length, 'the pipeline is answered', 1);
      if (![...replies, await stage.loop.settle(rival)].every((reply) => /^:(1|10|11)$/.test(reply ?? '')))
        errors.push(`${forMs} ms: ${replies.map((each) => each.slice(0, 10)).join()}`);
      delay(ROUND_TRIP_MS / 2);
      // The others become more patient after each false alarm, for a while.
      await stage.loop.advance(12_000);
    }
    assert.deepEqual(errors, []);
  });
}
