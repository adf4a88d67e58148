import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CellElements, deleteCell, putCell } from '../../../src/keyspace/cells/element-cells.ts';
import { ELEMENT } from '../../../src/keyspace/cells/elements.ts';
import { Miss } from '../../../src/keyspace/rows/miss.ts';
import { bytesOf, latin1 } from '../../../src/util/bytes.ts';
import { SimDisk } from '../../sim/disk.ts';
import { openSimEngine } from '../../sim/engine-open.ts';
import { EventLoop } from '../../sim/event-loop.ts';
import { Prng } from '../../sim/prng.ts';

const ELEMENTS = 10_000;

const keyOf = (i: number): Uint8Array => bytesOf(String(i).padStart(5, '0'));

void test('a scan that rests passes a long run of deleted elements in several ticks', async () => {
  const loop = new EventLoop();
  const life = loop.life();
  const disk = new SimDisk({ loop, random: new Prng(1) }).mount(life);
  const engine = await loop.settle(
    openSimEngine({ loop, life, disk, random: new Prng(2), engine: { memtableBytes: 1 << 22 } }),
  );
  const head = bytesOf('\0\0\0key');
  const owner = { head, headLength: head.length, generation: 1, stamp: 1, actor: 1 };
  const batch = engine.newBatch();
  for (let i = 0; i < ELEMENTS; i++) putCell(batch, owner, ELEMENT, keyOf(i), keyOf(i));
  engine.write(batch);
  // The engine would otherwise leave the deleted keys out when it sorts them.
  const snapshot = engine.snapshot();
  const deletions = engine.newBatch();
  for (let i = 1; i < ELEMENTS - 1; i++) deleteCell(deletions, owner, ELEMENT, keyOf(i));
  engine.write(deletions);

  const steps = new CellElements(engine, head, head.length, 1, () => {}).everyStep({ rests: true });
  const seen: string[] = [];
  let rests = 0;
  for (;;) {
    try {
      if (!steps.next()) break;
      seen.push(latin1(steps.key));
    } catch (thrown) {
      assert.ok(thrown instanceof Miss);
      if (seen.length > 0) rests++;
      await loop.settle(thrown.load());
    }
  }
  steps.close();
  snapshot.release();
  assert.deepEqual(seen, ['00000', '09999']);
  assert.ok(rests >= 9, `${rests} rests`);
});
