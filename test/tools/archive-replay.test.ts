/** The WAL that an engine retains, read in small chunks and replayed up to a mark, is what the engine had at that mark. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Engine } from '../../src/engine/engine.ts';
import type { Store } from '../../src/engine/store.ts';
import { TableStore } from '../../src/engine/table-store.ts';
import { CUT_KEY, CUT_MARK } from '../../src/keyspace/rows/cut-mark.ts';
import { readNow } from '../../src/keyspace/rows/read-now.ts';
import { Replay } from '../../src/tools/archive/replay.ts';
import { readPage, type WalCursor, type WalPage } from '../../src/tools/archive/wal-reader.ts';
import { placedOf } from '../../src/tools/backup/backup-list.ts';
import { EMPTY } from '../../src/util/bytes.ts';
import { SimDisk } from '../sim/disk.ts';
import { openSimEngine } from '../sim/engine-open.ts';
import { EventLoop } from '../sim/event-loop.ts';
import { Prng } from '../sim/prng.ts';
import { silent } from '../support/silent-log.ts';

const KEYS = 8;
const CHUNK_BYTES = 512;

const keyOf = (i: number): Uint8Array => Uint8Array.of(0, 0, i);

/** `model` has the first byte of each key's value. */
function writeRandomly(engine: Engine, model: (number | undefined)[], random: Prng): void {
  const [batch, i, dice] = [engine.newBatch(), random.below(KEYS), random.below(10)];
  model.fill(dice < 2 ? undefined : random.below(256), i, dice === 0 ? i + 3 : i + 1);
  if (dice === 0) batch.deleteRange(keyOf(i), keyOf(i + 3));
  else if (dice === 1) batch.delete(keyOf(i));
  else {
    batch.put(keyOf(i), Buffer.alloc(60, model[i]));
    batch.replaceLast();
  }
  engine.write(batch);
}

function contentOf(store: Store): Promise<(number | undefined)[]> {
  return Promise.all(Array.from({ length: KEYS }, async (_, i) => (await readNow(store, keyOf(i)))?.[0]));
}

function pageOf({ retention }: Engine, cursor: WalCursor): Promise<WalPage> {
  const readOnce = async (words: readonly string[]) => {
    const [wal = 0, offset = 0, checksumAt = 0, checksum = 0, skip = 0] = words.slice(2).map(Number);
    const chunk = await retention.read({ wal, offset, checksumAt, checksum }, skip, CHUNK_BYTES);
    return chunk === undefined ? null : [chunk.wal, Number(chunk.hasMore), 0, 0, chunk.bytes];
  };
  return readPage({ address: 'the engine', readOnce }, { wallMs: () => 0 }, cursor);
}

for (const seed of [1, 2, 3]) {
  test(`every mark that survives the power failures is restored, seed ${seed}`, async () => {
    const [loop, random] = [new EventLoop(), new Prng(seed)];
    const sim = new SimDisk({ loop, random: random.split('disk') });
    let life = loop.life();
    const options = { loop, log: silent, onFatal: assert.ifError };
    const sizes = { memtableBytes: 4096, blockCacheBytes: 65_536, diskReserveBytes: 0, fsync: 'everysec' } as const;
    const open = (): Promise<Engine> =>
      loop.settle(
        openSimEngine({ ...options, life, random: new Prng(random.word()), disk: sim.mount(life), engine: sizes }),
      );
    let engine = await open();
    await loop.settle(engine.retention.turn(true));
    let cursor: WalCursor = { position: { wal: 1, offset: 0, checksumAt: 0, checksum: 0 }, sequence: 1 };
    const pages: WalPage[] = [];
    const models: unknown[] = [];
    for (let round = 1; round <= 60; round++) {
      const model = await loop.settle(contentOf(engine));
      for (let i = 0; i < 8; i++) writeRandomly(engine, model, random);
      const cut = models.push([...model]) - 1;
      engine.writeMark(CUT_KEY, CUT_MARK.encode({ cut, sinceMs: 1, isSound: true, settings: EMPTY }), false);
      for (let i = 0; i < 8; i++) writeRandomly(engine, model, random);
      await loop.advance(random.pick([1, 5, 300]));
      for (let reads = round % 12 === 0; reads; reads = pages.at(-1)?.hasMore === true) {
        const page = await loop.settle(pageOf(engine, cursor));
        pages.push((cursor = page));
        engine.retention.release(page.position);
      }
      if (!random.chance(0.2)) continue;
      life.kill();
      sim.powerCut();
      life = loop.life();
      engine = await open();
    }

    const disk = sim.mount(life);
    const replay = new Replay({
      env: { disk, random },
      directory: '/replay',
      base: [],
      sequence: 1,
      memtableBytes: 1024,
    });
    const entries = pages.flatMap((page) => page.entries);
    assert.ok(entries.length > 300 && cursor.position.wal > 5);
    for (const entry of entries) {
      if (entry instanceof Uint8Array) replay.add(entry);
      else {
        const placed = replay.finish().map(placedOf);
        const store = new TableStore({ disk, directory: '/replay', timers: life, placed, cacheBytes: 1 << 20 });
        assert.deepEqual(await loop.settle(contentOf(store)), models[entry.cut]);
        await store.close();
      }
    }
  });
}
