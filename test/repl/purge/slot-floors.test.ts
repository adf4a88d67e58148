import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { DurableValues } from '../../../src/schema/durable-values.ts';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import type { SlotRange } from '../../../src/repl/replica/slot-list.ts';
import { PurgeWatermarks } from '../../../src/repl/purge/purge-watermarks.ts';

/** Each write takes one turn of the event loop. */
class SlowValues implements DurableValues {
  writes = 0;
  isFull = false;
  private readonly stored = new Map<string, Uint8Array>();

  getValue(name: string): Uint8Array | undefined {
    return this.stored.get(name);
  }

  async setValue(name: string, value: Uint8Array): Promise<void> {
    this.writes++;
    await nextTurn();
    if (this.isFull) throw new Error('the disk is full');
    this.stored.set(name, value);
  }
}

function open(values: DurableValues): PurgeWatermarks {
  const floors = new PurgeWatermarks({ inForce: new Float64Array(SLOT_COUNT), values });
  floors.follow('cluster');
  return floors;
}

const only = (slot: number): SlotRange[] => [{ from: slot, end: slot + 1 }];

void test('requests that arrive during a write share the next one, and each is durable when it resolves', async () => {
  const values = new SlowValues();
  const floors = open(values);
  const agreeing: Promise<void>[] = [];
  for (let slot = 0; slot < 20; slot++) {
    const checkDurable = (): void => assert.ok(open(values).hasAgreed(only(slot), 7), `slot ${slot}`);
    agreeing.push(floors.agree(only(slot), 7).then(checkDurable));
    await Promise.resolve();
  }
  await Promise.all(agreeing);
  assert.equal(values.writes, 2);
});

void test('a failed write fails all requests that shared it, and no later one', async () => {
  const values = new SlowValues();
  const floors = open(values);
  values.isFull = true;
  await Promise.all([1, 2].map((slot) => assert.rejects(floors.agree(only(slot), 7), /full/)));
  values.isFull = false;
  await floors.agree(only(3), 7);
  assert.ok(open(values).hasAgreed(only(3), 7));
});

void test('closing names the slots whose watermark is being stored, and takes no further one', async () => {
  const floors = open(new SlowValues());
  await floors.agree([{ from: 0, end: 3 }], 7);
  await floors.enforce(only(0), 7);
  const enforcing = floors.enforce(only(1), 7);
  assert.deepEqual(floors.close(), [1]);
  assert.equal(await floors.enforce(only(2), 7), false);
  await enforcing;
});
