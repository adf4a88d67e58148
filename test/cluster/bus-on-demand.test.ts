/** Two members that are not neighbours: their connection comes and goes, and nobody notices. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CLIENT_LINGER_MS, LINGER_MS } from '../../src/cluster/bus-idle.ts';
import { OWN_DIGEST } from '../../src/schema/capabilities.ts';
import { priority } from '../../src/cluster/frame.ts';
import { Town, type TownNode } from './bus-town.ts';
import { SWIM } from '../../src/cluster/swim-codec.ts';
import { counterOf } from '../support/counters.ts';

const ALIVE = { isGone: false, digest: OWN_DIGEST };

async function strangers(seed = 1): Promise<[Town, TownNode, TownNode]> {
  const town = new Town(seed);
  const nodes = [await town.start('a'), await town.start('b')] as const;
  for (const { bus } of nodes) bus.setNeighbours(new Set());
  town.introduce(...nodes);
  nodes[0].bus.setRumour('b', ALIVE);
  nodes[1].bus.setRumour('a', ALIVE);
  return [town, ...nodes];
}

function metricOf({ bus }: TownNode, name: string): number | undefined {
  return counterOf(bus.metrics(), name);
}

void test('a connection is opened for a request, carries no heartbeats, and is closed when it is unused', async () => {
  const [town, a, b] = await strangers();
  await town.pass(1_000);
  assert.equal(metricOf(a, 'peers_connected'), 0);
  assert.ok(a.bus.isHealthy('b') && a.bus.capabilitiesOf('b')?.has('leases'));
  a.ask('b', 'one');
  await town.pass(100);
  const sent = metricOf(a, 'messages_out');
  await town.pass(CLIENT_LINGER_MS - 1_000);
  assert.equal(metricOf(a, 'messages_out'), sent);
  assert.equal(metricOf(b, 'peers_connected'), 1);
  await town.pass(2_000);
  assert.deepEqual([metricOf(a, 'peers_connected'), metricOf(b, 'peers_connected')], [0, 0]);
  b.ask('a', 'two');
  await town.pass(100);
  assert.deepEqual([a.outcomes, b.outcomes], [['one answered: one ok'], ['two answered: two ok']]);
  assert.deepEqual([a.health, b.health], [['b up'], ['a up']]);
});

void test('no message is lost or reordered while the connection is being closed', async () => {
  const [town, a, b] = await strangers();
  town.network.latencyMs = 15;
  for (let i = 0; i < 400; i++) {
    const [from, to] = town.network.random.chance(0.5) ? [a, 'b'] : [b, 'a'];
    if (i % 2 === 0) from.ask(to, `${i}`, { priority: priority.REPAIR });
    else from.bus.notice(to, from.outgoing(`${i}`, { method: SWIM.number, priority: priority.REPAIR }));
    await town.pass(LINGER_MS + town.network.random.next() * 300);
  }
  const came = [a, b].map((node) => node.came.map((line) => Number(line.split(' ').at(-1))));
  for (const numbers of came)
    assert.deepEqual(
      numbers,
      numbers.toSorted((x, y) => x - y),
    );
  assert.equal(came.flat().length, 400);
  assert.ok([...a.outcomes, ...b.outcomes].every((outcome) => outcome.includes('answered')));
  assert.deepEqual([a.health, b.health], [['b up'], ['a up']]);
});

for (const isConnected of [true, false]) {
  void test(`a silent member is unhealthy soon after a request, ${isConnected ? 'with' : 'without'} a connection`, async () => {
    const [town, a] = await strangers();
    if (isConnected) a.ask('b', 'first');
    await town.pass(1_000);
    town.network.cut('a', 'b');
    await town.pass(5_000);
    assert.ok(a.bus.isHealthy('b'));
    a.ask('b', 'lost', { waitMs: 50 });
    await town.pass(500);
    assert.ok(!a.bus.isHealthy('b'));
    town.network.heal();
    await town.pass(3_000);
    assert.deepEqual(a.health, ['b up', 'b down', 'b up']);
  });
}

void test('a slow answer does not make a member unhealthy', async () => {
  const [town, a, b] = await strangers();
  b.held = [];
  a.ask('b', 'slow');
  await town.pass(3_000);
  assert.deepEqual(a.health, ['b up']);
});

void test('a request after a quiet time is not late, but one that was held up is', async () => {
  const [town, a, b] = await strangers();
  for (const text of ['first', 'after a quiet time']) {
    a.ask('b', text);
    await town.pass(10_000);
  }
  town.network.cut('a', 'b');
  a.ask('b', 'held up');
  await town.pass(600);
  town.network.heal();
  await town.pass(100);
  assert.deepEqual(b.late, ['held up']);
});

void test('what was queued for a member is not sent to an earlier release that has taken its place', async () => {
  const [town, a, b] = await strangers();
  b.machine.kill();
  const older = await town.start('b', { capabilities: ['leases'] });
  a.ask('b', 'needs this release');
  await town.pass(1_000);
  assert.deepEqual([a.outcomes, older.came], [['needs this release unsent'], []]);
  assert.deepEqual(a.bus.capabilitiesOf('b'), new Set(['leases']));
  await town.pass(2 * LINGER_MS);
  assert.deepEqual([a.health, older.health], [['b up', 'b down', 'b up'], ['a up']], 'it gets heartbeats');
});

void test('a member that gossip reports dead is unhealthy, and is not dialled', async () => {
  const [town, a, b] = await strangers();
  a.bus.setRumour('b', { ...ALIVE, isGone: true });
  a.ask('b', 'nothing');
  await town.pass(1_000);
  assert.deepEqual([a.health, a.outcomes, b.came], [['b up', 'b down'], ['nothing unsent'], []]);
  assert.ok(a.bus.lastCapabilitiesOf('b')?.has('leases'));
});
