/** Admission control, through the RESP server, in simulated time. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { OK } from '../../src/commands/reply.ts';
import {
  CHECK_INTERVAL_MS,
  MAX_BYTES_IN_FLIGHT,
  SLICE_US,
  STUCK_AFTER_TARGETS,
  TARGET_LATENCY_MS,
  TICK_BUDGET_US,
  TURN_TIMEOUT_MS,
} from '../../src/resp/admission.ts';
import { FLOOR_TARGETS, LOWEST_FLOOR, STARVED_RTT_MS, USUAL_FLOOR, WindowFloor } from '../../src/resp/window-floor.ts';
import { PendingReply } from '../../src/dispatch/pending-reply.ts';
import { Prng } from '../sim/prng.ts';
import { type FakeConnection, FakeRespServer } from '../support/fake-resp-server.ts';
import { encodeCommand } from '../support/raw-client.ts';

const REFUSED = '-ERR overloaded\r\n';

/** A server whose commands queue for a resource of limited capacity, as the commands of a cluster do. */
class Rig {
  resp!: FakeRespServer;
  readonly queue: { readonly pending: PendingReply; readonly sinceUs: number }[] = [];
  completed = 0;
  longestWaitMs = 0;

  /** `ping` is answered at once, `spin` takes 100 µs of the thread, `block` parks, and other commands are queued. */
  static async open(): Promise<Rig> {
    const rig = new Rig();
    rig.resp = await FakeRespServer.open(({ connection }, args) => {
      const word = args.text(0);
      if (word === 'spin') rig.resp.nowUs += 100;
      if (word === 'off') connection.setReplyMode('off');
      if (word === 'ping' || word === 'spin' || word === 'off') return OK;
      if (word === 'block') {
        connection.isBlocked = true;
        return new Promise(() => undefined);
      }
      const pending = new PendingReply();
      rig.queue.push({ pending, sinceUs: rig.resp.nowUs });
      return pending;
    });
    return rig;
  }

  connect(count: number, input: string | Uint8Array): FakeConnection[] {
    return Array.from({ length: count }, () => {
      const connection = this.resp.newConnection();
      connection.send(input);
      return connection;
    });
  }

  /** Lets time pass in steps of 10 ms, in each of which the resource completes `perStep` commands. */
  run(ms: number, perStep: number, eachStep = (): void => undefined): void {
    for (let left = ms; left > 0; left -= 10) {
      this.resp.nowUs += 10_000;
      for (const { pending, sinceUs } of this.queue.splice(0, perStep)) {
        this.longestWaitMs = Math.max(this.longestWaitMs, (this.resp.nowUs - sinceUs) / 1000);
        this.completed++;
        pending.settle(OK);
      }
      eachStep();
      if (this.resp.nowUs % (1000 * CHECK_INTERVAL_MS) === 0) this.resp.later();
      this.resp.endTurn();
    }
  }
}

function repliesOf(connection: FakeConnection): number {
  return connection.received.split('\r\n').length - 1;
}

for (let seed = 1; seed <= 6; seed++) {
  test(`under overload, admitted commands finish soon, at full capacity and in fair shares, seed ${seed}`, async () => {
    const random = new Prng(seed);
    const [clients, perStep] = [random.pick([20, 150, 600]), random.pick([20, 100])];
    const depth = Math.ceil((400 * perStep) / clients);
    const rig = await Rig.open();
    const connections = rig.connect(clients, 'work\r\n'.repeat(depth));
    rig.run(2_000, perStep);
    assert.ok(rig.completed >= 0.95 * 200 * perStep, `${rig.completed} commands were completed`);
    assert.ok(rig.longestWaitMs <= 4 * TARGET_LATENCY_MS, `a command waited ${rig.longestWaitMs} ms after its start`);
    const fewest = connections.reduce((least, each) => Math.min(least, repliesOf(each)), Infinity);
    assert.ok(fewest >= rig.completed / clients / 3, `one client got only ${fewest} replies`);
    rig.run(3_000, perStep);
    for (const each of connections) assert.equal(each.received, '+OK\r\n'.repeat(depth));
    assert.deepEqual([rig.resp.server.admission.inFlight, rig.resp.server.admission.waiting], [0, 0]);
  });
}

test('the window grows until it no longer limits commands that are slow without being overloaded', async () => {
  const rig = await Rig.open();
  rig.connect(500, 'work\r\n'.repeat(100));
  for (let i = 0; i < 8; i++) {
    rig.run(30, 0);
    rig.run(10, Infinity);
  }
  assert.equal(rig.resp.server.admission.waiting, 0);
  assert.ok(rig.queue.length >= 1_000, `${rig.queue.length} commands are in flight`);
});

test('a command that is exempt lets no other pass the window behind it', async () => {
  const rig = await Rig.open();
  const clients = rig.connect(4 * USUAL_FLOOR, 'ping\r\nwork\r\n');
  rig.resp.endTurn();
  assert.equal(rig.queue.length, USUAL_FLOOR);
  rig.run(100, Infinity);
  assert.ok(clients.every((each) => repliesOf(each) === 2));
});

test('the least window shrinks while commands and the bus are both slow, and only then', () => {
  let rttMs = 0;
  let nowUs = 0;
  const floor = new WindowFloor(() => rttMs);
  const after = (completed: number, busyFlows: number): number => {
    floor.completed = completed;
    floor.review((nowUs += 1000 * FLOOR_TARGETS * TARGET_LATENCY_MS), TARGET_LATENCY_MS, busyFlows);
    return floor.size;
  };
  assert.equal(after(1, 1_000), USUAL_FLOOR, 'commands that wait for a lock');
  rttMs = STARVED_RTT_MS;
  assert.equal(after(1, 3), USUAL_FLOOR, 'few clients on a slow network');
  assert.deepEqual([after(40, 1_000), after(1, 1_000), after(500, 1_000)], [40, LOWEST_FLOOR, USUAL_FLOOR]);
  after(1, 1_000);
  rttMs = 0;
  assert.deepEqual([after(1, 1_000), after(1, 1_000)], [2 * LOWEST_FLOOR, USUAL_FLOOR]);
});

test('a light client does not wait for a round of greedy ones, and no tick runs long', async () => {
  const { resp } = await Rig.open();
  const greedy = Array.from({ length: 50 }, () => resp.newConnection());
  const light = resp.newConnection();
  for (const each of greedy) each.send('spin\r\n'.repeat(1_000));
  for (let i = 1; i <= 30; i++) {
    const startUs = resp.nowUs;
    light.send('spin\r\n');
    resp.endOneTurn();
    assert.equal(repliesOf(light), i);
    assert.ok(resp.nowUs - startUs <= TICK_BUDGET_US + SLICE_US);
  }
  assert.ok(greedy.every((each) => repliesOf(each) >= 10));
  resp.endTurn();
  assert.ok(greedy.every((each) => each.received === '+OK\r\n'.repeat(1_000)));
});

test('a client that gets no turn is refused, but not for PING, and not if its replies are off', async () => {
  const rig = await Rig.open();
  const [refused, operator, silent] = [rig.resp.newConnection(), rig.resp.newConnection(), rig.resp.newConnection()];
  silent.send('off\r\n');
  rig.connect(4 * USUAL_FLOOR, 'work\r\n');
  refused.send('work\r\nping\r\nwork\r\n');
  operator.send('ping\r\n');
  silent.send('work\r\n');
  rig.resp.endTurn();
  assert.equal(operator.received, '+OK\r\n');
  rig.run(TURN_TIMEOUT_MS - CHECK_INTERVAL_MS, 0);
  assert.equal(refused.received, '');
  rig.run(CHECK_INTERVAL_MS, 0);
  assert.equal(refused.newlyReceived(), `${REFUSED}+OK\r\n${REFUSED}`);
  const started = rig.queue.length;
  assert.equal(started + rig.resp.server.stats.commandsShed, 4 * USUAL_FLOOR + 2);
  refused.send('work\r\n');
  rig.run(100, Infinity);
  assert.equal(refused.newlyReceived(), '+OK\r\n');
  assert.equal(silent.received, '');
  assert.equal(rig.completed, started + 2, "the silent client's command has run too");
});

test('blocked clients are no load', async () => {
  const rig = await Rig.open();
  rig.connect(2 * USUAL_FLOOR, 'block\r\n');
  rig.connect(1, 'work\r\n');
  assert.equal(rig.queue.length, 1);
  assert.equal(rig.resp.server.stats.admissionWaits, 0);
});

test('the commands of a closed connection count until they end or are stuck', async () => {
  const rig = await Rig.open();
  for (const each of rig.connect(USUAL_FLOOR + 1, 'work\r\n')) each.events?.onClose();
  rig.connect(1, 'work\r\n');
  rig.run(STUCK_AFTER_TARGETS * TARGET_LATENCY_MS, 0);
  assert.equal(rig.queue.length, USUAL_FLOOR);
  rig.run(CHECK_INTERVAL_MS, 0);
  assert.equal(
    rig.queue.length,
    USUAL_FLOOR + 1,
    'the open connection has run, and the closed one that waited has not',
  );
  rig.run(10, Infinity);
  assert.equal(rig.resp.server.admission.inFlight, 0);
});

test('the bytes in flight are limited', async () => {
  const rig = await Rig.open();
  const bytes = 250_000;
  rig.connect(USUAL_FLOOR, encodeCommand(['work', 'v'.repeat(bytes)]));
  rig.resp.endTurn();
  assert.equal(rig.queue.length, Math.ceil(MAX_BYTES_IN_FLIGHT / bytes));
  rig.run(100, Infinity);
  assert.equal(rig.completed, USUAL_FLOOR);
});

test('with max-queue-wait, ten times the capacity is served at full rate, and no backlog is left', async () => {
  const rig = await Rig.open();
  rig.resp.limits.maxQueueWaitMs = 200;
  const connections = rig.connect(10, 'ping\r\n');
  rig.run(3_000, 50, () => {
    for (const each of connections) each.send('work\r\n'.repeat(50));
  });
  assert.ok(rig.completed >= 0.95 * 300 * 50, `${rig.completed} commands were completed`);
  rig.run(500, 50);
  for (const each of connections) assert.equal(repliesOf(each), 1 + 300 * 50);
  assert.equal(rig.completed + rig.resp.server.stats.commandsShed, 10 * 300 * 50);
});

test('a burst of exempt commands is spread over ticks, and answered in order', async () => {
  const costUs = 1_000;
  const resp: FakeRespServer = await FakeRespServer.open(() => ((resp.nowUs += costUs), OK));
  const pool = Array.from({ length: 300 }, () => resp.newConnection());
  let startUs = resp.nowUs;
  for (const connection of pool) connection.send('ping\r\n');
  for (let ticks = 0; ticks < pool.length; ticks++) {
    assert.ok(resp.nowUs - startUs <= 2 * (TICK_BUDGET_US + costUs));
    assert.match(pool.map(repliesOf).join(''), /^1*0*$/);
    startUs = resp.nowUs;
    resp.endOneTurn();
  }
  assert.ok(pool.every((each) => each.received === '+OK\r\n'));
});
