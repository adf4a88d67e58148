/** Copies of chosen versions, for replicas that lack them. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ChosenCopies } from '../../../src/repl/moves/chosen-copies.ts';
import { markRowOf, type RowName } from '../../../src/keyspace/rows/row-name.ts';
import type { ReplicaAnswer } from '../../../src/repl/register/replica-message.ts';
import type { Held } from '../../../src/repl/register/register-deps.ts';
import { ballot, rowOf, stringState } from '../replica-bench.ts';

const ROW = rowOf('key');
const HELD: Held<Uint8Array> = { version: ballot(5), value: stringState('value', ballot(5)) };

/**
 * Sends version 5 of the row to members 2 and 3. Its current replicas are 1, 4 and 5, and the requests get `answers` in
 * turn. Returns whether the row is there, and how many requests were sent.
 */
async function send(
  answers: readonly ReplicaAnswer<Uint8Array>[],
  { row = ROW, held = HELD, self = 1 }: { row?: RowName; self?: number; held?: Held<Uint8Array> | 'none' } = {},
): Promise<{ isThere: boolean; asked: number }> {
  let asked = 0;
  const copies = new ChosenCopies({
    view: { self, replicas: () => ({ current: [1, 4, 5], incoming: [1, 2, 3] }), isHealthy: () => true },
    sent: () => undefined,
    replica: { held: () => (held === 'none' ? undefined : held), load: () => Promise.resolve() },
    coordinator: {
      deliver: (_to, request, _priority, answered) => {
        const copy = { kind: 'accept', row, ballot: ballot(5), next: ballot(5), value: HELD.value };
        if (request.kind !== 'read') assert.deepEqual(request, copy);
        answered(answers[asked++] as ReplicaAnswer<Uint8Array>);
      },
    },
  });
  const isThere = await new Promise<boolean>((done) => copies.send(row, { version: ballot(5), to: [2, 3] }, done));
  return { isThere, asked };
}

void test('a copy is there once all who lacked it have it, or something newer', async () => {
  const newer = { kind: 'conflict', max: ballot(9), held: ballot(7) } as const;
  assert.deepEqual(await send([{ kind: 'accepted' }, newer]), { isThere: true, asked: 2 });
  const promised = { kind: 'conflict', max: ballot(9), held: ballot(1) } as const;
  assert.deepEqual(await send([{ kind: 'accepted' }, promised]), { isThere: false, asked: 2 });
  assert.deepEqual(await send([{ kind: 'accepted' }, { kind: 'unable', reason: 'refused' }]), {
    isThere: false,
    asked: 2,
  });
});

void test("nothing is sent of a row that this node has in an older version, or not at all, or that is the system's", async () => {
  const none = { isThere: false, asked: 0 };
  assert.deepEqual(await send([], { held: { version: ballot(4), value: HELD.value } }), none);
  assert.deepEqual(await send([], { held: 'none' }), none);
  assert.deepEqual(await send([], { row: markRowOf(7) }), none);
});

function heldAt(stamp: number): ReplicaAnswer<Uint8Array> {
  return { kind: 'held', version: ballot(stamp), value: HELD.value };
}

void test('a row that was written after it was listed is there only if every recipient has caught up', async () => {
  const held = { version: ballot(6), value: HELD.value };
  assert.deepEqual(await send([heldAt(6), heldAt(5)], { held }), { isThere: true, asked: 2 });
  assert.deepEqual(await send([heldAt(6), heldAt(4)], { held }), { isThere: false, asked: 2 });
  assert.deepEqual(await send([heldAt(6), { kind: 'unsent' }], { held }), { isThere: false, asked: 2 });
});

void test('a node that is no replica reads the row from one, and sends only the chosen version', async () => {
  const accepted = { kind: 'accepted' } as const;
  assert.deepEqual(await send([heldAt(5), accepted, accepted], { self: 6 }), { isThere: true, asked: 3 });
  assert.deepEqual(await send([heldAt(4)], { self: 6 }), { isThere: false, asked: 1 });
});
