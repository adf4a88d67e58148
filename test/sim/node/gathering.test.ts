/** Slots that transactions use together come to lie in one replica set, where a lease serves them. */

import assert from 'node:assert/strict';
import { setNameOf } from '../../../src/cluster/replicas.ts';
import { gatherLimits } from '../../../src/features/gathering/limits.ts';
import { must } from '../../../src/util/assert.ts';
import { times } from '../../bench/patterns/pattern.ts';
import { infoCounter } from '../../support/counters.ts';
import { differingRows } from './equality.ts';
import { clusterOf, replicasOf, rowOf, topologyOf } from './inside.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';

// A decision then takes about a second.
gatherLimits.windowMs = 200;

const THINK_MS = 40;
const WORKERS = 5;

/** Workers that each count their own jobs and those of their queue in one transaction, and check the replies. */
class Queues {
  readonly stage: Stage;
  private readonly workers: Promise<void>[] = [];
  private readonly wrong: string[] = [];
  private readonly done = new Map<string, number>();
  private isStopped = false;

  static async open(seed: number, options: Partial<Parameters<typeof Stage.open>[0]> = {}): Promise<Queues> {
    const shape = { nodes: 5, seed, appendfsync: 'everysec', requestTimeoutMs: 5_000, ...options };
    const stage = (await Stage.open(shape)).withFastDisks();
    await stage.loop.advance(4_000);
    return new Queues(stage);
  }

  private constructor(stage: Stage) {
    this.stage = stage;
  }

  get topology(): NonNullable<ReturnType<typeof topologyOf>> {
    return must(topologyOf(this.node), 'a member');
  }

  private get node(): NonNullable<Stage['machines'][number]['node']> {
    return must(this.stage.machines.findLast(({ node }) => node !== undefined)?.node, 'a node serves');
  }

  start(queue: string, nodeOf: (worker: number) => number): void {
    for (const [i, key] of keysOf(queue).slice(1).entries()) this.workers.push(this.work(() => nodeOf(i), queue, key));
  }

  setsOf(queue: string): string[] {
    return [...new Set(keysOf(queue).map((key) => setNameOf(replicasOf(this.node, key))))];
  }

  isGathered(queue: string): boolean {
    return this.setsOf(queue).length === 1 && !this.isMoving;
  }

  get isMoving(): boolean {
    return this.topology.slots.some(({ replicas }) => replicas.incoming.length > 0);
  }

  async gathered(...queues: string[]): Promise<void> {
    await this.stage.until(() => queues.every((queue) => this.isGathered(queue)), 'the queues are gathered', 20);
  }

  /** Returns the machine whose wide lease has the queue, or -1. */
  holderNow(queue: string): number {
    const slot = slotOfRow(rowOf(queue));
    return this.stage.machines.findIndex(({ node }) => {
      const cluster = node && clusterOf(node);
      const actor = cluster?.replica.journals.isWide(slot) === true && cluster.replica.journals.leaseholderOf(slot);
      return cluster !== undefined && actor === cluster.coordinator.actor;
    });
  }

  async holderOf(queue: string): Promise<number> {
    await this.stage.until(() => this.holderNow(queue) >= 0, 'a lease has the queue', 20);
    return this.holderNow(queue);
  }

  async finish(): Promise<void> {
    const { stage } = this;
    this.isStopped = true;
    await stage.loop.settle(Promise.all(this.workers));
    for (const [queue, count] of this.done) assert.equal(await stage.ask(4, 'GET', queue), `$${count}`);
    assert.deepEqual([...this.wrong, ...stage.violations], []);
  }

  private async work(nodeNow: () => number, queue: string, own: string): Promise<void> {
    const { stage, done } = this;
    const timers = stage.loop.life();
    for (let count = 1; !this.isStopped && this.wrong.length === 0; count++) {
      const node = nodeNow();
      const reply = await stage.beginAll(node, [['MULTI'], ['INCR', own], ['INCR', queue], ['EXEC']]);
      if (reply?.startsWith(`[:${count} `) !== true) this.wrong.push(`${own} at node ${node}: ${reply}`);
      done.set(queue, (done.get(queue) ?? 0) + 1);
      await new Promise<void>((resolve) => void timers.after(THINK_MS, resolve));
    }
  }
}

function keysOf(queue: string): string[] {
  return [queue, ...times(WORKERS, (i) => `${queue}:working:${i}`)];
}

scenario('a queue is gathered under load, gets a lease, shows in the events, and then rests', async (seed) => {
  const queues = await Queues.open(seed);
  const { stage } = queues;
  assert.ok(queues.setsOf('mail').length > 1);
  queues.start('mail', (worker) => worker);
  await queues.gathered('mail');
  const holder = await queues.holderOf('mail');
  await stage.loop.advance(500);
  const leased = async (): Promise<number> =>
    infoCounter(await stage.ask(holder, 'INFO', 'everything'), 'journal_transactions');
  const [{ epoch }, before] = [queues.topology, await leased()];
  await stage.loop.advance(4_000);
  assert.equal(queues.topology.epoch, epoch);
  assert.ok((await leased()) - before > (0.7 * WORKERS * 4_000) / THINK_MS);
  const events = (await stage.ask(3, 'KV.EVENTS', 'KIND', 'move')) ?? '';
  assert.equal(events.match(/gathering slots/g)?.length, 1);
  assert.doesNotMatch(events, /mail/);
  await queues.finish();
  await stage.loop.advance(500);
  assert.deepEqual(
    await stage.loop.settle(differingRows(stage.machines.map(({ node }) => must(node, 'it serves')))),
    [],
  );
});

scenario('a large collection that clients are writing stays, and its group comes to it', async (seed) => {
  const elsewhere = await Queues.open(seed);
  const setOf = ({ stage }: Queues, key: string): string => stage.replicasOf(key).toSorted().join();
  const before = keysOf('mail').map((key) => setOf(elsewhere, key));
  elsewhere.start('mail', (worker) => worker);
  await elsewhere.gathered('mail');
  const index = before.findIndex((set) => set !== setOf(elsewhere, 'mail'));
  await elsewhere.finish();

  const queues = await Queues.open(seed);
  const backlog = `{${must(keysOf('mail')[index], 'a slot has moved')}}backlog`;
  for (let i = 0; i < 6; i++) await queues.stage.ask(0, 'RPUSH', backlog, ...times(500, String));
  queues.start('mail', (worker) => worker);
  await queues.gathered('mail');
  assert.equal(setOf(queues, 'mail'), before[index]);
  await queues.finish();
});

scenario('independent queues of one client node get different leaseholders', async (seed) => {
  const queues = await Queues.open(seed);
  const names = ['mail', 'images', 'reports'];
  for (const name of names) queues.start(name, () => 4);
  await queues.gathered(...names);
  const holders = new Map<string, number>();
  for (const name of names) holders.set(queues.setsOf(name).join(), await queues.holderOf(name));
  assert.ok(holders.size > 1);
  assert.equal(new Set(holders.values()).size, holders.size);
  await queues.finish();
});

scenario('another replica takes the lease when its holder dies, although the clients are at none', async (seed) => {
  const queues = await Queues.open(seed);
  const { stage } = queues;
  let clientNode = 4;
  queues.start('mail', () => clientNode);
  await queues.gathered('mail');
  clientNode = times(5, Number).find((node) => !stage.replicasOf('mail').includes(node)) ?? 0;
  const first = await queues.holderOf('mail');
  await stage.loop.advance(200);
  stage.machines[first]?.end('killed');
  assert.notEqual(await queues.holderOf('mail'), first);
  stage.machines[first]?.start();
  await stage.loop.advance(1_000);
  await queues.finish();
});

scenario('nothing is gathered while it is turned off or rebalancing is paused', async (seed) => {
  const queues = await Queues.open(seed, { flags: ['--cluster-gathering', 'no'] });
  const { stage } = queues;
  const { slots } = queues.topology;
  queues.start('mail', (worker) => worker);
  await stage.loop.advance(2_500);
  assert.equal(await stage.ask(1, 'KV.REBALANCE', 'PAUSE'), '+OK');
  for (const node of times(5, Number)) await stage.ask(node, 'CONFIG', 'SET', 'cluster-gathering', 'yes');
  await stage.loop.advance(2_500);
  assert.deepEqual(queues.topology.slots, slots);
  assert.equal(await stage.ask(1, 'KV.REBALANCE', 'RESUME'), '+OK');
  await queues.gathered('mail');
  await queues.finish();
});

scenario('a cluster without a scatter width, as after an upgrade, gathers nothing until it has one', async (seed) => {
  const queues = await Queues.open(seed);
  const { stage } = queues;
  assert.equal(await stage.ask(1, 'KV.REBALANCE', 'APPLY', 'SCATTER-WIDTH', '0'), '+OK');
  await stage.until(() => queues.topology.scatter.width === 0 && !queues.topology.steering.earlier, 'it rests', 20);
  const { epoch } = queues.topology;
  queues.start('mail', (worker) => worker);
  await stage.loop.advance(2_500);
  assert.equal(queues.topology.epoch, epoch);
  assert.equal(await stage.ask(1, 'KV.REBALANCE', 'APPLY', 'SCATTER-WIDTH', '4'), '+OK');
  await queues.gathered('mail');
  await queues.finish();
});

scenario('its moves keep to the limit, and an operator can cancel them', async (seed) => {
  const queues = await Queues.open(seed);
  const { stage } = queues;
  for (const key of keysOf('mail'))
    for (let i = 0; i < 4; i++) await stage.ask(0, 'SET', `{${key}}${i}`, 'x'.repeat(10_000));
  assert.equal(await stage.ask(1, 'KV.REBALANCE', 'LIMIT', '2000'), '+OK');
  queues.start('mail', (worker) => worker);
  await stage.until(() => queues.isMoving, 'slots move', 5);
  await stage.loop.advance(2_000);
  assert.match((await stage.ask(2, 'KV.REBALANCE', 'STATUS')) ?? '', /state \$moving/);
  assert.equal(await stage.ask(2, 'KV.REBALANCE', 'CANCEL'), '+OK');
  await stage.until(() => !queues.isMoving, 'the moves end', 20);
  await stage.loop.advance(2_000);
  assert.ok(!queues.isMoving && !queues.isGathered('mail'));
  await stage.ask(1, 'KV.REBALANCE', 'LIMIT', '0');
  await stage.ask(1, 'KV.REBALANCE', 'RESUME');
  await queues.gathered('mail');
  for (const key of keysOf('mail')) assert.equal(await stage.ask(3, 'STRLEN', `{${key}}3`), ':10000');
  await queues.finish();
});

scenario('the rebalancer dies while slots are gathered, and the clients of the others get no error', async (seed) => {
  const queues = await Queues.open(seed);
  const { stage } = queues;
  const rebalancer = stage.machines.find(
    ({ node }) => node && clusterOf(node)?.keeper.self === Math.min(...queues.topology.voters.current),
  );
  const others = stage.machines.flatMap((machine, i) => (machine === rebalancer ? [] : [i]));
  queues.start('mail', (worker) => others[worker % others.length] ?? 0);
  await stage.until(() => queues.isMoving, 'slots move');
  rebalancer?.end('killed');
  await stage.loop.advance(3_000);
  rebalancer?.start();
  await queues.gathered('mail');
  await queues.holderOf('mail');
  await stage.settled(times(5, Number), 5);
  await queues.finish();
});

scenario('slots with a single copy are gathered, as on one machine with shards', async (seed) => {
  const queues = await Queues.open(seed, { replicas: 1 });
  queues.start('mail', (worker) => worker);
  await queues.gathered('mail');
  await queues.finish();
});

scenario(
  'the keys of a blocking pop are gathered and leased, and a blocked client is served at their new replicas',
  async (seed) => {
    const queues = await Queues.open(seed);
    const { stage } = queues;
    const blocked = stage.begin(1, 'BRPOP', ...times(WORKERS, (i) => `{mail:working:${i}}idle`), '0');
    for (let jobs = 0; !queues.isGathered('mail') || queues.holderNow('mail') < 0; jobs++) {
      assert.ok(jobs < 500, 'the keys are not gathered under a lease');
      await stage.ask(jobs % 5, 'LPUSH', 'mail', String(jobs));
      assert.equal(await stage.ask(3, 'BRPOP', ...keysOf('mail'), '1'), `[$mail $${jobs}]`);
      await stage.loop.advance(THINK_MS);
    }
    await stage.ask(2, 'LPUSH', '{mail:working:3}idle', 'x');
    assert.equal(await stage.loop.settle(blocked), '[${mail:working:3}idle $x]');
    await queues.finish();
  },
);

scenario('with a key for each job nothing moves, and the prefix is named to those who may read it', async (seed) => {
  const queues = await Queues.open(seed);
  const { stage } = queues;
  const { epoch } = queues.topology;
  // The script declares only two of its keys.
  const add = `redis.call('SET', 'rq:job:' .. redis.call('INCR', KEYS[1]), 1) return redis.call('INCR', KEYS[2])`;
  for (let i = 1; i <= 200; i++) {
    assert.equal(await stage.ask(2, 'EVAL', add, '2', 'rq:id', 'rq:queue'), `:${i}`);
    await stage.loop.advance(10);
  }
  await stage.loop.advance(gatherLimits.windowMs);
  assert.equal(queues.topology.epoch, epoch);
  assert.match((await stage.ask(2, 'KV.UNTAGGED')) ?? '', /^\[\[\$prefix \$rq:job: \$per-second :\d+]]$/);
  for (const [pattern, expected] of [
    ['%R~rq:*', /rq:job:/],
    ['%W~rq:*', /^\[]$/],
    ['~other:*', /^\[]$/],
  ] as const) {
    await stage.ask(2, 'ACL', 'SETUSER', 'watcher', 'reset', 'on', 'nopass', '+@all', pattern);
    assert.match((await stage.askAll(2, [['AUTH', 'watcher', 'x'], ['KV.UNTAGGED']])) ?? '', expected);
  }
});
