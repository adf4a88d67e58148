/** The channel between two threads, with both its ends in this one. */

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { type Lane, Mailbox } from '../../../src/env/io-threads/mailbox.ts';
import { newRing, RECORD_MAX_BYTES, type RingRecord } from '../../../src/env/io-threads/ring.ts';
import { linux } from '../../../src/env/linux.ts';
import { must } from '../../../src/util/assert.ts';
import { loans } from '../../../src/util/loans.ts';
import { until } from '../../support/until.ts';

loans.areOverwritten = true;

type OnRecord = (record: RingRecord, mailbox: Mailbox) => void;

function newPair(onLeft: OnRecord, onRight: OnRecord, onRoom = (): void => {}): [left: Mailbox, right: Mailbox] {
  const newLane = (): Lane => ({ ring: newRing(), doorbell: must(linux(), 'koffi has loaded').newPipe() });
  const [one, other] = [newLane(), newLane()];
  const newEnd = (inbox: Lane, outbox: Lane, onRecord: OnRecord): Mailbox => {
    const mailbox: Mailbox = new Mailbox({
      inbox,
      outbox,
      defer: queueMicrotask,
      onRecord: (record) => onRecord(record, mailbox),
      onRoom,
    });
    mailbox.unref();
    return mailbox;
  };
  return [newEnd(one, other, onLeft), newEnd(other, one, onRight)];
}

test('records arrive whole and in order, also if both rings overflow many times', async () => {
  const source = randomBytes(2 * RECORD_MAX_BYTES);
  const count = 1_000;
  const payloadOf = (id: number): Buffer => source.subarray(id, id + ((id * 7919) % (RECORD_MAX_BYTES + 1)));
  const wrong: number[] = [];
  const arrived = [0, 0];
  const check = (side: number) => (record: RingRecord) => {
    const id = arrived[side] as number;
    arrived[side] = id + 1;
    if (record.id !== id || record.value !== -id || !payloadOf(id).equals(record.view())) wrong.push(id);
  };
  let rooms = 0;
  const ends = newPair(check(0), check(1), () => rooms++);
  for (const end of ends) for (let id = 0; id < count; id++) end.send(0, id, -id, payloadOf(id));
  assert.ok(ends.every((end) => !end.hasRoom));
  await until('all have arrived', () => arrived.every((each) => each === count));
  assert.deepEqual([wrong, rooms], [[], 2]);
});

test('an object may be larger than the ring, and a receiver that sends nothing itself makes room for it', async () => {
  const sent = { text: 'x'.repeat(5_000_000), key: randomBytes(48), none: undefined };
  let received: unknown;
  const [left] = newPair(
    () => {},
    (_record, mailbox) => (received = mailbox.takeObject()),
  );
  left.sendObject(0, 0, sent);
  await until('it has arrived', () => received !== undefined);
  assert.deepEqual(received, sent);
});

test('a payload is overwritten when its loan ends', async () => {
  let seen = '';
  let kept: Uint8Array | undefined;
  const [left] = newPair(
    () => {},
    (record) => (seen = Buffer.from((kept = record.view())).toString('hex')),
  );
  left.send(0, 0, 0, Uint8Array.of(1, 2));
  await until('it has arrived', () => kept !== undefined);
  assert.deepEqual([seen, kept], ['0102', new Uint8Array(2).fill(0xdd)]);
});
