import assert from 'node:assert/strict';
import { test } from 'node:test';
import { planVoters, type TopologyChange } from '../../../src/cluster/topology.ts';
import { EngineError } from '../../../src/engine/engine-error.ts';
import { applyPlans, TopologyError, type TopologyPlan } from '../../../src/repl/topology/topology-register.ts';
import { draining } from '../../../src/repl/topology/topology-forget.ts';
import { NO_LOG, TopologyNet, type TopologyNode } from './topology-net.ts';

const SEEDS = Number(process.env['TOPOLOGY_SEEDS'] ?? 8);
const FIRST_SEED = Number(process.env['TOPOLOGY_SEED'] ?? 1);

async function cluster(net: TopologyNet, count: number): Promise<TopologyNode[]> {
  const nodes = Array.from({ length: count }, () => net.add());
  for (const node of nodes) {
    await net.loop.settle(node.joining.enter(node === nodes[0] ? [] : [(nodes[0] as TopologyNode).address]));
  }
  return nodes;
}

/** A change that leaves a trace and is made once, however often its plan runs. */
function trace(name: string): TopologyPlan {
  return (topology) =>
    topology.policies.some((policy) => policy.prefix === name)
      ? []
      : [{ kind: 'set-policies', policies: [...topology.policies, { prefix: name }] }];
}

/** One step towards the right voters. */
function voters(topology: Parameters<TopologyPlan>[0]): readonly TopologyChange[] {
  if (topology.voters.incoming.length > 0) return [{ kind: 'finish-voters' }];
  const step = planVoters(topology);
  return step === undefined ? [] : [step];
}

function change(node: TopologyNode, plan: TopologyPlan, withinMs = 5_000): Promise<unknown> {
  return node.register.change(plan, node.net.loop.nowUs / 1000 + withinMs);
}

void test('a node founds a cluster, others join at any member, and all serve with the same document', async () => {
  const net = new TopologyNet(1);
  const [first, second] = (await cluster(net, 2)) as [TopologyNode, TopologyNode];
  const third = net.add();
  await net.loop.settle(third.joining.enter(['127.0.0.1:1', second.address]));
  assert.equal(third.keeper.self, 3);
  assert.equal(third.cleared, 1);
  // The others hear of the epoch with the next message.
  for (const node of [first, second]) node.keeper.heard(third.entry.identity, third.keeper.epoch);
  await net.loop.advance(100);
  for (const node of net.nodes) {
    assert.equal(node.keeper.epoch, 3);
    assert.deepEqual(
      node.topology.members.map(({ id, identity }) => [id, identity]),
      net.nodes.map((each) => [each.number, each.entry.identity]),
    );
    assert.ok(node.keeper.isShared);
  }
  assert.equal(net.documents.size, 3);
});

void test('a node fetches a document from another peer if the first does not answer', async () => {
  const net = new TopologyNet(1);
  const [first, second, third] = (await cluster(net, 3)) as [TopologyNode, TopologyNode, TopologyNode];
  net.cut.add('1 3').add('2 3');
  await net.loop.settle(change(first, trace('new')));
  const { epoch } = first.keeper;
  second.keeper.heard(first.entry.identity, epoch);
  await net.loop.advance(100);

  net.cut.clear();
  first.handlers.clear();
  third.keeper.heard(first.entry.identity, epoch);
  await net.loop.advance(50);
  third.keeper.heard(second.entry.identity, epoch);
  await net.loop.advance(60);
  assert.ok(third.keeper.epoch < epoch, 'a peer has a patience to answer');
  third.keeper.heard(second.entry.identity, epoch);
  await net.loop.advance(10);
  assert.equal(third.keeper.epoch, epoch);
});

void test('with bootstrap, the first seed founds a cluster only when all others say that they have none', async () => {
  const net = new TopologyNet(4);
  const [first, second, third] = [net.add(), net.add(), net.add()];
  const seeds = net.nodes.map(({ address }) => address);
  third.crash();
  const early = [first, second].map((node) => node.joining.enter(seeds, true));
  await net.loop.advance(30_000);
  assert.deepEqual([first.keeper.topology, second.keeper.topology], [undefined, undefined]);
  third.start();
  await net.loop.settle(Promise.all([...early, third.joining.enter(seeds, true)]));
  assert.equal(first.keeper.self, 1);
  assert.equal(new Set(net.nodes.map((node) => node.topology.clusterId)).size, 1);
});

void test('with bootstrap, a first seed that has lost its disk joins the cluster of the others', async () => {
  const net = new TopologyNet(5);
  const members = await cluster(net, 2);
  const [empty, waiting] = [net.add(), net.add()];
  const seeds = [empty, waiting, ...members].map(({ address }) => address);
  await net.loop.settle(empty.joining.enter(seeds, true));
  assert.equal(empty.topology.clusterId, members[0]?.topology.clusterId);
});

void test('a member that has given its slots away is told that it stays without any', async () => {
  const net = new TopologyNet(3);
  const [, second] = (await cluster(net, 2)) as [TopologyNode, TopologyNode];
  const warnings: string[] = [];
  net.log = { ...NO_LOG, warn: (message) => void warnings.push(message) };
  await net.loop.settle(change(second, draining(second.entry.identity)));
  second.crash();
  second.start();
  await net.loop.settle(second.joining.enter([]));
  assert.match(String(warnings), /keeps weight 0/);
});

void test('a member comes back with what it knew, and at a new address corrects its entry', async () => {
  const net = new TopologyNet(2);
  const [first, second] = (await cluster(net, 2)) as [TopologyNode, TopologyNode];
  second.crash();
  await net.loop.advance(1_000);
  second.entry = { ...second.entry, busPort: 18_000, weight: 2 };
  second.start();
  assert.equal(second.keeper.self, 2);
  await net.loop.settle(second.joining.enter([]));
  await net.loop.advance(2_000);
  const entry = second.topology.members.find((member) => member.id === 2);
  assert.deepEqual([entry?.busPort, entry?.weight, second.keeper.epoch], [18_000, 2, 3]);
  assert.equal(first.up, true);
});

void test('a node with keys joins nobody, by itself or by CLUSTER MEET', async () => {
  const net = new TopologyNet(3);
  const [first] = (await cluster(net, 1)) as [TopologyNode];
  const other = net.add();
  other.keys = 1;
  await assert.rejects(net.loop.settle(other.joining.enter([first.address])), /has keys of its own/);
  await net.loop.settle(other.joining.enter([]));
  first.keys = 1;
  const before = [first.keeper.clusterId, other.keeper.clusterId];
  await assert.rejects(net.loop.settle(first.joining.meet(other.address)), (error: unknown) => {
    assert.ok(error instanceof TopologyError);
    assert.match(error.message, /keys of its own.*keys of its own/);
    return true;
  });
  assert.deepEqual([first.keeper.clusterId, other.keeper.clusterId], before);
  // Which of the two asks does not matter: the one without keys follows.
  first.keys = 0;
  await net.loop.settle(first.joining.meet(other.address));
  assert.equal(first.keeper.clusterId, other.keeper.clusterId);
  assert.deepEqual([first.keeper.self, other.keeper.self], [2, 1]);
  const third = net.add();
  await net.loop.settle(third.joining.enter([]));
  await net.loop.settle(first.joining.meet(third.address));
  assert.equal(third.keeper.clusterId, other.keeper.clusterId);
  assert.equal(third.keeper.self, 3);
});

void test('a node whose versions could be taken for those of a member is not let in', async () => {
  const net = new TopologyNet(3);
  const [first] = (await cluster(net, 1)) as [TopologyNode];
  const other = net.add();
  other.crash();
  other.entry = { ...other.entry, identity: first.entry.identity.slice(0, 8).padEnd(40, 'f') };
  other.start();
  await net.loop.settle(other.joining.enter([]));
  await assert.rejects(net.loop.settle(other.joining.meet(first.address)), /same prefix as that of a member/);
  assert.equal(first.topology.members.length, 1);
});

void test('a node alone lets nobody in while it has a row too large to be shared, and looks for one no more once it is not alone', async () => {
  const net = new TopologyNet(4);
  const [first] = (await cluster(net, 1)) as [TopologyNode];
  first.keys = 1;
  first.largeRow = 'key "big" has 99 bytes';
  const other = net.add();
  await net.loop.settle(other.joining.enter([]));
  await assert.rejects(
    net.loop.settle(other.joining.meet(first.address)),
    /nor this one the other: no node can join: key "big"/,
  );
  assert.equal(first.keeper.topology?.members.length, 1);
  first.largeRow = undefined;
  first.swapped = 'databases are exchanged';
  await assert.rejects(net.loop.settle(other.joining.meet(first.address)), /databases are exchanged/);
  // What was found of the rows is still valid.
  first.swapped = undefined;
  await net.loop.settle(other.joining.meet(first.address));
  assert.equal(first.keeper.topology?.members.length, 2);
  const { looks } = first;
  assert.ok(looks >= 2);
  first.largeRow = 'key "grown" has 99 bytes';
  const third = net.add();
  await net.loop.settle(third.joining.enter([first.address]));
  assert.equal(first.keeper.topology?.members.length, 3);
  assert.equal(first.looks, looks);
});

void test('a node between two clusters has a replica to name for what was begun in the former one: itself', async () => {
  const net = new TopologyNet(5);
  const [first] = (await cluster(net, 1)) as [TopologyNode];
  const { keeper } = first;
  const replicas = keeper.replicas(7);
  const former = keeper.withdraw();
  assert.ok(former !== undefined && keeper.self === 0 && keeper.topology === undefined);
  assert.equal(keeper.replicas(7), replicas);
  keeper.restore(former);
  assert.equal(keeper.replicas(7), replicas);
  assert.equal(keeper.self, 1);
});

void test('a node whose disk is full joins when it is not any more; meanwhile it goes on asking, and CLUSTER MEET says why', async () => {
  const net = new TopologyNet(6);
  const [first] = (await cluster(net, 1)) as [TopologyNode];
  const other = net.add();
  other.refusal = new EngineError('refused', 'the disk is full');
  const entered = other.joining.enter([first.address]);
  await net.loop.advance(3_000);
  assert.equal(other.keeper.topology, undefined);
  assert.ok(other.cleared > 3);
  other.refusal = undefined;
  await net.loop.settle(entered);
  assert.equal(other.keeper.self, 2);

  const third = net.add();
  await net.loop.settle(third.joining.enter([]));
  third.refusal = new EngineError('refused', 'the disk is full');
  await assert.rejects(net.loop.settle(third.joining.meet(first.address)), /the disk is full/);
  assert.equal(third.keeper.self, 1, 'it is alone in its cluster as before');
  third.refusal = new EngineError('corruption', 'a damaged table');
  const fourth = net.add();
  fourth.refusal = third.refusal;
  await assert.rejects(net.loop.settle(fourth.joining.enter([first.address])), /a damaged table/);
});

void test('who is forgotten while it is away learns of it, and keeps nothing for itself', async () => {
  const net = new TopologyNet(6);
  const [first, second] = (await cluster(net, 2)) as [TopologyNode, TopologyNode];
  second.crash();
  await net.loop.settle(change(first, (topology) => [{ kind: 'remove-member', id: topology.members[1]?.id ?? 0 }]));
  assert.deepEqual([first.topology.members.length, first.keeper.isShared], [1, true]);
  second.start();
  assert.equal(second.keeper.self, 2);
  second.keeper.heard(first.entry.identity, first.keeper.epoch);
  await net.loop.advance(1_000);
  assert.deepEqual([second.keeper.self, second.keeper.isShared, second.keeper.epoch], [0, true, 3]);
  assert.deepEqual(second.keeper.replicas(5).current, [1]);
});

void test('plans that wait go together; one that is refused leaves the others alone', async () => {
  const net = new TopologyNet(4);
  const [first] = (await cluster(net, 1)) as [TopologyNode];
  const refused = (): never => {
    throw new TopologyError('refused', 'no');
  };
  const impossible = (): TopologyChange[] => [{ kind: 'remove-member', id: 1 }];
  const { next, refusals } = applyPlans(first.topology, [trace('a'), refused, impossible, trace('b'), trace('a')]);
  assert.equal(next.epoch, 2);
  assert.deepEqual(
    next.policies.map((policy) => policy.prefix),
    ['a', 'b'],
  );
  assert.deepEqual(
    refusals.map((error) => error?.code),
    [undefined, 'refused', 'refused', undefined, undefined],
  );
  assert.equal(applyPlans(next, [trace('a')]).next, next);
  const outcomes = await net.loop.settle(
    Promise.allSettled([change(first, trace('a')), change(first, refused), change(first, trace('b'))]),
  );
  assert.deepEqual(
    outcomes.map(({ status }) => status),
    ['fulfilled', 'rejected', 'fulfilled'],
  );
  assert.ok(first.keeper.epoch <= 3);
});

void test('without a majority of voters nothing changes, and it says so', async () => {
  const net = new TopologyNet(5);
  const [first, second] = (await cluster(net, 3)) as [TopologyNode, TopologyNode];
  for (let i = 0; i < 4; i++) await net.loop.settle(change(first, voters));
  assert.deepEqual(first.topology.voters, { current: [1, 2, 3], incoming: [] });
  gossip(net);
  await net.loop.advance(100);
  first.crash();
  await net.loop.settle(change(second, trace('two of three')));
  (net.nodes[2] as TopologyNode).crash();
  await assert.rejects(net.loop.settle(change(second, trace('one of three'), 1_000)), /too few voters/);
});

/** All tell all which epoch they have, as membership does. */
function gossip(net: TopologyNet): void {
  for (const hearer of net.nodes) {
    for (const teller of net.nodes) hearer.keeper.heard(teller.entry.identity, teller.keeper.epoch);
  }
}

/** Nodes join, change things, crash, come back and are cut off; then all is well again. */
async function chaos(seed: number): Promise<{ acknowledged: number; epochs: number }> {
  const net = new TopologyNet(seed);
  const { random, loop } = net;
  const acknowledged: string[] = [];
  const first = net.add();
  await loop.settle(first.joining.enter([]));
  net.loss = random.pick([0, 0.02, 0.2]);
  net.maxDelayMs = random.pick([1, 20, 200]);
  let traces = 0;
  for (let step = 0; step < 40; step++) {
    const node = random.pick(net.nodes);
    const dice = random.next();
    if (dice < 0.15 && net.nodes.length < 5) {
      const newcomer = net.add();
      void newcomer.joining.enter(net.nodes.map((each) => each.address));
    } else if (dice < 0.25) {
      if (node.up) node.crash();
      else {
        node.start();
        void node.joining.enter(net.nodes.map((each) => each.address));
      }
    } else if (dice < 0.35) {
      const other = random.pick(net.nodes);
      if (other !== node) net.cut.add(`${node.number} ${other.number}`);
    } else if (dice < 0.45) net.cut.clear();
    else if (node.up && node.keeper.self !== 0) {
      const name = `trace ${traces++}`;
      const plan = dice < 0.7 ? voters : trace(name);
      change(node, plan, random.between(50, 4_000)).then(
        () => {
          if (plan !== voters) acknowledged.push(name);
        },
        (error: unknown) => assert.ok(error instanceof TopologyError, String(error)),
      );
    }
    await loop.advance(random.pick([0, 1, 20, 500, 3_000]));
    const [teller, hearer] = [random.pick(net.nodes), random.pick(net.nodes)];
    if (teller.up && hearer.up) hearer.keeper.heard(teller.entry.identity, teller.keeper.epoch);
  }
  net.loss = 0;
  net.cut.clear();
  for (const node of net.nodes) {
    if (node.up) continue;
    node.start();
    void node.joining.enter(net.nodes.map((each) => each.address));
  }
  for (let i = 0; i < 20; i++) {
    gossip(net);
    await loop.advance(1_000);
  }
  // Twice: the first change may find one that was chosen and that nobody knew of.
  for (const node of net.nodes) await loop.settle(change(node, trace(`last of ${node.number}`), 20_000));
  const newest = net.nodes.reduce((best, node) => (node.keeper.epoch > best.keeper.epoch ? node : best));
  gossip(net);
  await loop.advance(10_000);
  for (const node of net.nodes) assert.equal(node.keeper.epoch, newest.keeper.epoch, `node ${node.number} follows`);
  const kept = newest.topology.policies.map((policy) => policy.prefix);
  assert.equal(new Set(kept).size, kept.length);
  for (const name of acknowledged) assert.ok(kept.includes(name), `${name} was acknowledged and is lost`);
  return { acknowledged: acknowledged.length, epochs: newest.keeper.epoch };
}

void test(`${SEEDS} seeds from ${FIRST_SEED}: of each epoch there is one document, and no acknowledged change is lost`, async (t) => {
  let acknowledged = 0;
  let epochs = 0;
  for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
    try {
      const run = await chaos(seed);
      acknowledged += run.acknowledged;
      epochs += run.epochs;
    } catch (error) {
      const reason = error instanceof Error ? error.stack : String(error);
      throw new Error(`TOPOLOGY_SEED=${seed} TOPOLOGY_SEEDS=1: ${reason}`, { cause: error });
    }
  }
  t.diagnostic(`${acknowledged} changes acknowledged, ${epochs} epochs`);
  assert.ok(acknowledged > SEEDS && epochs > 5 * SEEDS, 'something happened');
});

void test('a voter whose disk did not take a document goes on when it does', async () => {
  const net = new TopologyNet(3);
  const [node] = (await cluster(net, 1)) as [TopologyNode];
  const { setValue } = node.values;
  let refusals = 3;
  node.values.setValue = async (name, value) => {
    if (name === 'topology-register' && refusals-- > 0) throw new Error('no space');
    await setValue.call(node.values, name, value);
  };
  await net.loop.settle(change(node, trace('a')));
  assert.ok(refusals < 0);
  assert.equal(node.topology.policies.length, 1);
});

void test('what was begun while somebody was a member has a name to send to when they are none any more', async () => {
  const net = new TopologyNet(4);
  const [first, second] = (await cluster(net, 2)) as [TopologyNode, TopologyNode];
  const { self } = second.keeper;
  await net.loop.settle(
    change(first, (topology) => (topology.members.length === 1 ? [] : [{ kind: 'remove-member', id: self }])),
  );
  assert.equal(first.topology.members.length, 1);
  assert.equal(first.keeper.nameOf(self), '');
  assert.equal(first.keeper.isHealthy(self), false);
  assert.doesNotThrow(() => first.keeper.rttMs(self));
});
