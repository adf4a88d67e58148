/** Reads of large collections in a cluster: made in slices, while others write to the same key and are served. */

import assert from 'node:assert/strict';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

/** More than ten slices. */
const FIELDS = 8_000;
const AT_ONCE = 500;
const NODES = [0, 1, 2] as const;

/** Fields that are always written together, with one value; they stand far apart. */
const MARKS = Array.from({ length: 300 }, (_, i) => `mark${i}`);

const marked: ReadonlySet<string | undefined> = new Set(MARKS);

/** So few that they are drawn one by one, over several turns. */
const FEW = '130';

/** How long a turn of the loop takes; otherwise no time would pass between slices. */
const TURN_US = 200;
const SLOW_TURN_US = 25_000;
const ENTRIES = 30_000;

async function filled(seed: number, nodes = 3): Promise<Stage> {
  const stage = await Stage.open({ nodes, seed });
  for (let from = 0; from < FIELDS; from += AT_ONCE) {
    const names = Array.from({ length: AT_ONCE }, (_, i) => `field${from + i}`);
    assert.equal(await stage.ask(0, 'HSET', 'h', ...names.flatMap((name) => [name, 'value'])), `:${AT_ONCE}`);
    assert.equal(await stage.ask(0, 'ZADD', 'z', ...names.flatMap((name) => ['7', name])), `:${AT_ONCE}`);
    assert.equal(await stage.ask(0, 'SADD', 's', ...names), `:${AT_ONCE}`);
  }
  assert.equal(await stage.ask(0, 'HSET', 'h', ...MARKS.flatMap((name) => [name, '0'])), `:${MARKS.length}`);
  assert.equal(await stage.ask(0, 'ZADD', 'z', ...MARKS.flatMap((name) => ['0', name])), `:${MARKS.length}`);
  const { loop } = stage;
  loop.postTickEnd = (run) => void loop.post(TURN_US, run);
  return stage;
}

/** A connection that keeps its replies. */
async function connected(stage: Stage, index: number) {
  const replies: unknown[] = [];
  const open = { is: false };
  const client = stage.connect(index, {
    onOpen: () => {
      open.is = true;
    },
    onReply: (_text, raw) => replies.push(raw),
    onBroken: () => undefined,
  });
  await stage.until(() => open.is, 'a connection');
  const ask = async (...words: string[]): Promise<unknown> => {
    const before = replies.length;
    client.send([words]);
    await stage.until(() => replies.length > before, words[0] ?? '');
    return replies.at(-1);
  };
  return { client, replies, ask };
}

/** Writes the marks again and again until it is told to stop. */
async function writing(stage: Stage, index: number) {
  const { client, replies } = await connected(stage, index);
  let sent = 0;
  const go = { on: true };
  const next = (): void => {
    if (!go.on) return;
    if (replies.length === sent) {
      const value = String(sent);
      client.send([
        ['HSET', 'h', ...MARKS.flatMap((name) => [name, value])],
        ['ZADD', 'z', ...MARKS.flatMap((name) => [value, name])],
      ]);
      sent += 2;
    }
    stage.loop.post(100, next);
  };
  next();
  return { replies, stop: () => void (go.on = false) };
}

async function readWhileWritten(stage: Stage, nodes: readonly number[]): Promise<void> {
  const writer = await writing(stage, 1);
  let hasChanged = false;
  for (const index of nodes) {
    const reader = await connected(stage, index);
    const other = await connected(stage, index);
    for (const words of [
      // A write takes about as long as the read, so one read may see none end.
      ...Array.from({ length: 3 }, () => ['HGETALL', 'h']),
      ['HSCAN', 'h', '0', 'COUNT', '100000'],
      ['HRANDFIELD', 'h', '-100000', 'WITHVALUES'],
      ['ZRANGE', 'z', '0', '-1', 'WITHSCORES'],
      ['ZUNION', '2', 'z', 's', 'WITHSCORES'],
      ['ZDIFF', '2', 'z', 's', 'WITHSCORES'],
      // Each draw is a walk of its own.
      ...Array.from({ length: 8 }, () => ['HRANDFIELD', 'h', FEW, 'WITHVALUES']),
    ]) {
      const before = writer.replies.length;
      reader.client.send([words]);
      const count = reader.replies.length;
      let pings = 0;
      while (reader.replies.length === count) {
        await other.ask('PING');
        pings++;
      }
      const line = `${words.join(' ')} at ${index}`;
      const raw = reader.replies.at(-1) as [string, string[]] | string[];
      const flat = (words[0] === 'HSCAN' ? raw[1] : raw) as string[];
      const values = new Set(flat.filter((_, i) => i % 2 === 1 && marked.has(flat[i - 1])));
      assert.ok(values.size === 1 || (values.size === 0 && words[2] === FEW), `${line}: ${[...values].join()}`);
      if (words[0] === 'HGETALL') {
        assert.equal(flat.length, 2 * (FIELDS + MARKS.length), line);
        assert.ok(pings > 3, `${line}: ${pings} turns of another client`);
        hasChanged ||= writer.replies.length > before;
      }
    }
  }
  writer.stop();
  assert.ok(hasChanged, 'the hash has changed while it was read');
  assert.deepEqual(stage.violations, []);
}

scenario('a long read shows one version of what is being changed, and others have turns meanwhile', async (seed) => {
  await readWhileWritten(await filled(seed), NODES);
});

scenario('so it does at a node that does not own the key', async (seed) => {
  const stage = await filled(seed, 5);
  const replicas = stage.replicasOf('h');
  await readWhileWritten(stage, [[0, 1, 2, 3, 4].find((index) => !replicas.includes(index)) as number]);
});

scenario('a client that leaves during a long read takes nothing with it', async (seed) => {
  const stage = await filled(seed);
  for (const index of NODES) {
    const reader = await connected(stage, index);
    reader.client.send([['HGETALL', 'h']]);
    await stage.loop.advance(2);
    reader.client.drop();
    await stage.loop.advance(20);
    assert.equal(await stage.ask(index, 'HLEN', 'h'), `:${FIELDS + MARKS.length}`);
  }
  assert.deepEqual(stage.violations, []);
});

/** Four nodes whose ticks are so slow that a read of a whole stream takes several times `request-timeout`. */
async function slowStream(seed: number): Promise<{ stage: Stage; stranger: number; replicas: number[] }> {
  const stage = await Stage.open({ nodes: 4, seed, requestTimeoutMs: 300 });
  const add = "for i = ARGV[1] + 1, ARGV[1] + ARGV[2] do redis.call('XADD', KEYS[1], i .. '-1', 'job', i) end";
  for (let from = 0; from < ENTRIES; from += AT_ONCE)
    await stage.ask(0, 'EVAL', add, '1', 'x', String(from), String(AT_ONCE));
  const replicas = stage.replicasOf('x');
  const stranger = [0, 1, 2, 3].find((index) => !replicas.includes(index)) as number;
  const { loop } = stage;
  loop.postTickEnd = (run) => void loop.post(SLOW_TURN_US, run);
  return { stage, stranger, replicas };
}

scenario('a long read at a node without the collection outlasts request-timeout', async (seed) => {
  const { stage, stranger, replicas } = await slowStream(seed);
  const expected = await stage.ask(replicas[0] as number, 'XRANGE', 'x', '-', '+');
  assert.ok(expected?.includes(`$${ENTRIES}-1`));
  const startUs = stage.loop.nowUs;
  const reply = await stage.ask(stranger, 'XRANGE', 'x', '-', '+');
  assert.ok(reply === expected, reply?.slice(0, 100));
  assert.ok(stage.loop.nowUs - startUs > 1_500_000, `it has taken only ${stage.loop.nowUs - startUs} µs`);
  assert.deepEqual(stage.violations, []);
});

scenario('a long read starts over at another replica if the first one dies', async (seed) => {
  const { stage, stranger, replicas } = await slowStream(seed);
  const expected = await stage.ask(replicas[1] as number, 'XRANGE', 'x', '-', '+');
  const read = stage.begin(stranger, 'XRANGE', 'x', '-', '+');
  await stage.loop.advance(1_000);
  stage.machines[replicas[0] as number]?.end('killed');
  const reply = await stage.loop.settle(read);
  assert.ok(reply === expected, reply?.slice(0, 100));
  assert.deepEqual(stage.violations, []);
});
