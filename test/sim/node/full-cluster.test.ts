/** An application fills the disks of a cluster. It can then still delete, and writes resume by themselves. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { infoCounter } from '../../support/counters.ts';
import { expectLogErrors } from '../../support/log-errors.ts';
import { Prng } from '../prng.ts';
import { engineOf } from './inside-repair.ts';
import { longScenario, scenario } from './scenario.ts';
import { Stage } from './stage.ts';

expectLogErrors(/a compaction failed; will retry.*(?:ENOSPC|no space)/);

const MB = 2 ** 20;
/** With smaller memtables, the manifest and the spare WAL would take most of the reserve. */
const FLAGS = ['--memtable-size', '2mb'];
const RESERVE_BYTES = 6 * MB;
const NO_ROOM = /^-MISCONF Kvorum is currently refusing writes: the disk is full/;

class Disks {
  readonly stage: Stage;
  /** The keys `junk:0` and up to this number have been acknowledged. */
  count = 0;
  private readonly random: Prng;

  private constructor(stage: Stage, seed: number) {
    this.stage = stage;
    this.random = new Prng(seed).split('values');
  }

  /** `roomMb`: how much each machine can store before it is full. */
  static async open(seed: number, roomMb: readonly number[]): Promise<Disks> {
    const stage = await Stage.open({
      nodes: roomMb.length,
      seed,
      appendfsync: 'everysec',
      requestTimeoutMs: 5_000,
      flags: FLAGS,
    });
    for (const [i, { disk }] of stage.withFastDisks().machines.entries())
      disk.capacityBytes = disk.usedBytes + RESERVE_BYTES + must(roomMb[i], 'it has a size') * MB;
    assert.equal(await stage.ask(0, 'SET', 'kept', '1'), '+OK');
    return new Disks(stage, seed);
  }

  /** Text that compresses little. */
  value(bytes: number): string {
    return Array.from({ length: bytes / 10 }, () => this.random.next().toString(36).slice(2, 12)).join('');
  }

  isFull(index: number): boolean {
    return engineOf(must(this.stage.machines[index], 'a machine')).isFull;
  }

  /** Writes until writes are refused, and stay so. Any other error fails the test. */
  async fill(bytes = 20_000, isDone = (): boolean => false): Promise<void> {
    const { stage } = this;
    for (let refusals = 0; refusals < 3 && !isDone();) {
      const reply = await stage.ask(this.count % stage.machines.length, 'SET', `junk:${this.count}`, this.value(bytes));
      if (reply === '+OK') [this.count, refusals] = [this.count + 1, 0];
      else {
        assert.match(String(reply), NO_ROOM);
        refusals++;
      }
      await stage.loop.advance(refusals > 0 ? 6_000 : 5);
    }
  }

  /** Another program takes all but this much of each disk. */
  async leave(freeBytes: number): Promise<void> {
    for (const { disk } of this.stage.machines) disk.capacityBytes = disk.usedBytes + freeBytes;
    await this.stage.loop.advance(2_000);
  }

  async untilEmptied(): Promise<void> {
    const { stage } = this;
    const hasRoom = (): boolean => stage.machines.every((_, i) => !this.isFull(i));
    assert.ok(await stage.reaches(hasRoom, { withinMs: 200_000, stepMs: 500 }), stage.events.slice(-20).join('\n'));
    await stage.loop.advance(1_000);
    for (const i of stage.machines.keys()) assert.equal(await stage.ask(i, 'SET', 'again', '1'), '+OK');
    assert.deepEqual(stage.violations, []);
  }

  get keys(): string[] {
    return Array.from({ length: this.count }, (_, i) => `junk:${i}`);
  }
}

const WAYS: Readonly<Record<string, (disks: Disks) => Promise<void>>> = {
  async DEL(disks) {
    for (const key of disks.keys) assert.equal(await disks.stage.ask(0, 'DEL', key), ':1');
  },
  async 'UNLINK of more than the reserve'(disks) {
    assert.equal(await disks.stage.ask(0, 'UNLINK', ...disks.keys), `:${disks.count}`);
  },
  async EXPIRE(disks) {
    for (const key of disks.keys) {
      assert.equal(await disks.stage.ask(0, 'EXPIRE', key, '1'), ':1');
      await disks.stage.loop.advance(250);
    }
  },
  async 'KV.DELPREFIX'({ stage }) {
    assert.equal(await stage.ask(0, 'KV.DELPREFIX', 'START', 'junk:'), '+OK');
  },
  async FLUSHALL({ stage }) {
    assert.equal(await stage.ask(0, 'FLUSHALL'), '+OK');
  },
};

for (const [name, empty] of Object.entries(WAYS)) {
  for (const roomMb of [[8], [8, 8, 8]]) {
    scenario(`${name} empties the full disks of ${roomMb.length} nodes`, async (seed) => {
      const disks = await Disks.open(seed, roomMb);
      await disks.fill();
      assert.equal(await disks.stage.ask(0, 'EXISTS', ...disks.keys), `:${disks.count}`);
      await empty(disks);
      await disks.untilEmptied();
      assert.equal(await disks.stage.ask(0, 'GET', 'kept'), name === 'FLUSHALL' ? 'nil' : '$1');
    });
  }
}

for (const name of ['DEL', 'KV.DELPREFIX', 'FLUSHALL']) {
  const empty = must(WAYS[name], 'it is a way');
  scenario(`${name} works although another program has taken most of the reserves`, async (seed) => {
    const disks = await Disks.open(seed, [8, 8, 8]);
    await disks.fill();
    await disks.leave(RESERVE_BYTES / 3);
    assert.equal(engineOf(must(disks.stage.machines[0], 'a machine')).refusal?.code, 'disk-full');
    await empty(disks);
    await disks.untilEmptied();
  });

  scenario(`${name} also empties a smaller disk, which has missed writes for long`, async (seed) => {
    const disks = await Disks.open(seed, [16, 16, 6]);
    await disks.fill();
    await empty(disks);
    await disks.untilEmptied();
  });
}

longScenario('KV.DELPREFIX empties disks that are full of small values', async (seed) => {
  const disks = await Disks.open(seed, [5, 5, 5]);
  const { stage } = disks;
  for (let refusals = 0; refusals < 3; await stage.loop.advance(refusals > 0 ? 6_000 : 20)) {
    const sets = Array.from({ length: 200 }, () => ['SET', `junk:${disks.count++}`, disks.value(10)]);
    refusals = NO_ROOM.test(String(await stage.askAll(0, sets))) ? refusals + 1 : 0;
  }
  assert.equal(await stage.ask(0, 'KV.DELPREFIX', 'START', 'junk:'), '+OK');
  await disks.untilEmptied();
});

scenario('pops and trims go on, and commands that add data are refused at once, whoever calls them', async (seed) => {
  const disks = await Disks.open(seed, [8, 8, 8]);
  const { stage } = disks;
  for (let i = 0; i < 300; i++) await stage.ask(0, 'RPUSH', 'queue', disks.value(1_000));
  await stage.askAll(0, [
    ['ZADD', 'board', '1', 'a', '2', 'b'],
    ['XADD', 'log', '1-1', 'f', 'v'],
  ]);
  await disks.fill();
  const startMs = stage.nowMs;
  for (const words of [
    ['RPUSH', 'queue', 'x'],
    ['MSET', 'a', '1', 'b', '2'],
    ['KV.WITH', 'all', 'INCR', 'kept'],
    ['FUNCTION', 'LOAD', "#!lua name=l\nredis.register_function('f', function() end)"],
    ['FT.CREATE', 'index', 'SCHEMA', 'f', 'TAG'],
    ['EVAL', "return redis.call('SET', KEYS[1], 1)", '1', 'a'],
  ])
    assert.match(String(await stage.ask(1, ...words)), NO_ROOM, words[0]);
  assert.match(String(await stage.askAll(1, [['MULTI'], ['SET', 'a', '1'], ['EXEC']])), /^-EXECABORT/);
  assert.ok(stage.nowMs - startMs < 500);
  assert.match(String(await stage.ask(1, 'LPOP', 'queue')), /^\$/);
  assert.equal(await stage.ask(2, 'LTRIM', 'queue', '0', '9'), '+OK');
  assert.equal(await stage.ask(0, 'LLEN', 'queue'), ':10');
  assert.equal(await stage.ask(1, 'XTRIM', 'log', 'MAXLEN', '0'), ':1');
  assert.equal(await stage.askAll(2, [['MULTI'], ['ZREM', 'board', 'a'], ['DEL', 'junk:0'], ['EXEC']]), '[:1 :1]');
  assert.equal(await stage.ask(0, 'EVAL', "return redis.call('DEL', KEYS[1])", '1', 'junk:1'), ':1');
});

scenario('one full disk of three stops no write, until another node is down', async (seed) => {
  const disks = await Disks.open(seed, [100, 100, 2]);
  const { stage } = disks;
  await disks.fill(20_000, () => disks.count === 400);
  assert.ok(disks.isFull(2));
  must(stage.machines[1], 'a machine').end('killed');
  await stage.loop.advance(3_000);
  assert.match(String(await stage.ask(0, 'SET', 'new', '1')), NO_ROOM);
  assert.equal(await stage.ask(0, 'KV.WITH', 'one', 'SET', 'weak', '1'), '+OK');
  assert.equal(await stage.ask(0, 'DEL', 'junk:0'), ':1');
});

scenario('a node knows how fast its disk fills', async (seed) => {
  const disks = await Disks.open(seed, [100]);
  const rate = async (): Promise<number> => infoCounter(await disks.stage.ask(0, 'INFO'), 'disk_fill_rate');
  for (let i = 0; i < 600; i++) {
    await disks.stage.ask(0, 'SET', `junk:${i}`, disks.value(20_000));
    await disks.stage.loop.advance(100);
  }
  const filling = await rate();
  assert.ok(filling > 100_000 && filling < 400_000, `${filling} bytes a second`);
  await disks.stage.loop.advance(70_000);
  assert.ok((await rate()) < 1_000);
});
