/** The port of the bus, and connections that are no nodes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { must } from '../../src/util/assert.ts';
import { utf8 } from '../../src/util/bytes.ts';
import { MAX_MEETINGS } from '../../src/cluster/bus-meeting.ts';
import { encodeFrame, messageType } from '../../src/cluster/frame.ts';
import type { Connection } from '../../src/env/env.ts';
import { PORT, Town } from './bus-town.ts';

interface Stranger {
  readonly connection: Connection;
  came: number;
  closed: boolean;
}

/** A bare connection to a node. */
async function stranger(town: Town, to: string): Promise<Stranger> {
  const machine = town.network.find('stranger') ?? town.network.machine('stranger');
  const opened: { stranger?: Stranger } = {};
  machine.env.network.connect({
    host: to,
    port: PORT,
    onFail: (error) => assert.fail(error),
    onOpen: (connection) => {
      const it: Stranger = { connection, came: 0, closed: false };
      opened.stranger = it;
      return {
        onData: (_bytes, end) => {
          it.came += end;
        },
        onDrain: () => undefined,
        onClose: () => {
          it.closed = true;
        },
      };
    },
  });
  await town.pass(5);
  return must(opened.stranger, 'a connection');
}

const request = { type: messageType.REQUEST, priority: 1, method: 16, requestId: 1, timeLeftMs: 0, epoch: 0 } as const;

void test('noise, foreign protocols, oversized, corrupt and early frames close the connection, and only that', async () => {
  const town = new Town(28);
  const [a, b] = await town.pair();
  const large = Uint8Array.of(0x4b, 0x76, 2, 0, 0x00, 0x10, 0x00, 0x00, 0xff, 0xef, 0xff, 0xff, 0, 0, 0, 0);
  const early = encodeFrame([{ ...request, payload: utf8('let me in') }]);
  const corrupt = early.slice();
  corrupt[20] = 0xff;
  const bytes = [
    utf8('GET / HTTP/1.1\r\n\r\n'),
    utf8('*1\r\n$4\r\nPING\r\n'),
    large,
    early,
    corrupt,
    new Uint8Array(9),
  ];
  for (const each of bytes) {
    const it = await stranger(town, 'a');
    it.connection.write(each);
    await town.pass(5);
    assert.ok(it.closed, Buffer.from(each).toString('latin1'));
    assert.equal(it.came, 0, 'not a byte for a stranger');
  }
  assert.equal(a.bus.metrics()['frames_damaged'], bytes.length);
  assert.deepEqual(a.came, []);
  a.ask('b', 'still here');
  await town.pass(20);
  assert.deepEqual(a.outcomes, ['still here answered: still here ok']);
  assert.deepEqual(a.health.concat(b.health), ['b up', 'a up']);
});

void test('who says nothing is closed, and crowds of them keep nobody out', async () => {
  const town = new Town(29);
  const a = await town.start('a');
  const first = await stranger(town, 'a');
  const crowd: Stranger[] = [];
  for (let i = 0; i < MAX_MEETINGS + 20; i++) crowd.push(await stranger(town, 'a'));
  assert.ok(first.closed, 'the oldest gives way');
  const b = await town.start('b');
  town.introduce(a, b);
  await town.pass(500);
  assert.ok(a.bus.isHealthy('b'));
  await town.pass(2_200);
  assert.ok(crowd.every((each) => each.closed));
});
