/** Linked centres in directed scenarios, and one run with random faults. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { SIMULATION_FLAGS } from '../../check/steps.ts';
import type { Machine } from '../node/machine.ts';
import { longScenario, scenario } from '../node/scenario.ts';
import { areReady } from '../node/sim-cluster.ts';
import { linkMutants } from './mutants.ts';
import { runScene, settingOf } from './scene.ts';
import { addressOf, type Centre, fieldsOf, World } from './world.ts';
import { long } from '../../support/long-tests.ts';

async function pair(seed: number, isCluster = false): Promise<{ world: World; a: Centre; b: Centre }> {
  const world = new World(seed);
  const a = await world.open('a', { isCluster });
  const b = await world.open('b', { directives: { 'data-centre': 'b' } });
  await world.link(b, a);
  await world.converge([a, b]);
  return { world, a, b };
}

async function assertRefused(world: World, centre: Centre, words: string, reason: RegExp): Promise<void> {
  const reply = await world.ask(centre, ...words.split(' '));
  assert.ok(reply instanceof Error, `${words} replies ${JSON.stringify(reply)}`);
  assert.match(reply.message, reason);
}

function untilRefused(world: World, centre: Centre, reason: RegExp): Promise<void> {
  return world.until(`${centre.name} reports ${reason}`, async () => {
    const [link] = await world.linksOf(centre);
    return link?.get('state') === 'refused' && reason.test(String(link.get('error')));
  });
}

async function restart(world: World, centre: Centre, meanwhile: (machine: Machine) => void): Promise<void> {
  const machine = centre.machines[0] as Machine;
  machine.end('killed');
  meanwhile(machine);
  machine.start();
  await world.until('it serves', () => machine.node !== undefined);
}

scenario('a link works while its secret is being changed, and then refuses the old one', async (seed) => {
  const world = new World(seed);
  const a = await world.open('a');
  const b = await world.open('b', { directives: { 'link-secret': 'new', 'link-secret-previous': 'simulated' } });
  await world.link(b, a);
  for (const centre of [a, b]) await world.insist(centre, 'INCR', 'crdt:count');
  await world.converge([a, b]);
  for (const centre of [a, b]) assert.equal(await world.ask(centre, 'GET', 'crdt:count'), '2');
  await world.insist(b, 'CONFIG', 'SET', 'link-secret-previous', '');
  await restart(world, a, () => undefined);
  await untilRefused(world, a, /different values of link-secret/);
  await world.insist(a, 'CONFIG', 'SET', 'link-secret', 'new');
  await world.insist(a, 'INCR', 'crdt:count');
  await world.converge([a, b]);
  assert.equal(await world.ask(b, 'GET', 'crdt:count'), '3');
});

scenario('a link needs the same secret and policies, and then forbids flushes', async (seed) => {
  const world = new World(seed);
  const a = await world.open('a');
  const b = await world.open('b', { directives: { 'link-secret': 'other' } });
  const add = `KV.LINK ADD b ${addressOf(b)}`;
  await assertRefused(world, a, add, /different values of link-secret/);
  await assertRefused(world, a, `KV.LINK ADD a ${addressOf(a)}`, /is this one/);
  await assertRefused(world, a, 'KV.LINK ADD b 10.0.0.99:1', /no server answers/);
  await assertRefused(world, a, 'KV.LINK CALL x', /PROVE must come first/);
  await world.insist(b, 'CONFIG', 'SET', 'link-secret', 'simulated');
  await world.insist(b, 'KV.POLICY', 'SET', 'more:', 'conflict', 'crdt');
  await assertRefused(world, a, add, /policies of linked keys differ.*"more:" crdt/);
  assert.deepEqual(await world.linksOf(b), []);
  await world.insist(a, 'SET', 'more:old', 'written before its policy');
  await world.insist(a, 'KV.POLICY', 'SET', 'more:', 'conflict', 'crdt');
  await world.insist(a, 'SET', 'local', '1');
  await world.link(a, b);
  await world.converge([a, b]);
  assert.deepEqual(await world.ask(b, 'MGET', 'more:old', 'local'), ['written before its policy', null]);
  for (const words of ['FLUSHALL', 'FLUSHDB', 'SWAPDB 0 1']) await assertRefused(world, b, words, /is linked/);
  await world.insist(a, 'KV.POLICY', 'SET', 'late:', 'conflict', 'crdt');
  await untilRefused(world, b, /policies of linked keys differ/);
  await world.insist(a, 'KV.LINK', 'FORGET', 'b');
  assert.equal(await world.ask(a, 'FLUSHALL'), 'OK');
});

for (const isCluster of [false, true]) {
  const where = isCluster ? 'a cluster' : 'a standalone node';
  scenario(`a write is sent although its policy was removed for only a moment, in ${where}`, async (seed) => {
    const { world, a, b } = await pair(seed, isCluster);
    const link = ['KV.POLICY', 'SET', 'brief:', 'conflict', 'crdt'];
    for (const centre of [a, b]) await world.insist(centre, ...link);
    await world.converge([a, b]);
    await world.insist(a, 'KV.POLICY', 'DEL', 'brief:');
    await world.insist(a, 'SET', 'brief:key', 'value');
    await world.insist(a, ...link);
    await world.converge([a, b]);
    assert.equal(await world.ask(b, 'GET', 'brief:key'), 'value');
  });
}

scenario('a centre either has links or follows a source', async (seed) => {
  const world = new World(seed);
  const [a, b, source] = [await world.open('a'), await world.open('b'), await world.open('source')];
  const follow = `REPLICAOF ${addressOf(source).replace(':', ' ')}`;
  await world.insist(a, ...follow.split(' '));
  await world.until('a has its copy', async () => (await world.ask(a, 'DBSIZE')) === 0);
  await assertRefused(world, a, `KV.LINK ADD b ${addressOf(b)}`, /this centre follows a source/);
  await assertRefused(world, b, `KV.LINK ADD a ${addressOf(a)}`, /the other centre follows a source/);
  assert.deepEqual([await world.linksOf(a), await world.linksOf(b)], [[], []]);
  await world.insist(a, 'REPLICAOF', 'NO', 'ONE');
  await world.link(a, b);
  await assertRefused(world, a, follow, /^ERR REPLICAOF is not allowed while this centre is linked/);
  assert.equal(await world.ask(a, 'INCR', 'crdt:n'), 1);
});

scenario('after a pause a hot key is sent once, and the floor names who holds it', async (seed) => {
  const { world, a, b } = await pair(seed);
  await world.insist(a, 'KV.LINK', 'PAUSE', 'b');
  await world.loop.settle(
    world.send(
      a.machines[0] as Machine,
      Array.from({ length: 500 }, () => ['INCR', 'crdt:n']),
    ),
  );
  await world.insist(b, 'INCR', 'crdt:n');
  await world.loop.advance(3_000);
  const [link] = await world.linksOf(a);
  assert.deepEqual([link?.get('state'), link?.get('unsent-keys')], ['paused', 1]);
  assert.ok(Number(link?.get('lag-ms')) >= 3_000);
  assert.deepEqual(fieldsOf(await world.ask(a, 'KV.LINK', 'STATUS')).get('floor-held-by'), ['b: the link is paused']);
  assert.equal(await world.ask(a, 'GET', 'crdt:n'), '500');
  await world.insist(a, 'KV.LINK', 'RESUME', 'b');
  await world.converge([a, b]);
  assert.deepEqual([await world.ask(a, 'GET', 'crdt:n'), await world.ask(b, 'GET', 'crdt:n')], ['501', '501']);
  assert.equal((await world.linksOf(a))[0]?.get('sent-keys'), 1);
});

scenario('each-quorum waits for the peer, and link-max-lag bounds what is unsent', async (seed) => {
  const { world, a, b } = await pair(seed);
  world.eachPath(a, b, (from, to) => world.network.lag(from, to, 200_000));
  assert.equal(await world.ask(a, 'KV.WITH', 'each-quorum', 'INCR', 'crdt:n'), 1);
  assert.equal(await world.ask(b, 'GET', 'crdt:n'), '1');
  await world.insist(a, 'CONFIG', 'SET', 'link-max-lag', '3000');
  world.cut(a, b);
  await assertRefused(world, a, 'KV.WITH each-quorum INCR crdt:n', /^UNCERTAIN .* b did not confirm/);
  await world.loop.advance(3_000);
  await assertRefused(world, a, 'KV.WITH each-quorum INCR crdt:n', /^NO(QUORUM|REPLICAS)/);
  await assertRefused(world, a, 'INCR crdt:n', /^NOREPLICAS the centre b/);
  assert.deepEqual([await world.ask(a, 'GET', 'crdt:n'), await world.ask(a, 'INCR', 'local')], ['2', 1]);
  world.network.mendAll();
  await world.insist(a, 'INCR', 'crdt:n');
  await world.converge([a, b]);
  assert.equal(await world.ask(b, 'GET', 'crdt:n'), '3');
});

scenario('a single node keeps what it has confirmed or sent when it loses power', async (seed) => {
  const world = new World(seed);
  const [a, b] = [await world.open('a'), await world.open('b', { appendfsync: 'no' })];
  await world.link(a, b);
  await world.converge([a, b]);
  const machine = b.machines[0] as Machine;
  for (const [i, centre] of [a, b].entries()) {
    assert.equal(await world.ask(centre, 'KV.WITH', 'each-quorum', 'INCR', 'crdt:n'), i + 1);
    machine.end('power cut');
    machine.start();
    await world.converge([a, b]);
    assert.equal(await world.ask(b, 'GET', 'crdt:n'), String(i + 1));
  }
});

scenario('a centre is refused if it is restored from before its first link', async (seed) => {
  const world = new World(seed);
  const [a, b] = [await world.open('a'), await world.open('b')];
  await world.insist(b, 'SET', 'crdt:old', '1');
  const backup = (b.machines[0] as Machine).disk.image();
  await world.link(a, b);
  await world.converge([a, b]);
  await restart(world, b, (machine) => machine.restore(backup));
  await untilRefused(world, a, /other centre was restored/);
});

scenario('a restored centre is refused, and a wiped one comes back under a new identity', async (seed) => {
  const { world, a, b } = await pair(seed);
  await world.insist(b, 'SADD', 'crdt:cart', 'kept', 'removed');
  await world.converge([a, b]);
  const backup = (b.machines[0] as Machine).disk.image();
  await world.insist(b, 'SREM', 'crdt:cart', 'removed');
  await world.converge([a, b]);
  // The restored centre runs alone for a while, so that its count of beats overtakes the one that its peer remembers.
  world.cut(a, b);
  await restart(world, b, (machine) => machine.restore(backup));
  await world.insist(b, 'SADD', 'crdt:cart', 'stale');
  await world.loop.advance(8_000);
  world.network.mendAll();
  await untilRefused(world, b, /this centre was restored/);
  await untilRefused(world, a, /other centre was restored/);

  await restart(world, b, (machine) => machine.loseDisk());
  await world.setPolicies(b);
  await untilRefused(world, a, /another centre answers/);
  await assertRefused(world, a, `KV.LINK ADD b ${addressOf(b)}`, /KV.LINK FORGET/);
  await world.insist(a, 'KV.LINK', 'FORGET', 'b');
  await world.link(a, b);
  await world.converge([a, b]);
  for (const centre of [a, b]) assert.deepEqual(await world.ask(centre, 'SMEMBERS', 'crdt:cart'), ['kept']);
});

scenario('a forgotten centre stays out, and what it had sent to one peer spreads', async (seed) => {
  const { world, a, b } = await pair(seed);
  const c = await world.open('c');
  await world.link(a, c);
  await world.insist(c, 'SADD', 'crdt:cart', 'removed');
  await world.converge([a, b, c]);
  world.cut(c, b);
  await world.insist(c, 'SREM', 'crdt:cart', 'removed');
  await world.insist(c, 'INCR', 'crdt:n');
  await world.until('a has it', async () => (await world.ask(a, 'GET', 'crdt:n')) === '1');
  await world.insist(b, 'KV.LINK', 'FORGET', 'c');
  world.network.mendAll();
  await world.converge([a, b]);
  assert.deepEqual([await world.ask(b, 'GET', 'crdt:n'), await world.ask(b, 'EXISTS', 'crdt:cart')], ['1', 0]);
  await untilRefused(world, c, /has forgotten this one/);
  await assertRefused(world, a, `KV.LINK ADD c ${addressOf(c)}`, /was forgotten here/);
});

scenario('a new centre is not refused because a lost one is forgotten while its link is being added', async (seed) => {
  const { world, a, b } = await pair(seed);
  const lost = await world.open('lost');
  await world.link(a, lost);
  await world.insist(lost, 'SADD', 'crdt:cart', 'kept');
  await world.converge([a, b, lost]);
  lost.machines[0]?.end('killed');
  const fresh = await world.open('fresh');

  // The new centre gets a greeting that still names the lost one. Its answer arrives after the FORGET.
  for (const to of [a, b]) world.eachPath(fresh, to, (x, y) => world.network.lag(x, y, 400_000));
  const added = world.send(b.machines[0] as Machine, [['KV.LINK', 'ADD', 'fresh', addressOf(fresh)]]);
  const isGreeted = async (): Promise<boolean> => (await world.linksOf(fresh)).length > 0;
  assert.ok(await world.reaches(isGreeted, { withinMs: 10_000, stepMs: 5 }));
  await world.insist(b, 'KV.LINK', 'FORGET', 'lost');
  assert.equal(await world.loop.settle(added), 'OK');
  await world.converge([a, b, fresh]);
  assert.deepEqual(await world.ask(fresh, 'SMEMBERS', 'crdt:cart'), ['kept']);
});

longScenario('a node of a linked cluster loses its disk, and replaces its former self', async (seed) => {
  const { world, a, b } = await pair(seed, true);
  // The link was given the address of the first machine.
  const lost = a.machines[0] as Machine;
  await world.insist(a, 'SADD', 'crdt:cart', 'sent');
  await world.converge([a, b]);
  world.cut(a, b);
  await world.insist(a, 'SADD', 'crdt:cart', 'unsent');
  await world.insist(b, 'SADD', 'crdt:cart', 'remote');
  await restart(world, a, (machine) => machine.loseDisk());
  world.network.mendAll();
  await world.until('it is replaced', () => areReady(a.machines) && lost.node?.whyNotReady() === undefined);
  await world.insist(a, 'SADD', 'crdt:cart', 'later');
  await world.converge([a, b]);
  await world.passFloor([a, b]);
  for (const centre of [a, b]) {
    const members = (await world.ask(centre, 'SMEMBERS', 'crdt:cart')) as string[];
    assert.deepEqual(members.toSorted(), ['later', 'remote', 'sent', 'unsent']);
  }
  assert.deepEqual(world.violations, []);
});

// A cluster costs more than the other scenarios together.
longScenario('a link leaves a node that is cut off from its cluster', async (seed) => {
  const { world, a, b } = await pair(seed, true);
  for (const isolated of a.machines) {
    const others = { ...a, machines: a.machines.filter((machine) => machine !== isolated) };
    world.cut({ ...a, machines: [isolated] }, others);
    await world.insist(b, 'SET', 'crdt:key', isolated.name);
    await world.until('it arrives', async () => (await world.ask(others, 'GET', 'crdt:key')) === isolated.name);
    world.network.mendAll();
  }
});

longScenario('unsent keys move with their slots, and the floor rises afterwards', async (seed) => {
  const { world, a: before, b } = await pair(seed, true);
  await assertRefused(world, before, 'FLUSHALL', /is linked/);
  await world.insist(before, 'KV.LINK', 'PAUSE', 'b');
  const keys = Array.from({ length: 40 }, (_, i) => `crdt:${i}`);
  await world.insist(before, 'MSET', ...keys.flatMap((key) => [key, key]));
  const a = await world.grow(before);
  assert.equal((await world.linksOf(a))[0]?.get('unsent-keys'), keys.length);
  await world.insist(a, 'KV.LINK', 'RESUME', 'b');
  await world.converge([a, b]);
  assert.deepEqual(await world.ask(b, 'MGET', ...keys), keys);
  await world.passFloor([a, b]);
});

longScenario('a link survives the loss of the node whose address was given', async (seed) => {
  const { world, a, b } = await pair(seed, true);
  a.machines[0]?.end('power cut');
  const keys = Array.from({ length: 12 }, (_, i) => `crdt:${i}`);
  for (const key of keys) for (const centre of [a, b]) await world.insist(centre, 'SADD', key, centre.name);
  await world.converge([a, b]);
  for (const key of keys) for (const centre of [a, b]) assert.equal(await world.ask(centre, 'SCARD', key), 2);
  const holders = fieldsOf(await world.ask(a, 'KV.LINK', 'STATUS')).get('floor-held-by');
  assert.match(String(holders), /node 10.0.0.1:6379/);
});

scenario('three single nodes agree after a short run with random faults', async (seed) => {
  const setting = {
    ...settingOf(seed),
    centres: 3,
    hasCluster: false,
    hasLargeSet: false,
    losesCentre: false,
    thinkMs: 400,
    runMs: 6_000,
  };
  const { wrong, acknowledged } = await runScene(seed, setting);
  assert.deepEqual(wrong, []);
  assert.ok(acknowledged > 20);
});

for (const name of Object.keys(linkMutants)) {
  void test(`the wrong product ${name} is caught`, long(), () => {
    const main = fileURLToPath(new URL('main.js', import.meta.url));
    const words = [...SIMULATION_FLAGS, main, '--mutant', name, '--seeds', '100'];
    assert.match(spawnSync(process.execPath, words, { encoding: 'utf8' }).stdout, /^seed \d+ fails:/m);
  });
}
