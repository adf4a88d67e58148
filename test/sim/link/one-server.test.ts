/** Each linked centre is one server to its applications, and has its own master for Sentinel clients. */

import assert from 'node:assert/strict';
import type { Machine } from '../node/machine.ts';
import { scenario } from '../node/scenario.ts';
import { CLIENT_PORT } from '../node/setting.ts';
import { type Centre, World } from './world.ts';

type Nodes = readonly [Machine, Machine, Machine];

const directives = { 'emulate-standalone': 'yes' };

/** Links a cluster and a single node. */
async function pair(seed: number): Promise<{ world: World; a: Centre; b: Centre; nodes: Nodes; far: Machine }> {
  const world = new World(seed);
  const a = await world.open('a', { isCluster: true, directives });
  const b = await world.open('b', { directives: { ...directives, 'data-centre': 'b' } });
  await world.link(b, a);
  await world.converge([a, b]);
  return { world, a, b, nodes: a.machines as Nodes, far: b.machines[0] as Machine };
}

function ask(world: World, machine: Machine, ...commands: string[]): Promise<unknown> {
  return world.loop.settle(
    world.send(
      machine,
      commands.map((command) => command.split(' ')),
    ),
  );
}

/** Returns a list that collects the replies of a connection, and `closed`. */
function open(world: World, { name }: Machine, command: string): string[] {
  const seen: string[] = [];
  const client = world.connectTo(name, {
    onOpen: () => client.send([command.split(' ')]),
    onReply: (reply) => void seen.push(reply),
    onBroken: () => void seen.push('closed'),
  });
  return seen;
}

async function masterAt(world: World, machine: Machine): Promise<unknown> {
  const address = await ask(world, machine, 'SENTINEL GET-MASTER-ADDR-BY-NAME mymaster');
  return Array.isArray(address) ? address[0] : undefined;
}

for (const fault of ['loses its power', 'is cut off from its centre']) {
  scenario(`only its own centre replaces a master that ${fault}, and the link goes on`, async (seed) => {
    const { world, a, b, nodes, far } = await pair(seed);
    const [first, ...others] = nodes;
    const heard = [...others, far].map((machine) => open(world, machine, 'SUBSCRIBE +switch-master'));
    for (const machine of nodes) assert.equal(await masterAt(world, machine), first.name);
    if (fault === 'loses its power') first.end('power cut');
    else {
      for (const { name } of others) {
        world.network.cut(first.name, name);
        world.network.cut(name, first.name);
      }
    }
    await world.loop.advance(8_000);
    assert.equal(await masterAt(world, first), undefined);
    assert.equal(await masterAt(world, far), far.name);
    const next = await masterAt(world, others[0]);
    const master = others.find(({ name }) => name === next);
    assert.ok(master !== undefined);
    await ask(world, master, 'INCRBY crdt:n 1');
    await ask(world, far, 'INCRBY crdt:n 2');
    for (const machine of [master, far])
      await world.until('both additions arrive', async () => (await ask(world, machine, 'GET crdt:n')) === '3');
    world.network.mendAll();
    first.start();
    await world.converge([a, b]);
    await world.loop.advance(5_000);
    for (const machine of nodes) assert.equal(await masterAt(world, machine), master.name);
    const event = `[$message $+switch-master $mymaster ${first.name} ${CLIENT_PORT} ${master.name} ${CLIENT_PORT}]`;
    assert.deepEqual(
      heard.map((replies) => replies.slice(1)),
      [[event], [event], []],
    );
    assert.deepEqual(world.violations, []);
  });
}

scenario('a cut link changes no master and closes no connection, and its errors are those of Redis', async (seed) => {
  const { world, a, b, nodes, far } = await pair(seed);
  const heard = [...nodes, far].map((machine) => open(world, machine, 'SUBSCRIBE +switch-master'));
  world.cut(a, b);
  world.cut(b, a);
  const uncertain = [nodes[1], far].map((machine) => open(world, machine, 'KV.WITH each-quorum INCR crdt:n'));
  await world.loop.advance(20_000);
  assert.deepEqual(uncertain, [['closed'], ['closed']]);
  for (const machine of [nodes[1], far]) {
    assert.match(String(await ask(world, machine, 'KV.WITH each-quorum INCR crdt:n')), /^ReplyError: LOADING/);
    assert.equal(await ask(world, machine, 'PING'), 'PONG');
    assert.equal(await ask(world, machine, 'INCR crdt:n'), 2);
  }
  world.network.mendAll();
  await world.converge([a, b]);
  assert.equal(await world.ask(a, 'GET', 'crdt:n'), '4');
  assert.deepEqual([...heard.map(({ length }) => length), ...world.violations], [1, 1, 1, 1]);
});

scenario('clients, counts and settings stay in their centre, and a merge is one event at each node', async (seed) => {
  const { world, a, b, nodes, far } = await pair(seed);
  assert.equal(await ask(world, nodes[0], 'CONFIG SET notify-keyspace-events KA'), 'OK');
  assert.deepEqual(await ask(world, far, 'CONFIG GET notify-keyspace-events'), ['notify-keyspace-events', '']);
  const heard = nodes.map((machine) => open(world, machine, 'SUBSCRIBE __keyspace@0__:crdt:k news'));
  const distant = open(world, far, 'SUBSCRIBE news');
  await world.loop.advance(2_000);
  await ask(world, far, 'SET crdt:k 1');
  await world.converge([a, b]);
  await world.loop.advance(1_000);
  assert.deepEqual(
    heard.map((replies) => replies.slice(2).length),
    [1, 1, 1],
  );
  assert.deepEqual([await ask(world, nodes[1], 'PUBLISH news x'), await ask(world, far, 'PUBLISH news x')], [3, 1]);
  assert.equal(await ask(world, nodes[2], 'CLIENT KILL TYPE pubsub'), 3);
  // This closes the connections of the link too, which are those of ordinary clients.
  assert.notEqual(await ask(world, nodes[2], 'CLIENT KILL TYPE normal'), 0);
  await ask(world, far, 'SET crdt:k 2');
  await world.until('the link is back', async () => (await world.ask(a, 'GET', 'crdt:k')) === '2');
  assert.deepEqual([...distant.slice(1), ...world.violations], ['[$message $news $x]']);
});
