/** A long read at a node without the collection, whose answer is fetched with a ticket (src/routing/long-answers.ts). */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { must } from '../../../src/util/assert.ts';
import { largeValuesModule } from '../../../src/wiring/large-values.ts';
import { infoCounter } from '../../support/counters.ts';
import { partsOf } from './inside.ts';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';

/** The list has more than 1 MiB, and more elements than one tick reads. */
const ELEMENTS = 12_000;
const AT_ONCE = 1_000;
const READ = ['LRANGE', 'list', '0', '-1'];
const SLOW_TURN_US = 25_000;

const element = (i: number): string => String(i).padStart(100, '0');

class Reading {
  readonly stage: Stage;
  readonly stranger: number;
  readonly replicas: readonly number[];
  /** The reply of a replica to `READ`. */
  readonly whole: string;
  private readonly fetches: { callCount(): number };

  static async open(seed: number, shape: { nodes?: number; shards?: number; later?: number } = {}): Promise<Reading> {
    const stage = (await Stage.open({ nodes: 4, seed, requestTimeoutMs: 5_000, ...shape })).withFastDisks();
    for (let from = 0; from < ELEMENTS; from += AT_ONCE)
      await stage.ask(0, 'RPUSH', 'list', ...Array.from({ length: AT_ONCE }, (_, i) => element(from + i)));
    const whole = (await stage.ask(stage.replicasOf('list')[0] as number, ...READ)) ?? '';
    assert.ok(whole.includes(element(ELEMENTS - 1)));
    return new Reading(stage, whole);
  }

  private constructor(stage: Stage, whole: string) {
    this.stage = stage;
    this.whole = whole;
    this.replicas = stage.replicasOf('list');
    this.stranger = stage.machines.findIndex((_, index) => !this.replicas.includes(index));
    const { longAnswers } = partsOf(must(stage.machines[this.stranger]?.node, 'it serves'), largeValuesModule);
    this.fetches = mock.method(longAnswers, 'fetch').mock;
  }

  get tickets(): number {
    return this.fetches.callCount();
  }

  get coordinator(): Machine {
    return must(this.stage.machines[this.replicas[0] as number], 'a machine');
  }

  /** Sends the commands to the stranger, and asserts that the last reply is the whole list, fetched with one ticket. */
  async expectWhole(...commands: readonly (readonly string[])[]): Promise<void> {
    const before = this.tickets;
    const reply = await this.stage.askAll(this.stranger, commands);
    assert.ok(reply === this.whole, `${commands.join(' | ')}: ${reply?.slice(0, 100)}`);
    assert.equal(this.tickets, before + 1);
  }

  /** Begins the read, and calls `happen` when the stranger has its ticket, while the replica is still reading. */
  async during(happen: () => unknown): Promise<string | undefined> {
    const { stage } = this;
    const { loop } = stage;
    const usual = loop.postTickEnd.bind(loop);
    loop.postTickEnd = (run) => void loop.post(SLOW_TURN_US, run);
    const before = this.tickets;
    const read = stage.beginAll(this.stranger, [READ], 30_000);
    await stage.until(() => this.tickets > before, 'the read has a ticket', 1);
    loop.postTickEnd = usual;
    await happen();
    const reply = await loop.settle(read);
    assert.deepEqual(stage.violations, []);
    return reply;
  }

  /** Opens a connection that collects what it receives. */
  async connect(index: number) {
    const replies: string[] = [];
    const events = { onOpen() {}, onBroken() {}, onReply: (text: string) => void replies.push(text) };
    const client = this.stage.connect(index, events);
    await this.stage.until(() => client.isOpen, 'a connection');
    const send = async (...commands: readonly (readonly string[])[]): Promise<string[]> => {
      const before = replies.length;
      client.send(commands);
      await this.stage.until(() => replies.length >= before + commands.length, 'the replies', 1);
      return replies.slice(before);
    };
    return { client, replies, send };
  }
}

scenario('every caller gets the whole list, in the order of its pipeline', async (seed) => {
  const reading = await Reading.open(seed);
  const { stage, stranger, whole } = reading;
  await reading.expectWhole(READ);
  for (const level of ['one', 'all']) await reading.expectWhole(['KV.WITH', level, ...READ]);
  assert.ok((await stage.askAll(stranger, [['MULTI'], READ, ['EXEC']])) === `[${whole}]`);
  assert.ok((await stage.ask(stranger, 'EVAL', "return redis.call('LRANGE', KEYS[1], 0, -1)", '1', 'list')) === whole);
  const { send } = await reading.connect(stranger);
  const [read, trimmed, length] = await send(READ, ['LTRIM', 'list', '1', '-1'], ['LLEN', 'list']);
  assert.deepEqual([read === whole, trimmed, length], [true, '+OK', `:${ELEMENTS - 1}`]);
});

scenario('the read is tracked, counted and in the slow log at the node of its client', async (seed) => {
  const reading = await Reading.open(seed);
  const { stage, stranger } = reading;
  const listener = await reading.connect(stranger);
  const [id = ''] = await listener.send(['CLIENT', 'ID'], ['SUBSCRIBE', '__redis__:invalidate']);
  const { send } = await reading.connect(stranger);
  await send(['CONFIG', 'SET', 'slowlog-log-slower-than', '0'], ['CLIENT', 'TRACKING', 'ON', 'REDIRECT', id.slice(1)]);
  const hits = async (): Promise<number> => infoCounter((await send(['INFO', 'stats']))[0] ?? '', 'keyspace_hits');
  const before = await hits();
  await send(READ);
  assert.deepEqual([reading.tickets, (await hits()) - before], [1, 1]);
  assert.match((await send(['SLOWLOG', 'GET']))[0] ?? '', /\$LRANGE \$list/);
  await stage.ask(reading.replicas[1] as number, 'LPOP', 'list');
  await stage.until(() => listener.replies.at(-1)?.includes('$list') === true, 'the key is invalidated', 1);
});

scenario('a user gets the list only if it may read the key', async (seed) => {
  const reading = await Reading.open(seed);
  const { stage, stranger } = reading;
  await stage.ask(stranger, 'ACL', 'SETUSER', 'reader', 'on', '>secret', '%R~list', '+lrange');
  await stage.ask(stranger, 'ACL', 'SETUSER', 'writer', 'on', '>secret', '%W~list', '+lrange');
  await reading.expectWhole(['AUTH', 'reader', 'secret'], READ);
  assert.match((await stage.askAll(stranger, [['AUTH', 'writer', 'secret'], READ])) ?? '', /^-NOPERM/);
});

scenario('a shard gets the list from another, also with a cold cache', async (seed) => {
  const reading = await Reading.open(seed, { nodes: 6, shards: 2 });
  for (const { node, disk } of reading.stage.machines) {
    await reading.stage.loop.settle(must(node, 'it serves').storage.engine.compact());
    mock.method(disk, 'missesPageCache', () => true);
  }
  await reading.expectWhole(READ);
});

const failures: Readonly<Record<string, (reading: Reading) => unknown>> = {
  pauses: ({ coordinator }) => coordinator.pause(),
  stops: ({ coordinator }) => coordinator.stop(),
  'is cut off': ({ stage, replicas }) => stage.isolate(replicas[0] as number, 'both'),
  'loses its link to the stranger': ({ stage, stranger, coordinator }) =>
    stage.network.cut(coordinator.name, machineName(stranger)),
  restarts: ({ coordinator }) => {
    coordinator.end('killed');
    coordinator.start();
  },
};

for (const [what, fail] of Object.entries(failures)) {
  scenario(`the read ends well if the replica that runs it ${what}`, async (seed) => {
    const reading = await Reading.open(seed);
    const reply = await reading.during(() => fail(reading));
    assert.ok(reply === reading.whole, reply?.slice(0, 100));
  });
}

for (const end of [['DEL', 'list'], ['RENAME', 'list', 'other'], ['PEXPIRE', 'list', '1'], ['FLUSHALL']]) {
  scenario(`a read that has begun gives the whole list despite ${end[0]} and a new key of that name`, async (seed) => {
    const reading = await Reading.open(seed);
    const { stage, replicas } = reading;
    const reply = await reading.during(async () => {
      assert.match((await stage.ask(replicas[1] as number, ...end)) ?? '', /^[:+]/);
      await stage.loop.advance(2);
      assert.equal(await stage.ask(replicas[1] as number, 'RPUSH', 'list', 'new'), ':1');
    });
    assert.ok(reply === reading.whole, reply?.slice(0, 100));
  });
}

scenario('the list is whole at every moment of a join', async (seed) => {
  const reading = await Reading.open(seed, { later: 1 });
  const { stage, stranger, whole } = reading;
  must(stage.machines[4], 'a machine').start();
  await stage.until(() => stage.movingSlots(0) > 0, 'slots move', 1);
  do assert.ok((await stage.ask(stranger, ...READ)) === whole);
  while (stage.movingSlots(0) > 0 && reading.tickets < 20);
  assert.ok(reading.tickets > 0);
  assert.deepEqual(stage.violations, []);
});

scenario('a client that closes while it waits harms no later read', async (seed) => {
  const reading = await Reading.open(seed);
  const { client } = await reading.connect(reading.stranger);
  client.send([READ]);
  await reading.stage.until(() => reading.tickets > 0, 'the read has a ticket');
  client.drop();
  await reading.expectWhole(READ);
  assert.deepEqual(reading.stage.violations, []);
});
