/** A long write delays only the writers of its keys, on every path of a cluster (docs/design/long-writes.md). */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { WritePace } from '../../../src/dispatch/write-pace.ts';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { must } from '../../../src/util/assert.ts';
import { SLICE_ITEMS } from '../../../src/util/in-slices.ts';
import { abandonedCells } from './abandoned-cells.ts';
import { together } from './company.ts';
import { clusterOf, hasJournalFor, rowOf, transactionsOf } from './inside.ts';
import { scenario } from './scenario.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';
import { Failed } from '../../../src/cluster/rpc.ts';

const SIZE = 3_000;
const AT_ONCE = 200;

/** Four parts of 500 cells may arrive together. Each of the writes below changes at least SIZE cells. */
const MOST_WRITTEN = 2_100;

type Words = readonly string[];

const NUMBERS = Array.from({ length: SIZE }, (_, i) => `${i + 1}`);
/** They fill more than one slice of the loops over a transaction's keys. */
const KEYS = Array.from({ length: SLICE_ITEMS + 100 }, (_, i) => `cache:${i}`);
const SCORES: Words = ['ZADD', 'z', ...NUMBERS.flatMap((number) => [number, number])];
const TRIM: Words = ['ZREMRANGEBYSCORE', 'z', '0', `${SIZE / 2}`];
const APPEND = `for i = 1, ${SIZE} do redis.call('XADD', KEYS[1], i, 'f', i) end`;

/** Each begins with what those before it have left. `check` is a read, with its reply. */
const WRITES: readonly { readonly words: Words; readonly check: Words; readonly reply: number }[] = [
  { words: SCORES, check: ['ZCARD', 'z'], reply: SIZE },
  { words: ['ZUNIONSTORE', 'union', '1', 'z'], check: ['ZCARD', 'union'], reply: SIZE },
  { words: TRIM, check: ['ZCARD', 'z'], reply: SIZE / 2 },
  { words: ['RENAME', 'union', 'z'], check: ['ZCARD', 'z'], reply: SIZE },
  { words: ['ZPOPMIN', 'z', '2000'], check: ['ZCARD', 'z'], reply: SIZE - 2_000 },
  { words: ['XREADGROUP', 'GROUP', 'g', 'me', 'STREAMS', 's', '>'], check: ['XACK', 's', 'g', `${SIZE}`], reply: 1 },
  {
    words: ['XAUTOCLAIM', 's', 'g', 'you', '0', '0', 'COUNT', `${SIZE}`, 'JUSTID'],
    check: ['XGROUP', 'DELCONSUMER', 's', 'g', 'me'],
    reply: 0,
  },
  { words: ['XGROUP', 'DELCONSUMER', 's', 'g', 'you'], check: ['XACK', 's', 'g', '1'], reply: 0 },
];

const FORMS: Readonly<Record<string, (words: Words) => readonly Words[]>> = {
  alone: (words) => [words],
  'inside MULTI': (words) => together(['INCR', 'runs'], words),
  'inside a script': (words) => [['EVAL', "redis.call('INCR', 'runs') return redis.call(unpack(ARGV))", '0', ...words]],
};

async function open(nodes: number, seed: number, requestTimeoutMs = 5_000): Promise<Stage> {
  return (await Stage.open({ nodes, seed, requestTimeoutMs, mostAtOnce: AT_ONCE })).withFastDisks();
}

/** Returns a function that tells the most records that any node has written in one event since its last call. */
function watchWrites({ machines, loop }: Stage): () => number {
  let most = 0;
  for (const { node } of machines) {
    const { store } = must(node, 'it serves').server.keyspace;
    const write = store.write.bind(store);
    let [event, records] = [0, 0];
    store.write = (batch, ...rest) => {
      records = batch.count + (event === loop.eventCount ? records : 0);
      event = loop.eventCount;
      most = Math.max(most, records);
      return write(batch, ...rest);
    };
  }
  return () => {
    const seen = most;
    most = 0;
    return seen;
  };
}

for (const nodes of [3, 5]) {
  for (const [name, form] of Object.entries(FORMS)) {
    scenario(`on ${nodes} nodes, each node stores a long write ${name} in slices`, async (seed) => {
      const stage = await open(nodes, seed);
      await stage.ask(0, 'EVAL', APPEND, '1', 's');
      await stage.ask(0, 'XGROUP', 'CREATE', 's', 'g', '0');
      const mostWritten = watchWrites(stage);
      for (const [i, { words, check, reply }] of WRITES.entries()) {
        assert.doesNotMatch((await stage.askAll(i % nodes, form(words))) ?? '-', /^-|\[:\d+ -/, words[0]);
        assert.equal(await stage.ask((i + 1) % nodes, ...check), `:${reply}`, words[0]);
        const most = mostWritten();
        assert.ok(most > 0 && most <= MOST_WRITTEN, `${words[0]}: ${most} records in one tick`);
      }
      assert.equal(await stage.ask(0, 'GET', 'runs'), name === 'alone' ? 'nil' : `$${WRITES.length}`);
      assert.deepEqual([...(await abandonedCells(stage)), ...stage.violations], []);
    });
  }
}

scenario('a long write leaves a lease before it has changed anything', async (seed) => {
  const stage = await open(3, seed);
  const isLeased = (): boolean => stage.machines.some(({ node }) => hasJournalFor(must(node, 'it serves'), 'z'));
  const mostWritten = watchWrites(stage);
  for (const [i, { words, check, reply }] of WRITES.slice(0, 5).entries()) {
    for (let n = 0; n < 20 || (n < 1_000 && !isLeased()); n++) await stage.ask(n % 3, 'MSET', 'a', '1', 'b', '2');
    assert.ok(isLeased());
    await stage.askAll(i % 3, together(['INCR', 'runs'], words));
    assert.deepEqual([await stage.ask(0, ...check), await stage.ask(1, 'GET', 'runs')], [`:${reply}`, `$${i + 1}`]);
    assert.ok(mostWritten() <= MOST_WRITTEN, words[0]);
  }
});

scenario('a write that makes progress does not time out, and neither does one that waits for it', async (seed) => {
  const stage = await open(3, seed, 1_000);
  const { loop } = stage;
  await stage.ask(0, 'ZADD', 'z', '0', 'first');
  // Its 24 slices then take longer than any lock lasts by itself.
  mock.method(WritePace.prototype, 'rest', () => new Promise<void>((resolve) => void loop.post(800_000, resolve)));
  const patiently = (node: number, words: Words): Promise<unknown> => stage.beginAll(node, [words], 60_000);
  const long = patiently(0, SCORES);
  await loop.advance(500);
  const waiting = [
    patiently(1, ['ZREM', 'z', '1']),
    patiently(2, ['EVAL', "return redis.call('ZREM', KEYS[1], 2)", '2', 'z', 'other']),
  ];
  for (let second = 1; second <= 18; second++) {
    await loop.advance(1_000);
    const meanwhile = [await stage.ask(second % 3, 'ZCARD', 'z'), await stage.ask(second % 3, 'INCR', '{z}n')];
    assert.deepEqual(meanwhile, [':1', `:${second}`]);
  }
  assert.deepEqual(await loop.settle(Promise.all([long, ...waiting])), [`:${SIZE}`, ':1', ':1']);
  mock.restoreAll();
});

const FAULTS: Readonly<Record<string, { readonly left: number; happen(stage: Stage): void }>> = {
  "the client's node is killed": { left: SIZE, happen: ({ machines }) => machines[0]?.end('killed') },
  "the client's node is cut off": { left: SIZE, happen: (stage) => stage.isolate(0, 'both') },
  'a replica is killed': { left: SIZE / 2, happen: ({ machines }) => machines[1]?.end('killed') },
  'a link is cut': { left: SIZE / 2, happen: ({ network }) => network.cut(machineName(0), machineName(1)) },
};

for (const [name, { left, happen }] of Object.entries(FAULTS)) {
  scenario(`if ${name} during a long write, the key is whole and no cells are abandoned`, async (seed) => {
    const stage = await open(3, seed, 2_000);
    const uploads = (): number => clusterOf(must(stage.machines[1]?.node, 'it serves'))?.uploads.count ?? 0;
    await stage.ask(0, ...SCORES);
    await stage.until(() => uploads() === 0, 'the upload is released', 100);
    const trimmed = stage.begin(0, ...TRIM);
    await stage.until(() => uploads() > 0, 'a part arrives', 0.01);
    happen(stage);
    assert.equal((await stage.loop.settle(trimmed)) === `:${SIZE / 2}`, left < SIZE);
    assert.equal(await stage.ask(2, 'ZADD', 'z', '0', 'later'), ':1');
    stage.network.mendAll();
    for (const machine of stage.machines) machine.start();
    await stage.settled([0, 1, 2], 3);
    for (const node of [0, 1, 2]) assert.equal(await stage.ask(node, 'ZCOUNT', 'z', '1', '+inf'), `:${left}`);
    assert.deepEqual([...(await abandonedCells(stage)), ...stage.violations], []);
  });
}

scenario('MSET and DEL of many keys are atomic, and are stored in slices', async (seed) => {
  const stage = await open(3, seed, 1_000);
  const mostWritten = watchWrites(stage);
  const ends = [KEYS[0], KEYS.at(-1)] as string[];
  for (const [words, reply] of [
    [['MSET', ...KEYS.flatMap((key) => [key, 'v'])], '+OK'],
    [['DEL', ...KEYS], `:${KEYS.length}`],
  ] as const) {
    const ended = { reply: undefined as unknown };
    void stage.begin(0, ...words).then((text) => (ended.reply = text ?? 'none'));
    while (ended.reply === undefined) assert.match((await stage.ask(1, 'EXISTS', ...ends)) ?? '', /^:[02]$/);
    assert.equal(ended.reply, reply);
    assert.equal(await stage.ask(2, 'EXISTS', ...KEYS), words[0] === 'DEL' ? ':0' : `:${KEYS.length}`);
    const most = mostWritten();
    assert.ok(most <= MOST_WRITTEN, `${words[0]}: ${most} records in one tick`);
  }
});

scenario(
  'the answer to a forwarded commit does not repeat its writes, which the bus may have no room for',
  async (seed) => {
    const stage = await open(3, seed);
    const transactions = transactionsOf(must(stage.machines[0]?.node, 'it serves'));
    const foreign = must(
      KEYS.find((key) => stage.replicasOf(key)[0] === 1),
      'another node coordinates a key',
    );
    mock.method(transactions, 'homeSlot', () => slotOfRow(rowOf(foreign)));
    const change = mock.method(transactions, 'change');
    const keys = KEYS.slice(0, AT_ONCE);
    assert.equal(await stage.ask(0, 'MSET', ...keys.flatMap((key) => [key, 'v'])), '+OK');
    const outcome = await change.mock.calls.find(({ arguments: [, op] }) => op.kind === 'decide')?.result;
    assert.ok(outcome?.kind === 'done');
    assert.deepEqual(outcome.reply, { kind: 'decided', decision: { kind: 'committed', writes: new Map() } });
    assert.equal(await stage.ask(2, 'EXISTS', ...keys), `:${keys.length}`);
  },
);

scenario('every replica fsyncs an upload before its commit, also under appendfsync everysec', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, appendfsync: 'everysec', mostAtOnce: AT_ONCE });
  await stage.ask(0, ...SCORES);
  const syncs = stage.machines.map(({ node }) =>
    mock.method(must(node, 'it serves').server.keyspace.store.log, 'sync'),
  );
  const haveSynced = (): boolean[] => syncs.map((sync) => sync.mock.callCount() > 0);
  assert.equal(await stage.ask(0, 'ZREM', 'z', `${SIZE}`), ':1');
  assert.deepEqual(haveSynced(), [false, false, false]);
  assert.equal(await stage.ask(0, ...TRIM), `:${SIZE / 2}`);
  assert.deepEqual(haveSynced(), [true, true, true]);
});

scenario("a long write does not keep its key locked for the slow disk of its client's node", async (seed) => {
  const stage = await open(3, seed);
  const { loop } = stage;
  await stage.ask(0, ...SCORES);
  const { log } = must(stage.machines[0]?.node, 'it serves').server.keyspace.store;
  const sync = mock.method(log, 'sync', () => new Promise<void>((resolve) => void loop.post(8_000_000, resolve)));
  const trimmed = stage.begin(0, ...TRIM);
  await stage.until(() => sync.mock.callCount() > 0, 'the upload waits for the disk');
  const sinceMs = loop.nowUs / 1000;
  assert.equal(await stage.ask(2, 'ZADD', 'z', '0', 'later'), ':1');
  assert.ok(loop.nowUs / 1000 - sinceMs < 1_500);
  assert.equal(await loop.settle(trimmed), `:${SIZE / 2}`);
  sync.mock.restore();
  for (const node of [0, 1, 2]) assert.equal(await stage.ask(node, 'ZCARD', 'z'), `:${SIZE / 2 + 1}`);
  assert.deepEqual([...(await abandonedCells(stage)), ...stage.violations], []);
});

scenario('under a lease, a replica that has missed an upload fetches it when its vote is needed', async (seed) => {
  const stage = await open(3, seed);
  const partsAt = (node: number): NonNullable<ReturnType<typeof clusterOf>> =>
    must(clusterOf(must(stage.machines[node]?.node, 'it serves')), 'a cluster');
  await stage.ask(0, ...SCORES);
  mock.method(partsAt(2).uploads, 'answer', () => Promise.resolve(new Failed('this replica misses the upload')));
  const { transactions } = partsAt(0);
  const change = transactions.change.bind(transactions);
  let install: (() => void) | undefined;
  const installs = new Promise<void>((resolve) => {
    transactions.change = (row, op, deadlineMs) => {
      if (op.kind !== 'apply' || op.write === undefined || row !== rowOf('z')) return change(row, op, deadlineMs);
      install = resolve;
      return installs.then(() => change(row, op, deadlineMs));
    };
  });
  const trimmed = stage.begin(0, ...TRIM);
  await stage.until(() => install !== undefined, 'the transaction commits');
  stage.machines[1]?.end('killed');
  for (let tries = 0; !hasJournalFor(must(stage.machines[0]?.node, 'it serves'), 'z'); tries++) {
    assert.ok(tries < 200, 'no lease is opened');
    await stage.ask(0, 'MSET', 'a', '1', 'b', '2');
  }
  install?.();
  await stage.loop.settle(trimmed);
  assert.equal(await stage.ask(2, 'ZADD', 'z', '0', 'later'), ':1');
  assert.equal(await stage.ask(2, 'ZCARD', 'z'), `:${SIZE / 2 + 1}`);
});

scenario('a long write copies its key if its lock does not reach the own replica', async (seed) => {
  const stage = await open(3, seed);
  const [first, own] = stage.replicasOf('z') as [number, number];
  await stage.ask(first, ...SCORES);
  const { replica } = must(clusterOf(must(stage.machines[own]?.node, 'it serves')), 'a member');
  const ask = replica.ask.bind(replica);
  // A replica refuses like this after a crash.
  mock.method(replica, 'ask', (...[request, epoch, answered]: Parameters<typeof ask>) => {
    if (request.kind === 'accept' && request.row === rowOf('z')) answered({ kind: 'unable', reason: 'refused' });
    else ask(request, epoch, answered);
  });
  mock.method(replica, 'answerNow', () => undefined);
  const sinceMs = stage.nowMs;
  assert.equal(await stage.ask(own, 'ZUNIONSTORE', 'z', '1', 'z'), `:${SIZE}`);
  assert.ok(stage.nowMs - sinceMs < 250, `it took ${stage.nowMs - sinceMs} ms`);
});

scenario('uploads give a paused replica its time once, and not each anew', async (seed) => {
  const stage = await open(3, seed);
  const [first, , paused] = stage.replicasOf('z') as [number, number, number];
  await stage.ask(first, ...SCORES);
  stage.machines[paused]?.pause();
  await stage.ask(first, 'ZUNIONSTORE', 'z', '1', 'z');
  await stage.loop.advance(50);
  const sinceMs = stage.nowMs;
  assert.equal(await stage.ask(first, 'ZUNIONSTORE', 'z', '1', 'z'), `:${SIZE}`);
  assert.ok(stage.nowMs - sinceMs < 50, `it took ${stage.nowMs - sinceMs} ms`);
});
