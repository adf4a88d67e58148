/** A slot with frequent transactions keeps a lease while it moves to a fourth node. */

import assert from 'node:assert/strict';
import { type Move, planMoves } from '../../../src/cluster/topology.ts';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { must } from '../../../src/util/assert.ts';
import { clusterOf } from './inside-repair.ts';
import { partsOf, rowOf } from './inside.ts';
import { fillList, LeaseLoad, LISTS, MAX_WAIT_MS } from './lease-load.ts';
import type { Machine } from './machine.ts';
import { repliesTo } from './round-trips.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import { WideSpans } from '../../../src/repl/replica/span.ts';
import { topologyModule } from '../../../src/wiring/topology/module.ts';

const NEW = 3;
const ALL = [0, 1, 2, NEW];

/** At this limit, the slot's keys take some seconds to move. */
const BYTES_PER_SECOND = 65_536;
const KEYS = Array.from({ length: 300 }, (_, i) => `key${i}`);
const VALUE = 'v'.repeat(1_000);

type Role = 'holder' | 'staying' | 'leaving' | 'new';

async function joinedWithoutMoves(seed: number): Promise<LeaseLoad> {
  const load = await LeaseLoad.open(seed, 1);
  const { stage } = load;
  assert.equal(await stage.ask(0, 'KV.REBALANCE', 'PAUSE'), '+OK');
  must(stage.machines[NEW], 'a machine').start();
  stage.withFastDisks();
  const { keeper } = clusterOf(must(stage.machines[0], 'a machine'));
  await stage.until(() => keeper.topology?.members.length === ALL.length, 'the node has joined');
  return load;
}

class MovingLease {
  readonly load: LeaseLoad;
  readonly nodes: Readonly<Record<Role, number>>;
  private readonly slot: number;

  /** Picks a slot that the join will move. With `isTakenOver`, its present coordinator is the replica that leaves. */
  constructor(load: LeaseLoad, isTakenOver: boolean) {
    this.load = load;
    const { keeper } = clusterOf(this.machine(0));
    const joined = must(keeper.topology, 'a topology');
    const leavingAt = ({ slot, to }: Move): number => keeper.replicas(slot).current.findIndex((id) => !to.includes(id));
    const fitting = planMoves(joined).filter((move) => (isTakenOver ? leavingAt(move) === 0 : leavingAt(move) > 0));
    let move: Move | undefined;
    for (let i = 0; move === undefined; i++) {
      load.tag = `{${i}}`;
      const slot = slotOfRow(rowOf(load.tag));
      move = fitting.find((each) => each.slot === slot);
    }
    this.slot = move.slot;
    const nodes = keeper
      .replicas(move.slot)
      .current.map((id) => ALL.findIndex((node) => clusterOf(this.machine(node)).keeper.self === id));
    const [leaving = 0] = nodes.splice(leavingAt(move), 1);
    const [holder = 0, staying = 0] = nodes;
    this.nodes = { holder, staying, leaving, new: NEW };
  }

  machine(node: number): Machine {
    return must(this.load.stage.machines[node], 'a machine');
  }

  get isMoving(): boolean {
    return clusterOf(this.machine(this.nodes.holder)).keeper.replicas(this.slot).incoming.length > 0;
  }

  get isLeased(): boolean {
    const { forwarder, keeper } = clusterOf(this.machine(this.nodes.holder));
    return forwarder.leases?.leaseholderOf(this.slot) === keeper.self;
  }

  /** Resolves once the slot is moving and has a lease again. */
  async begin(clients: readonly number[]): Promise<void> {
    const { stage, tag } = this.load;
    for (const list of LISTS) await fillList(stage, tag + list);
    await repliesTo(
      stage,
      0,
      KEYS.map((key) => ['SET', tag + key, VALUE]),
    );
    assert.equal(await stage.ask(0, 'KV.REBALANCE', 'LIMIT', String(BYTES_PER_SECOND)), '+OK');
    this.load.addClients(...clients);
    await stage.loop.advance(300);
    assert.equal(await stage.ask(0, 'KV.REBALANCE', 'RESUME'), '+OK');
    await stage.until(() => this.isMoving, 'the slot moves', 5);
    await stage.loop.advance(300);
    assert.ok(this.isMoving && this.isLeased);
  }

  /** Checks all replies, and that the replicas are equal. */
  async finish(): Promise<void> {
    const { stage, tag } = this.load;
    await stage.settled(ALL, ALL.length);
    await this.load.caughtUp(...ALL);
    await this.load.finish();
    assert.equal(await stage.ask(NEW, 'EXISTS', ...KEYS.map((key) => tag + key)), `:${KEYS.length}`);
  }
}

for (const isTakenOver of [false, true]) {
  scenario(`a moving slot has a lease, if its coordinator ${isTakenOver ? 'leaves' : 'stays'}`, async (seed) => {
    const move = new MovingLease(await joinedWithoutMoves(seed), isTakenOver);
    const { load } = move;
    await move.begin([0, 1, 2]);
    const samples: boolean[] = [];
    for (; move.isMoving; await load.stage.loop.advance(10)) samples.push(move.isLeased);
    const leased = samples.filter(Boolean).length;
    assert.ok(leased > 200 && leased > 0.95 * samples.length, `leased in ${leased} of ${samples.length} samples`);
    await move.finish();
    assert.ok(load.longestMs <= MAX_WAIT_MS, `a client has waited for ${load.longestMs} ms`);
  });
}

for (const role of ['holder', 'staying', 'leaving', 'new'] as const) {
  scenario(`transactions on a moving slot survive the death of a replica: ${role}`, async (seed) => {
    const move = new MovingLease(await joinedWithoutMoves(seed), seed % 2 === 0);
    const victim = move.nodes[role];
    await move.begin([0, 1, 2].filter((node) => node !== victim));
    move.machine(victim).end('killed');
    await move.load.stage.loop.advance(1_000);
    move.machine(victim).start();
    await move.finish();
  });
}

scenario(
  'a wide lease without a holder is revoked while its home slot moves to nodes that lack its keys',
  async (seed) => {
    const stage = await Stage.open({ nodes: 5, seed, appendfsync: 'everysec', flags: ['--cluster-leases', 'all'] });
    const partsAt = (node: number): ReturnType<typeof clusterOf> => clusterOf(must(stage.machines[node], 'a machine'));
    const slotOf = (key: string): number => slotOfRow(rowOf(key));
    const spans = new WideSpans(partsAt(0).keeper);
    const { home, has } = must(spans.around(slotOf('key0')), 'a span');
    const [one = '', other = ''] = KEYS.filter((key) => has(slotOf(key)) && slotOf(key) !== home);
    const replicas = stage.replicasOf(one);
    const holderOf = (): number | undefined =>
      replicas.find((node) => partsAt(node).forwarder.leases?.leaseholderOf(slotOf(one)) === partsAt(node).keeper.self);
    for (let tries = 0; holderOf() === undefined; tries++) {
      assert.ok(tries < 200, 'no lease is opened');
      await stage.ask(replicas[0] as number, 'MSET', one, '0', other, '0');
    }
    const holder = holderOf() as number;
    assert.equal(await stage.ask(holder, 'MSET', one, '1', other, '2'), '+OK');
    stage.machines[holder]?.end('killed');

    const staying = must(
      replicas.find((node) => node !== holder),
      'a replica',
    );
    const strangers = [...stage.machines.keys()].filter((node) => !replicas.includes(node));
    const to = [...strangers, staying].map((node) => partsAt(node).keeper.self);
    const { register } = partsOf(must(stage.machines[staying]?.node, 'it serves'), topologyModule);
    await stage.loop.settle(register.change(() => [{ kind: 'start-moves', moves: [{ slot: home, to }] }], Infinity));
    assert.equal(await stage.ask(staying, 'INCR', one), ':2');
    assert.equal(await stage.ask(staying, 'INCR', other), ':3');
    assert.deepEqual(stage.violations, []);
  },
);
