/** A connection goes round a cut link through a third node, and returns (src/cluster/bus-detours.ts). */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeFrame, messageType } from '../../src/cluster/frame.ts';
import { helloStep } from '../../src/cluster/hello.ts';
import { SentBytes } from '../../src/cluster/sent-bytes.ts';
import { capabilitiesOf } from '../../src/schema/capabilities.ts';
import { ByteWriter } from '../../src/util/byte-cursor.ts';
import { Prng } from '../sim/prng.ts';
import { counterOf } from '../support/counters.ts';
import { PORT, Town, type TownNode, type TownNodeOptions } from './bus-town.ts';

async function three(town: Town, third: TownNodeOptions = {}): Promise<[TownNode, TownNode, TownNode]> {
  const options = { hasSpareReplica: true, secret: 'secret' };
  const [a, b] = [await town.start('a', options), await town.start('b', options)];
  const c = await town.start('c', { ...options, ...third });
  town.introduce(a, b, c);
  await town.pass(1_000);
  return [a, b, c];
}

function relayed(...nodes: TownNode[]): number[] {
  return nodes.map(({ bus }) => counterOf(bus.metrics(), 'peers_relayed'));
}

void test('a request that meets a cut link is answered, and neither end finds the other unhealthy or late', async () => {
  const town = new Town(1);
  const [a, b, c] = await three(town);
  town.network.cut('a', 'b');
  a.ask('b', 'one');
  await town.pass(40);
  assert.deepEqual(a.outcomes, ['one answered: one ok']);
  assert.deepEqual([a.bus.delays.lateNodes, b.bus.delays.lateNodes], [0, 0]);
  await town.pass(30_000);
  assert.deepEqual(relayed(a, b, c), [1, 1, 0]);
  town.network.heal();
  await town.pass(4_000);
  assert.deepEqual(relayed(a, b, c), [0, 0, 0]);
  assert.deepEqual([...a.health, ...b.health].sort(), ['a up', 'b up', 'c up', 'c up']);
  assert.deepEqual(a.warnings, ['a node cannot be reached directly, so another node relays its traffic']);
});

void test('nodes that have never reached each other directly connect through the third', async () => {
  const town = new Town(2);
  town.network.cut('a', 'b');
  const [a, b, c] = await three(town);
  b.ask('a', 'one');
  await town.pass(5);
  assert.deepEqual(b.outcomes, ['one answered: one ok']);
  town.network.heal();
  await town.pass(4_000);
  assert.deepEqual(relayed(a, b, c), [0, 0, 0]);
  assert.equal(counterOf(a.bus.metrics(), 'reconnections'), 0);
});

for (let seed = 1; seed <= 8; seed++) {
  void test(`each request arrives once and in order while a link fails again and again (seed ${seed})`, async () => {
    const town = new Town(seed);
    const random = new Prng(seed);
    const [a, b] = await three(town);
    town.network.pieceBytes = random.pick([7, 1_000, 65_536]);
    const sides = [a, b].map((from) => ({ from, to: from === a ? b : a, sent: 0, came: 0, answered: 0 }));
    for (const side of sides) {
      side.to.noteCame = (text) => assert.equal(Number.parseInt(text), ++side.came);
      side.from.note = (_, { kind }) => (side.answered += Number(kind === 'answered'));
    }
    for (let step = 0; step < 600; step++) {
      if (step % 200 === 0 || random.chance(0.01)) town.network.cut('a', 'b');
      else if (random.chance(0.1)) town.network.heal();
      const side = random.pick(sides);
      const padding = random.chance(0.005) ? 30 * town.network.pieceBytes : 0;
      side.from.ask(side.to.name, `${++side.sent}${' '.repeat(padding)}`);
      await town.pass(random.pick([0.1, 2, 60]));
    }
    await town.pass(1_000);
    for (const { sent, came, answered } of sides) assert.deepEqual([came, answered], [sent, sent]);
    assert.ok(a.warnings.length > 1, 'there were several detours');
  });
}

void test('a paused node, and one that does not read, cause no detour', async () => {
  const town = new Town(3);
  const [a, b] = await three(town);
  b.machine.stop();
  a.ask('b', 'paused');
  await town.pass(300);
  b.machine.resume();
  await town.pass(10);
  const resume = b.bus.suspendInput('a');
  a.ask('b', 'unread');
  await town.pass(300);
  resume();
  await town.pass(100);
  assert.deepEqual(a.outcomes, ['paused answered: paused ok', 'unread answered: unread ok']);
  assert.deepEqual([...a.warnings, ...b.warnings], []);
});

void test('the end of a node behind a relay is noticed at the next request', async () => {
  const town = new Town(4);
  const [a, b] = await three(town);
  town.network.cut('a', 'b');
  await town.pass(1_000);
  b.machine.kill();
  a.ask('b', 'one');
  await town.pass(5);
  assert.deepEqual([a.outcomes, a.bus.isHealthy('b')], [['one unknown'], false]);
});

void test('a connection through a relay outlasts a pause of the peer', async () => {
  const town = new Town(9);
  const [a, b] = await three(town);
  town.network.cut('a', 'b');
  await town.pass(1_000);
  b.machine.stop();
  a.ask('b', 'one');
  await town.pass(2_000);
  b.machine.resume();
  await town.pass(10);
  assert.deepEqual(a.outcomes, ['one answered: one ok']);
});

void test('a connection leaves a relay that stands still', async () => {
  const town = new Town(5);
  const [a, , c] = await three(town);
  town.network.cut('a', 'b');
  await town.pass(500);
  town.network.heal();
  c.machine.stop();
  a.ask('b', 'one');
  await town.pass(50);
  assert.deepEqual(a.outcomes, ['one answered: one ok']);
});

void test('a node of release 0.5.0 is not used as a relay', async () => {
  const town = new Town(6);
  const [a] = await three(town, { capabilities: [...capabilitiesOf('c29f7863')] });
  town.network.cut('a', 'b');
  await town.pass(1_000);
  assert.deepEqual([a.bus.isHealthy('b'), a.bus.isHealthy('c')], [false, true]);
});

void test('a stranger cannot take a connection over', async () => {
  const town = new Town(7);
  const [a] = await three(town);
  const payload = new ByteWriter().text('b').u64(99).u64(0).raw(new Uint8Array(32)).finish();
  const header = { type: messageType.HELLO, priority: 0, requestId: 0, timeLeftMs: 0, epoch: 0 } as const;
  const seen: string[] = [];
  town.network.machine('stranger').env.network.connect({
    host: 'a',
    port: PORT,
    onFail: (error) => assert.fail(error),
    onOpen(socket) {
      socket.write(encodeFrame([{ ...header, method: helloStep.RESUME, payload }]));
      return { onData: () => seen.push('data'), onDrain: () => {}, onClose: () => seen.push('closed') };
    },
  });
  await town.pass(10);
  a.ask('b', 'one');
  await town.pass(5);
  assert.deepEqual([seen, a.outcomes], [['closed'], ['one answered: one ok']]);
});

void test('sent bytes are kept from the last confirmed position on', () => {
  const random = new Prng(8);
  const all = Uint8Array.from({ length: 200_000 }, (_, i) => i % 251);
  const sent = new SentBytes();
  while (sent.end < all.length) {
    sent.add(all.subarray(sent.end, sent.end + random.pick([1, 50, 3_000])));
    if (random.chance(0.3)) sent.confirm(random.between(sent.start, sent.end));
    assert.deepEqual(sent.from(sent.start), all.slice(sent.start, sent.end));
    assert.equal(sent.from(sent.start - 1), undefined);
  }
});
