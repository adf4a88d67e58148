/** Commands under a lease: what they share, what they must not share, and leases of any replica set. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { sameMembers } from '../../../src/cluster/replicas.ts';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { LEASE_LIMITS } from '../../../src/repl/lease/lease-limits.ts';
import { candidatesFor } from '../../../src/repl/lease/lease-spread.ts';
import { FIRST_HOMES } from '../../../src/repl/replica/wide-homes.ts';
import { Lease } from '../../../src/repl/lease/lease.ts';
import { must } from '../../../src/util/assert.ts';
import { runnerModule } from '../../../src/wiring/runner.ts';
import { times } from '../../bench/patterns/pattern.ts';
import { Rig } from '../cost/rig.ts';
import { clusterOf } from './inside-repair.ts';
import { partsOf, rowOf } from './inside.ts';
import { feedsModule } from '../../../src/wiring/feeds.ts';
import { LeaseLoad } from './lease-load.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const partsAt = (stage: Stage, node: number): ReturnType<typeof clusterOf> =>
  clusterOf(must(stage.machines[node], 'a machine'));
const slotOfKey = (key: string): number => slotOfRow(rowOf(key));
const KEYS = times(400, (i) => `key${i}`);

function leasedAt(stage: Stage, node: number): number {
  return partsAt(stage, node).coordinator.leases?.metrics['journalTransactions'] ?? 0;
}

async function lease(stage: Stage, node: number, [a, b]: readonly [string, string]): Promise<void> {
  for (let i = 0; i < 40; i++) await stage.ask(node, 'MSET', a, '0', b, '0');
  assert.ok(leasedAt(stage, node) > 0, 'no lease is opened');
}

scenario(
  'contended counters get a lease, whose rounds all their clients share, and lose it without contention',
  async () => {
    const rig = await Rig.open({ nodes: 3, replicas: 3 });
    const { stage } = rig;
    const clients = await rig.run(() => Promise.all(times(9, (me) => rig.connect(me % 3, 'text'))));
    const replies = new Set<string>();
    const play = (steps: number, keyOf: (me: number, step: number) => string): Promise<unknown> =>
      rig.run(() =>
        Promise.all(
          clients.map(async (client, me) => {
            for (let step = 0; step < steps; step++) {
              const key = keyOf(me, step);
              replies.add(`${key} ${Number(await client.call('INCR', key))}`);
            }
          }),
        ),
      );
    const shared = (me: number, step: number): string => `key${(me * me * step + me + (step >> 1)) % 12}`;
    const proposals = (): number =>
      times(3, (node) => partsAt(stage, node).coordinator.counts.changes).reduce((a, b) => a + b);
    await play(200, shared);
    assert.equal(stage.openJournals(0), 1);
    const before = proposals();
    await play(50, shared);
    assert.ok(proposals() - before <= 55, `${proposals() - before} rounds for 50 commands of each client`);
    assert.equal(replies.size, 250 * clients.length);
    for (let ms = 0; ms < LEASE_LIMITS.idleMs + 2 * LEASE_LIMITS.reviewMs; ms += 500) {
      await play(2, (me) => `own${me}`);
      await stage.loop.advance(500);
    }
    assert.equal(stage.openJournals(0), 0);
  },
);

scenario('a lease outlasts long pipelines of scripts, and ends under long pipelines of plain writes', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  const play = async (commandOf: (key: string) => string[]): Promise<void> => {
    for (let ms = 0; ms < LEASE_LIMITS.minAgeMs + 2 * LEASE_LIMITS.reviewMs; ms += 250) {
      await stage.askAll(1, KEYS.slice(0, 60).map(commandOf));
      await stage.loop.advance(250);
    }
  };
  await load.lease(1);
  await play((key) => ['EVAL', `redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[2])`, '2', 'id', key]);
  assert.deepEqual([await load.info(1, 'journals_opened'), await load.info(1, 'journals')], [1, 1]);
  await stage.ask(1, 'MSET', 'a', '1', 'b', '2');
  await play((key) => ['SET', key, 'plain']);
  assert.equal(await load.info(1, 'journals'), 0);
});

scenario(
  'the commands of a pipeline fail one by one, and a WATCH sees a key that they create and delete',
  async (seed) => {
    const load = await LeaseLoad.open(seed);
    const { stage } = load;
    await load.lease(1);
    const failing = [
      ['RPUSH', 'list', 'x'],
      ['LMOVE', 'list', 'a', 'LEFT', 'LEFT'],
      ['INCR', 'list'],
      ['RPUSH', 'list', 'y'],
      ['LRANGE', 'list', '0', '-1'],
    ];
    assert.equal(await stage.askAll(0, failing), '[$x $y]');
    const watching = stage.beginAll(2, [
      ['WATCH', 'new', 'b'],
      ['BLPOP', 'go', '0'],
      ['MULTI'],
      ['MSET', 'a', '5', 'b', '5'],
      ['EXEC'],
    ]);
    await stage.loop.advance(50);
    await stage.askAll(0, [
      ['SET', 'new', '1'],
      ['DEL', 'new'],
      ['RPUSH', 'go', '1'],
    ]);
    await stage.loop.settle(watching);
    assert.equal(await stage.ask(0, 'GET', 'a'), '$3');
    assert.equal(stage.openJournals(0), 1);
  },
);

scenario(
  'a blocking pop takes the first key that has an element, and subscribes only when it has to wait',
  async (seed) => {
    const load = await LeaseLoad.open(seed);
    const { stage } = load;
    await load.lease(1);
    const isWanted = (): boolean =>
      partsOf(must(stage.machines[1]?.node, 'it serves'), feedsModule).interest.isWanted(rowOf('low'));
    await stage.ask(0, 'RPUSH', 'low', 'x');
    assert.equal(await stage.ask(2, 'BLPOP', 'high', 'low', '0'), '[$low $x]');
    assert.equal(isWanted(), false);
    // Some of these pushes fall between the first try and the subscription.
    for (let delayMs = 0; delayMs < 8; delayMs += 0.5) {
      const popped = stage.begin(2, 'BLPOP', `high${delayMs}`, 'low', '0');
      await stage.loop.advance(delayMs);
      await stage.ask(1, 'RPUSH', `high${delayMs}`, 'y');
      const sinceMs = stage.nowMs;
      assert.equal(await stage.loop.settle(popped), `[$high${delayMs} $y]`);
      assert.ok(stage.nowMs - sinceMs < 50, `woken after ${stage.nowMs - sinceMs} ms`);
    }
    assert.equal(isWanted(), true);
  },
);

scenario(
  'any replica set gets a lease, other members relay to it, and a restarted replica finds its pending entry',
  async (seed) => {
    const stage = (
      await Stage.open({ nodes: 5, seed, appendfsync: 'always', requestTimeoutMs: 5_000 })
    ).withFastDisks();
    await stage.loop.advance(8_000);
    const { spans } = partsAt(stage, 0).replica.journals;
    const span = must(
      spans.all().find(({ home }) => home > FIRST_HOMES),
      'a span beyond the first slots',
    );
    const inside = KEYS.filter((key) => span.has(slotOfKey(key)) && slotOfKey(key) !== span.home);
    const a = must(inside[0], 'a key');
    const b = must(
      inside.find((key) => slotOfKey(key) !== slotOfKey(a)),
      'a key in another slot',
    );
    const { topology, self } = partsAt(stage, 0).keeper;
    const [preferred] = candidatesFor(
      must(topology, 'a member'),
      partsAt(stage, 0).keeper.replicas(span.home).current,
      self,
    );
    const isHolder = (node: number): number => Number(partsAt(stage, node).keeper.self === preferred);
    const [holder = 0, voter = 0, absent = 0] = stage.replicasOf(a).sort((x, y) => isHolder(y) - isHolder(x));
    const outsider = must(
      [0, 1, 2, 3, 4].find((node) => !stage.replicasOf(a).includes(node)),
      'a member that is no replica',
    );
    await lease(stage, holder, [a, b]);
    const before = leasedAt(stage, holder);
    for (let i = 0; i < 20; i++) await stage.ask(outsider, 'MSET', a, '1', b, '1');
    assert.ok(leasedAt(stage, holder) - before >= 19, `${leasedAt(stage, holder) - before} transactions were relayed`);

    stage.machines[absent]?.end('killed');
    mock.method(partsAt(stage, voter).replica.journals, 'chosen', () => false);
    assert.equal(await stage.ask(holder, 'MSET', a, '2', b, '2'), '+OK');
    for (const node of [holder, voter]) stage.machines[node]?.end('killed');
    stage.machines[voter]?.start();
    await stage.until(() => stage.machines[voter]?.node !== undefined, 'it serves', 1);
    const { journals } = partsAt(stage, voter).replica;
    while (!journals.learn(slotOfKey(a))) await stage.loop.settle(journals.load(slotOfKey(a)));
    assert.equal(journals.isPending(slotOfKey(a), rowOf(a)), true);
    for (const node of [holder, absent]) stage.machines[node]?.start();
    await stage.loop.advance(5_000);
    assert.equal(await stage.ask(outsider, 'MGET', a, b), '[$2 $2]');
  },
);

scenario(
  'transactions on slots that stay take no locks while a join moves the others out of their lease',
  async (seed) => {
    const join = async ({ stage }: LeaseLoad): Promise<void> => {
      stage.machines[3]?.start();
      await stage.settled([0, 1, 2, 3], 4);
    };
    // The same seed gives the same placement again.
    const trial = await LeaseLoad.open(seed, 1);
    await join(trial);
    const [a, b] = KEYS.filter((key) => sameMembers(trial.stage.replicasOf(key), [0, 1, 2])) as [string, string];
    const load = await LeaseLoad.open(seed, 1);
    const { stage } = load;
    await lease(stage, 1, [a, b]);
    const locks = times(
      3,
      (node) =>
        mock.method(partsOf(must(stage.machines[node]?.node, 'it serves'), runnerModule).runner.transactions, 'newId')
          .mock,
    );
    const steps = mock.method(Lease.prototype, 'step').mock;
    const run = { isOver: false, count: 0 };
    const clients = times(3, async (node) => {
      for (; !run.isOver; run.count++) await stage.beginAll(node, [['MULTI'], ['INCR', a], ['INCR', b], ['EXEC']]);
    });
    await join(load);
    run.isOver = true;
    await stage.loop.settle(Promise.all(clients));
    assert.deepEqual(
      [a, b].map((key) => stage.replicasOf(key).includes(3)),
      [false, false],
    );
    // Only a revocation can close the journal after an abandoned round, so the transactions that wait then take locks.
    const abandoned = steps.calls.filter(({ arguments: [{ kind }] }) => kind === 'round-abandoned').length;
    steps.restore();
    assert.ok(abandoned <= 1, `${abandoned} rounds were abandoned`);
    for (const each of locks) assert.ok(each.callCount() <= abandoned, `${each.callCount()} transactions took locks`);
    assert.equal(await stage.ask(3, 'MGET', a, b), `[$${run.count} $${run.count}]`);
  },
);

scenario('a level above quorum covers the key that a relayed MOVE has not declared', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const { stage } = load;
  await load.lease(1);
  const { levelRunner } = partsOf(must(stage.machines[0]?.node, 'it serves'), runnerModule).runner;
  const confirmed = mock.method(levelRunner, 'confirm').mock;
  assert.equal(await stage.ask(0, 'KV.WITH', 'all', 'MOVE', 'a', '1'), ':1');
  assert.equal(confirmed.callCount(), 2);
});

scenario('keys that other nodes would coordinate expire under the lease, without ending it', async (seed) => {
  const load = await LeaseLoad.open(seed);
  await load.lease(1);
  for (const key of KEYS.slice(0, 20)) await load.stage.ask(0, 'SET', key, 'x', 'PX', '100');
  await load.stage.loop.advance(2_000);
  assert.deepEqual([await load.info(1, 'journals'), await load.info(1, 'expired_keys')], [1, 20]);
});
