/** Replies that stream a long string: they show one version, whatever happens meanwhile, and release what they hold. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { StreamedBulk } from '../../src/commands/streamed-bulk.ts';
import type { Snapshot } from '../../src/engine/store.ts';
import { CELL_ELEMENT, headEnd } from '../../src/keyspace/rows/row-key.ts';
import { isIntact, restoreValue } from '../../src/rdb/payload.ts';
import { Prng } from '../sim/prng.ts';
import type { Word } from '../support/command-runner.ts';
import { MemoryStore } from '../support/memory-store.ts';
import { TicksRunner } from '../support/ticks-runner.ts';

class CountingStore extends MemoryStore {
  openSnapshots = 0;

  override snapshot(): Snapshot {
    const snapshot = super.snapshot();
    this.openSnapshots++;
    snapshot.release = () => {
      this.openSnapshots--;
    };
    return snapshot;
  }
}

type Runner = TicksRunner<CountingStore>;

/** A server with pieces of 16 bytes, whose client 0 takes streams. */
function newRunner(pieceBytes = 16): Runner {
  const runner = new TicksRunner({ store: new CountingStore() });
  runner.keyspace.pieceSizes = { pieceBytes, wholeBytes: 4 * pieceBytes };
  Object.assign(runner.client(0).connection, { takesStreams: true });
  return runner;
}

async function streamOf(runner: Runner, ...words: readonly Word[]): Promise<StreamedBulk> {
  const promised = runner.reply(0, ...words);
  await runner.untilDone(promised);
  const reply = await promised;
  assert.ok(reply instanceof StreamedBulk);
  return reply;
}

/** Reads a stream to its end in parts of this size, and calls `between` before each. */
async function drained(stream: StreamedBulk, partBytes: number, between = (): unknown => undefined): Promise<Buffer> {
  const bytes = Buffer.alloc(stream.length, 0xee);
  while (stream.left > 0) {
    await between();
    const at = stream.length - stream.left;
    await stream.fill(bytes.subarray(at, at + partBytes));
  }
  return bytes;
}

function isPiece(key: Uint8Array): boolean {
  return key[headEnd(key)] === CELL_ELEMENT;
}

function assertReleased({ store }: Runner): void {
  assert.deepEqual([store.openCursors, store.openSnapshots], [0, 0]);
}

test('a streamed range shows the string of its tick, with its gaps, while the key is changed and the client idles', async () => {
  for (let seed = 1; seed <= 40; seed++) {
    const random = new Prng(seed);
    const runner = newRunner();
    const value = Buffer.alloc(random.between(200, 600));
    for (let runs = random.between(0, 6); runs > 0; runs--) {
      const from = random.between(0, value.length - 1);
      for (let i = from; i < Math.min(from + 90, value.length); i++) value[i] = 1 + (i % 250);
    }
    // The padding keeps the string in cells however sparse its beginning is.
    await runner.run(1, 'SET', 'k', Buffer.concat([value, Buffer.alloc(1_100, 'p')]));
    const start = random.between(0, 100);
    const end = random.between(start + 65, value.length);
    runner.store.chill(isPiece);
    const stream = await streamOf(runner, 'GETRANGE', 'k', start, end - 1);
    const bytes = await drained(stream, random.between(1, 50), async () => {
      if (random.chance(0.3)) await runner.run(1, 'SETRANGE', 'k', random.between(0, 600), 'changed');
      if (random.chance(0.03)) await runner.run(1, 'DEL', 'k');
      if (random.chance(0.5)) stream.idle();
    });
    assert.deepEqual(bytes, value.subarray(start, end), `seed ${seed}`);
    assertReleased(runner);
  }
});

test('a stream holds no cursor while its client idles, and fails rather than show a flushed string as zeros', async () => {
  const runner = newRunner();
  const value = Buffer.alloc(2_000, 'v');
  await runner.run(1, 'SET', 'k', value);
  const [reading, idling] = [await streamOf(runner, 'GET', 'k'), await streamOf(runner, 'GET', 'k')];
  idling.idle();
  assert.equal(runner.store.openCursors, 1);
  await runner.run(1, 'FLUSHALL');
  assert.deepEqual(await drained(reading, 100, () => reading.idle()), value);
  await assert.rejects(drained(idling, 100), /flushed/);
  idling.close();
  assertReleased(runner);
});

test('commands that replace or delete a long string stream its old value, and a command that starts over leaks nothing', async () => {
  const runner = newRunner();
  const [old, next] = [Buffer.alloc(2_000, 'o'), Buffer.alloc(3_000, 'n')];
  for (const words of [
    ['GETSET', 'k', next],
    ['SET', 'k', next, 'GET', 'EX', 100],
    ['GETDEL', 'k'],
  ]) {
    await runner.run(1, 'SET', 'k', old);
    assert.deepEqual(await drained(await streamOf(runner, ...words), 500), old);
    assert.equal(await runner.run(1, 'GET', 'k'), words.length === 2 ? null : next.toString());
  }
  await runner.run(1, 'MSET', 'k', old, 'cold', 'short');
  runner.store.chill((key) => Buffer.from(key).includes('cold'));
  const [stream] = (await runner.reply(0, 'MGET', 'k', 'cold')) as [StreamedBulk];
  assert.deepEqual(await drained(stream, 500), old);
  assertReleased(runner);
});

test('DUMP streams a payload that restores to the string, whether or not it is compressed', async () => {
  const random = new Prng(1);
  const noise = Buffer.from(Array.from({ length: 300_000 }, () => random.between(0, 255)));
  for (const value of [noise, Buffer.concat([noise.subarray(0, 70_000), Buffer.alloc(400_000), Buffer.from('end')])]) {
    const runner = newRunner(4_096);
    await runner.run(1, 'SET', 'k', value);
    const stream = await streamOf(runner, 'DUMP', 'k');
    await runner.run(1, 'SETRANGE', 'k', 0, 'changed');
    const payload = await drained(stream, 50_000, () => stream.idle());
    assert.equal(payload.length < value.length, value !== noise);
    assert.ok(isIntact(payload));
    const restored = restoreValue(payload);
    assert.ok(restored?.kind === 'string' && value.equals(restored.value));
    assertReleased(runner);
  }
});
