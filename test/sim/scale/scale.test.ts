/** A short part of `npm run suite -- sim:scale`, and scenarios in a cluster whose members are not all neighbours. */

import assert from 'node:assert/strict';
import { MAX_PATTERNS } from '../../../src/dispatch/pubsub/pubsub-publishers.ts';
import { must } from '../../../src/util/assert.ts';
import { deletedRows, repairOf } from '../node/inside-repair.ts';
import { scenario } from '../node/scenario.ts';
import { idleFigures, loadTraffic } from './figures.ts';
import { MemberCluster } from './member-cluster.ts';
import { countOf, trafficDuring } from './traffic.ts';
import { WholeCluster } from './whole-cluster.ts';

const NODES = 10;

async function settled(seed: number, flags: readonly string[] = []): Promise<WholeCluster> {
  const cluster = await WholeCluster.open({ nodes: NODES, seed, flags });
  await cluster.loop.advance(3_000);
  return cluster;
}

/** Returns the index of a node that is not a neighbour of the given one, and not one of `except`. */
function strangerTo(cluster: WholeCluster, index: number, except: readonly number[] = []): number {
  const { neighbours } = must(cluster.meshOf(index), 'the node runs').bus;
  return cluster.identities.findIndex((name, i) => i !== index && !neighbours.has(name) && !except.includes(i));
}

scenario(
  'idle traffic and connections hardly grow from 10 to 40 members, and failures are soon known',
  async (seed) => {
    const small = await MemberCluster.open({ nodes: 10, seed });
    const large = await MemberCluster.open({ nodes: 40, seed });
    for (const { loop } of [small, large]) await loop.advance(4_000);
    const [few, many] = [await idleFigures(small, 2), await idleFigures(large, 2)];
    assert.ok(many.messages < 2 * few.messages, `${few.messages} and ${many.messages} messages`);
    assert.ok(many.connections < 12, `${many.connections} connections`);
    assert.ok((await large.fail([7, 30, 31])) < 10_000);
    assert.ok((await large.spreadEpoch()) < 2_000);
    for (const index of [7, 30, 31]) await large.start(index);
    assert.ok((await large.untilAllAreUp()) < 5_000);
  },
);

scenario('background work, writes and the purge involve few members', async (seed) => {
  const cluster = await settled(seed, ['--eviction', 'yes', '--maxmemory', '1gb']);
  const { loop, machines } = cluster;
  const { traffic } = await idleFigures(cluster, 3);
  const perSecond = (kind: string): number => countOf(traffic, kind) / NODES / 3;
  assert.ok(perSecond('EVICTION_STATUS') <= 4 * 6 && perSecond('REPLICA') < 1, [...traffic].join());
  const writes = await loadTraffic(cluster, { command: 'SET', isRouted: true, operationsPerNode: 20 });
  assert.ok(countOf(writes, 'PROGRESS') < 7 * 20 * NODES, [...writes].join());

  const session = await loop.settle(cluster.connect(0));
  for (let i = 0; i < 300; i++) {
    if (cluster.replicasOf(`k${i}`)[0] !== 0) continue;
    await loop.settle(session.ask('SET', `k${i}`, 'v'));
    await loop.settle(session.ask('DEL', `k${i}`));
  }
  await loop.advance(500);
  const { purge } = repairOf(must(machines[0], 'a machine'));
  purge.marginMs = 100;
  await loop.settle(purge.look(true));
  await cluster.until(() => machines.every((machine) => deletedRows(machine) === 0), 'the tombstones are gone');
  assert.deepEqual(cluster.violations, []);
});

scenario('a message goes only to nodes with a subscriber, from the moment at which that is confirmed', async (seed) => {
  const cluster = await settled(seed);
  const { loop } = cluster;
  const far = strangerTo(cluster, 0);
  const [publisher, subscriber] = await loop.settle(Promise.all([cluster.connect(0), cluster.connect(far)]));
  const publish = async (command: string, channel: string): Promise<[notices: number, delivered: number]> => {
    const before = subscriber.replies.length;
    const traffic = await trafficDuring(async () => {
      assert.equal(await loop.settle(publisher.ask(command, channel, 'text')), ':0');
      await loop.advance(100);
    });
    return [countOf(traffic, 'PUBLISH'), subscriber.replies.length - before];
  };
  await loop.settle(subscriber.ask('SUBSCRIBE', 'early'));
  assert.deepEqual(await publish('PUBLISH', 'early'), [1, 1]);
  assert.deepEqual(await publish('PUBLISH', 'news'), [0, 0]);

  // The publisher hears of a subscription much later than a client could tell it.
  cluster.network.lag(cluster.machines[far]?.name ?? '', cluster.machines[0]?.name ?? '', 30_000);
  for (const [subscribe, topic, command, channel] of [
    ['SUBSCRIBE', 'news', 'PUBLISH', 'news'],
    ['PSUBSCRIBE', 'sport.*', 'PUBLISH', 'sport.chess'],
    ['SSUBSCRIBE', 'orders', 'SPUBLISH', 'orders'],
  ] as const) {
    await loop.settle(subscriber.ask(subscribe, topic));
    assert.deepEqual(await publish(command, channel), [1, 1], subscribe);
  }
  assert.deepEqual(await publish('SPUBLISH', 'sport.chess'), [0, 0]);
  await loop.settle(subscriber.ask('UNSUBSCRIBE', 'news'));
  await loop.advance(100);
  assert.deepEqual(await publish('PUBLISH', 'news'), [0, 0]);

  // A paused publisher finds a client's PUBLISH before it finds the subscription.
  cluster.machines[0]?.pause();
  void publisher.ask('PING');
  await loop.advance(10);
  await loop.settle(subscriber.ask('SUBSCRIBE', 'paused'));
  void publisher.ask('PUBLISH', 'paused', 'after the pause');
  await loop.advance(10);
  cluster.machines[0]?.resume();
  await cluster.until(() => subscriber.replies.at(-1)?.includes('after the pause') === true, 'the message arrives');

  // Too many patterns are not announced one by one.
  await loop.advance(1_000);
  await publish('PUBLISH', 'news');
  await loop.settle(subscriber.ask('PSUBSCRIBE', ...Array.from({ length: MAX_PATTERNS }, (_, i) => `p${i}:*`)));
  await loop.advance(10);
  assert.deepEqual(await publish('PUBLISH', 'p1000:x'), [1, 1]);

  // A restarted node does not know who was following it.
  cluster.cutPower(far);
  cluster.machines[far]?.start();
  await cluster.until(() => cluster.meshOf(far)?.keeper.isHealthy(1) === true, 'the node is back');
  await loop.advance(500);
  const again = await loop.settle(cluster.connect(far));
  await loop.settle(again.ask('SSUBSCRIBE', 'restarted'));
  await loop.settle(publisher.ask('SPUBLISH', 'restarted', 'after the restart'));
  await cluster.until(() => again.replies.at(-1)?.includes('after the restart') === true, 'the message arrives');
  assert.deepEqual(cluster.violations, []);
});

scenario('a node that has missed a change of the users learns of it from its neighbours', async (seed) => {
  const cluster = await settled(seed);
  const { loop, machines, network } = cluster;
  const far = strangerTo(cluster, 0, cluster.replicasOf('users'));
  const [near, other] = await loop.settle(Promise.all([cluster.connect(0), cluster.connect(far)]));
  for (const machine of machines) machine.takesDetours = false;
  network.cut(machines[0]?.name ?? '', machines[far]?.name ?? '');
  assert.equal(await loop.settle(near.ask('ACL', 'SETUSER', 'ada', 'on', '>secret', '+@all')), '+OK');
  await loop.advance(3_000);
  assert.equal(await loop.settle(other.ask('AUTH', 'ada', 'secret')), '+OK');
});

scenario('an older copy of a directory is found out by the other replicas of a key', async (seed) => {
  const cluster = await settled(seed);
  const { loop, machines } = cluster;
  const [first = 0, second = 0, third = 0] = cluster.replicasOf('k');
  const restored = must(machines[second], 'a machine');
  const session = await loop.settle(cluster.connect(first));
  assert.equal(await loop.settle(session.ask('SET', 'k', 'old')), '+OK');
  await loop.advance(100);
  const image = restored.disk.image();
  assert.equal(await loop.settle(session.ask('SET', 'k', 'new')), '+OK');
  await loop.advance(100);
  cluster.cutPower(first);
  restored.end('killed');
  restored.restore(image);
  restored.start();
  await cluster.until(() => restored.fatals === 1, 'the node exits in order to recover');
  await loop.advance(1_000);
  machines[first]?.start();
  await cluster.until(() => cluster.meshOf(second) !== undefined, 'the node is back');
  await loop.advance(3_000);
  const reader = await loop.settle(cluster.connect(third));
  assert.equal(await loop.settle(reader.ask('GET', 'k')), '$new');
});
