/** Blocked clients in a cluster cost no work while nothing changes, and no fault loses their wake-up. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { LEASE_NEWS } from '../../../src/repl/lease/lease-message.ts';
import { must } from '../../../src/util/assert.ts';
import { together } from './company.ts';
import { clusterOf, rowOf, type ClusterParts } from './inside.ts';
import type { ReplyText } from './operation.ts';
import { sendPipeline } from './pipeline-schedules.ts';
import { insist, machineAt, restart } from './restart-steps.ts';
import { scenario } from './scenario.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';
import { CHECK_ROWS, ROW_CHANGED, WANT_ROWS } from '../../../src/repl/feeds/row-interest.ts';

/** By then all replicas have answered their first checks, and the polls that follow are over. */
const CONFIRMED_MS = 2_500;

/** A check, a poll and a try. It is far below the interval at which covered keys are polled anyway. */
const RECOVERED_MS = 2_000;

/** Longer than the interval of the checks, and shorter than a lock lasts. */
const LOCKED_MS = 800;

type Words = string[];

/** Each blocking command, with the write that wakes it. */
const KINDS: readonly { wait(key: string): Words; wake(key: string): Words }[] = [
  { wait: (key) => ['BRPOP', key, '0'], wake: (key) => ['LPUSH', key, 'job'] },
  { wait: (key) => ['BLMOVE', key, `{${key}}:to`, 'LEFT', 'LEFT', '0'], wake: (key) => ['LPUSH', key, 'job'] },
  { wait: (key) => ['BLMPOP', '0', '1', key, 'LEFT'], wake: (key) => ['LPUSH', key, 'job'] },
  { wait: (key) => ['BZPOPMIN', key, '0'], wake: (key) => ['ZADD', key, '1', 'job'] },
  { wait: (key) => ['XREAD', 'BLOCK', '0', 'STREAMS', key, '$'], wake: (key) => ['XADD', key, '1-1', 'job', '1'] },
  {
    wait: (key) => ['XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', '0', 'STREAMS', key, '>'],
    wake: (key) => ['XADD', key, '1-1', 'job', '1'],
  },
];

interface Waiting {
  readonly key: string;
  readonly wake: Words;
  readonly replies: readonly ReplyText[];
}

/** Blocks one client of each kind at this node, on keys that `fits` accepts. */
async function block(stage: Stage, at: number, fits = (_key: string): boolean => true): Promise<Waiting[]> {
  const waiting: Waiting[] = [];
  for (const [i, kind] of KINDS.entries()) {
    let key = `queue ${at} ${i}`;
    for (let n = 0; !fits(key); n++) key = `queue ${at} ${i} ${n}`;
    const wait = kind.wait(key);
    if (wait[0] === 'XREADGROUP') await insist(stage, at, 'XGROUP', 'CREATE', key, 'g', '$', 'MKSTREAM');
    waiting.push({ key, wake: kind.wake(key), replies: sendPipeline(stage, at, [wait]) });
  }
  await stage.loop.advance(CONFIRMED_MS);
  return waiting;
}

async function assertWoken(stage: Stage, { wake, replies }: Waiting, withinMs: number): Promise<void> {
  const untilUs = stage.loop.nowUs + withinMs * 1000;
  while (replies.length === 0 && stage.loop.nowUs < untilUs) await stage.loop.advance(withinMs / 20);
  assert.match(replies[0] ?? 'still blocked', /job/, wake.join(' '));
}

async function wakeAll(stage: Stage, waiting: readonly Waiting[], from: number, withinMs: number): Promise<void> {
  for (const each of waiting) {
    assert.deepEqual(each.replies, []);
    assert.doesNotMatch(await insist(stage, from, ...each.wake), /^-/);
    await assertWoken(stage, each, withinMs);
  }
  assert.deepEqual(stage.violations, []);
}

/**
 * Asserts that no node reads or writes a key for longer than a subscription lasts, except for the system row that each
 * node reads once a second.
 */
async function assertIdle(stage: Stage): Promise<void> {
  const seconds = 11;
  const counts = stage.machines.flatMap(({ node }, i) =>
    node === undefined ? [] : [clusterAt(stage, i).coordinator.counts],
  );
  const before = counts.map((each) => ({ ...each }));
  await stage.loop.advance(seconds * 1_000);
  for (const [i, { reads, changes }] of before.entries()) {
    assert.equal(counts[i]?.changes, changes);
    assert.ok(must(counts[i], 'a node').reads - reads <= seconds + 1);
  }
}

function clusterAt(stage: Stage, index: number): ClusterParts {
  return must(clusterOf(must(machineAt(stage, index).node, 'it serves')), 'a node of a cluster');
}

/** Makes a node drop the notices of this method that it would send. */
function dropNotices(stage: Stage, index: number, method: number): void {
  const { bus } = clusterAt(stage, index);
  const notice = bus.notice.bind(bus);
  bus.notice = (to, outgoing) => outgoing.method !== method && notice(to, outgoing);
}

/** Makes the checks of one node fail at another, as they do at an earlier release. */
function refuseChecks(stage: Stage, from: number, at: number): void {
  const { bus } = clusterAt(stage, from);
  const { keeper } = clusterAt(stage, at);
  const request = bus.request.bind(bus);
  const unknownMethod = 999;
  bus.request = (to, outgoing, ended) => {
    const isRefused = outgoing.method === CHECK_ROWS.number && to === keeper.nameOf(keeper.self);
    return request(to, isRefused ? { ...outgoing, method: unknownMethod } : outgoing, ended);
  };
}

function open(nodes: number, seed: number, later = 0): Promise<Stage> {
  return Stage.open({ nodes, seed, later, appendfsync: 'everysec' });
}

/** A key of which node 0 is no replica, and which node 1 coordinates. */
function isRemote(stage: Stage): (key: string) => boolean {
  return (key) => stage.replicasOf(key)[0] === 1 && !stage.replicasOf(key).includes(0);
}

for (const nodes of [3, 5]) {
  scenario(`idle clients cause no reads or writes, and are woken at once, at ${nodes} nodes`, async (seed) => {
    const stage = await open(nodes, seed);
    const waiting = await block(stage, 0, nodes === 5 ? isRemote(stage) : undefined);
    await assertIdle(stage);
    await wakeAll(stage, waiting, 2, 20);
  });
}

scenario('a worker that waits again and again for many empty lists writes nothing', async (seed) => {
  const stage = await open(3, seed);
  const wait = ['BRPOP', ...Array.from({ length: 10 }, (_, i) => `queue ${i}`), '0.5'];
  const writes = (): number[] => [0, 1, 2].map((index) => clusterAt(stage, index).coordinator.counts.changes);
  await stage.loop.advance(500);
  await stage.ask(0, ...wait);
  const before = writes();
  for (let i = 0; i < 8; i++) await stage.ask(0, ...wait);
  assert.deepEqual(writes(), before);
  await stage.ask(1, 'LPUSH', 'queue 7', 'later');
  await stage.ask(1, 'LPUSH', 'queue 3', 'job');
  assert.equal(await stage.ask(0, ...wait), '[$queue 3 $job]');
});

scenario('a wake-up arrives although the proposer cannot reach the waiting node', async (seed) => {
  const stage = await open(5, seed);
  const waiting = await block(stage, 0, isRemote(stage));
  const [waiter, proposer] = [machineAt(stage, 0).name, machineAt(stage, 1).name];
  stage.network.cut(waiter, proposer);
  stage.network.cut(proposer, waiter);
  await stage.loop.advance(CONFIRMED_MS);
  await wakeAll(stage, waiting, 1, RECOVERED_MS);
});

scenario('a wake-up arrives although its proposer dies before it sends the notice', async (seed) => {
  const stage = await open(5, seed);
  const waiting = await block(stage, 0, isRemote(stage));
  dropNotices(stage, 1, ROW_CHANGED.number);
  // A periodic check must not report the writes yet. A pop that is forwarded to a node as it dies may be uncertain.
  for (const replica of [2, 3, 4]) stage.network.lag(machineName(replica), machineName(0), 200_000);
  stage.network.lag(machineName(0), machineName(1), 200_000);
  await stage.askAll(
    1,
    waiting.map(({ wake }) => wake),
  );
  machineAt(stage, 1).end('killed');
  for (const replica of [2, 3, 4]) stage.network.lag(machineName(replica), machineName(0), 0);
  for (const each of waiting) await assertWoken(stage, each, RECOVERED_MS);
});

scenario('a wake-up arrives although the leaseholder pauses before it says that its entry is chosen', async (seed) => {
  const stage = (await open(3, seed)).withFastDisks();
  const [waiting] = (await block(stage, 0, (key) => stage.replicasOf(key)[0] === 1)) as [Waiting];
  const transaction = [['MULTI'], ['INCR', `{${waiting.key}}a`], ['INCR', `{${waiting.key}}b`], ['EXEC']];
  while (stage.openJournals(0) === 0) await stage.askAll(1, transaction);
  await stage.loop.advance(100);
  for (const { number } of [ROW_CHANGED, LEASE_NEWS]) dropNotices(stage, 1, number);
  await stage.ask(1, ...waiting.wake);
  machineAt(stage, 1).pause();
  await stage.loop.advance(20);
  clusterAt(stage, 0).keeper.probe(clusterAt(stage, 1).keeper.self);
  await assertWoken(stage, waiting, 200);
});

scenario('a detour makes up for a notice before the next periodic check', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed, appendfsync: 'everysec', takesDetours: true })).withFastDisks();
  const [waiting] = (await block(stage, 0, (key) => stage.replicasOf(key)[0] === 1)) as [Waiting];
  dropNotices(stage, 1, ROW_CHANGED.number);
  const { bus, keeper } = clusterAt(stage, 0);
  const requests = mock.method(bus, 'request');
  await stage.until(
    () => requests.mock.calls.some((call) => call.arguments[1].method === CHECK_ROWS.number),
    'a check is made',
    1,
  );
  await stage.loop.advance(10);
  await stage.ask(1, ...waiting.wake);
  stage.network.cut(machineName(0), machineName(1));
  keeper.probe(clusterAt(stage, 1).keeper.self);
  await assertWoken(stage, waiting, 60);
});

scenario('the death of a proposer makes up for its notice before the next periodic check', async (seed) => {
  const stage = (await open(3, seed)).withFastDisks();
  const [waiting] = (await block(stage, 0, (key) => stage.replicasOf(key)[0] === 1)) as [Waiting];
  dropNotices(stage, 1, ROW_CHANGED.number);
  const { bus } = clusterAt(stage, 0);
  const request = bus.request.bind(bus);
  let hasChecked = false;
  bus.request = (to, outgoing, ended) => {
    hasChecked ||= outgoing.method === CHECK_ROWS.number;
    request(to, outgoing, ended);
  };
  await stage.until(() => hasChecked, 'a periodic check is made', 1);
  await stage.loop.advance(10);
  await stage.ask(1, ...waiting.wake);
  machineAt(stage, 1).end('killed');
  await assertWoken(stage, waiting, 200);
});

scenario(
  'waiting stays free while a replica is down, and subscriptions return when all replicas restart',
  async (seed) => {
    const stage = await open(5, seed);
    const waiting = await block(stage, 0, isRemote(stage));
    machineAt(stage, 1).end('killed');
    await stage.loop.advance(CONFIRMED_MS);
    await assertIdle(stage);
    for (const index of [2, 3, 4]) machineAt(stage, index).end('killed');
    await restart(stage, [1, 2, 3, 4]);
    await wakeAll(stage, waiting, 1, RECOVERED_MS);
  },
);

scenario('a wake-up arrives although the connections break as it is sent', async (seed) => {
  const stage = await open(3, seed);
  const waiting = await block(stage, 0);
  const { network } = stage;
  const [waiter, ...others] = stage.machines.map(({ name }) => must(network.hostOf(name), 'a host'));
  for (const each of waiting) {
    stage.isolate(0, 'in');
    assert.doesNotMatch(await insist(stage, 1, ...each.wake), /^-/);
    for (const other of others) network.resetBetween(must(waiter, 'a host'), other);
    network.mendAll();
    await assertWoken(stage, each, 2 * RECOVERED_MS);
    await stage.loop.advance(CONFIRMED_MS);
  }
});

scenario('a wake-up arrives although the subscriptions are lost', async (seed) => {
  const stage = await open(5, seed);
  await block(stage, 0);
  dropNotices(stage, 0, WANT_ROWS.number);
  const waiting = await block(stage, 0, (key) => / \d \d \d+$/.test(key) && isRemote(stage)(key));
  await wakeAll(stage, waiting, 1, RECOVERED_MS);
});

scenario('a wake-up arrives from a transaction whose node dies after the commit', async (seed) => {
  const stage = await open(5, seed);
  const [{ key, wake, replies }] = (await block(stage, 0, isRemote(stage))) as [Waiting];
  const dying = must(
    [2, 3, 4].find((index) => !stage.replicasOf(key).includes(index)),
    'another node is no replica either',
  );
  // The lock stays for a check, whose poll finds nothing. Then the node commits, and never writes the key.
  const { transactions } = clusterAt(stage, dying);
  const change = transactions.change.bind(transactions);
  transactions.change = async (row, op, deadlineMs) => {
    if (row !== rowOf(key)) return change(row, op, deadlineMs);
    if (op.kind !== 'lock') return new Promise(() => {});
    const outcome = await change(row, op, deadlineMs);
    await new Promise<void>((resolve) => stage.loop.life().after(LOCKED_MS, resolve));
    return outcome;
  };
  await stage.ask(dying, 'CONFIG', 'SET', 'request-timeout', '5000');
  assert.equal(await stage.askAll(dying, together(wake, ['SET', 'other', '1'])), '[:1 +OK]');
  machineAt(stage, dying).end('killed');
  await assertWoken(stage, { key, wake, replies }, RECOVERED_MS);
});

scenario('wake-ups arrive while slots move, and waiting is free again afterwards', async (seed) => {
  const stage = await open(3, seed, 1);
  const early = await block(stage, 0);
  const late = await block(stage, 1);
  await restart(stage, [3]);
  await stage.until(() => stage.movingSlots(0) > 0, 'slots move', 1);
  await wakeAll(stage, early, 2, RECOVERED_MS);
  await stage.settled([0, 1, 2, 3], 4);
  await stage.loop.advance(CONFIRMED_MS);
  await assertIdle(stage);
  await wakeAll(stage, late, 3, 20);
});

scenario('keys are polled if their replicas refuse the check, as earlier releases do', async (seed) => {
  const stage = await open(5, seed);
  for (const index of [1, 2, 3, 4]) refuseChecks(stage, 0, index);
  const waiting = await block(stage, 0, isRemote(stage));
  await wakeAll(stage, waiting.slice(0, 3), 1, 20);
  dropNotices(stage, 1, ROW_CHANGED.number);
  await wakeAll(stage, waiting.slice(3), 1, RECOVERED_MS);
});

scenario('XREADGROUP ends when its stream is flushed, expires or is overwritten', async (seed) => {
  const stage = await open(3, seed);
  for (const ending of [['FLUSHALL'], ['PEXPIRE', 's', '1500'], ['SET', 's', 'text']]) {
    await insist(stage, 1, 'XGROUP', 'CREATE', 's', 'g', '$', 'MKSTREAM');
    const replies = sendPipeline(stage, 0, [['XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', '0', 'STREAMS', 's', '>']]);
    await stage.loop.advance(CONFIRMED_MS);
    await stage.ask(1, ...ending);
    await stage.loop.advance(1_500 + RECOVERED_MS);
    assert.match(replies[0] ?? 'still blocked', /^-UNBLOCKED/, ending[0]);
  }
});
