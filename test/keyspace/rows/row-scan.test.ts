/** What a walk over keys reads of the disk: heads, and not the long values between them. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Engine } from '../../../src/engine/engine.ts';
import { lookup } from '../../../src/engine/store.ts';
import { Hlc } from '../../../src/keyspace/versions/hlc.ts';
import { Keyspace } from '../../../src/keyspace/rows/keyspace.ts';
import { KeyspaceState } from '../../../src/keyspace/rows/keyspace-state.ts';
import { SimDisk } from '../../sim/disk.ts';
import { openSimEngine } from '../../sim/engine-open.ts';
import { EventLoop } from '../../sim/event-loop.ts';
import { Prng } from '../../sim/prng.ts';
import { counterOf } from '../../support/counters.ts';

const ROWS = 40;
const VALUE_BYTES = 40_000;

test('a walk over keys leaves long strings on the disk', async () => {
  const loop = new EventLoop();
  const random = new Prng(1);
  const sim = new SimDisk({ loop, random: random.split('disk') });
  const open = async (): Promise<{ engine: Engine; keyspace: Keyspace }> => {
    const life = loop.life();
    const state = new KeyspaceState();
    const disk = sim.mount(life);
    const engine = await loop.settle(openSimEngine({ loop, life, disk, random, engine: {}, hooks: state.hooks }));
    await loop.settle(state.load(engine));
    const hlc = new Hlc({ wallMs: () => loop.clock.wallMs(), ceiling: 0, persist: () => undefined });
    return { engine, keyspace: new Keyspace({ store: engine, state, hlc, actor: 1 }) };
  };

  const before = await open();
  const view = before.keyspace.newView();
  // All in one slot: one that stands alone in its slot is left by a seek to the next one anyway.
  const names = Array.from({ length: ROWS }, (_, i) => `{slot}:${i}`).sort();
  for (const name of names) {
    view.begin(0, loop.clock.wallMs());
    view.setString(view.row(Buffer.from(name)), Buffer.alloc(VALUE_BYTES, name), 0);
    before.keyspace.commit(view);
  }
  await loop.settle(before.engine.flush());
  await loop.settle(before.engine.close());

  const { engine, keyspace } = await open();
  const walking = keyspace.newView();
  walking.begin(0, loop.clock.wallMs());
  const scan = walking.scan();
  const found: string[] = [];
  for (let step = scan.next(); step !== lookup.ABSENT; step = scan.next()) {
    if (step === lookup.MISS) await loop.settle(scan.load());
    else found.push(Buffer.from(scan.key).toString());
  }
  scan.close();
  assert.deepEqual(found, names);
  const read = counterOf(engine.metrics(), 'block_cache_bytes');
  assert.ok(read < VALUE_BYTES * 2, `${read} bytes of blocks were read`);
  await loop.settle(engine.close());
});
