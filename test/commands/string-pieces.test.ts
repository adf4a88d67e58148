/** What strings in pieces cost, and what differs from Redis by design. redis-compat-tests/random-strings.ts checks replies. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { cutIntoPieces, DEFAULT_PIECE_SIZES, leadingBytes } from '../../src/keyspace/cells/string-pieces.ts';
import { rowType } from '../../src/keyspace/rows/head.ts';
import { CELL_ELEMENT, headEnd } from '../../src/keyspace/rows/row-key.ts';
import { Row } from '../../src/keyspace/rows/row.ts';
import type { Batch } from '../../src/engine/store.ts';
import type { Word } from '../support/command-runner.ts';
import { MemoryStore } from '../support/memory-store.ts';
import { TicksRunner } from '../support/ticks-runner.ts';

const { pieceBytes } = DEFAULT_PIECE_SIZES;
const MIB = 1024 * 1024;

class CountingStore extends MemoryStore {
  writtenBytes = 0;

  override write(batch: Batch): number {
    this.writtenBytes += batch.byteLength;
    return super.write(batch);
  }
}

type Runner = TicksRunner<CountingStore>;

function isPiece(key: Uint8Array): boolean {
  return key[headEnd(key)] === CELL_ELEMENT;
}

/** A server whose key `k` is a MiB of the letter a, which has three ones. */
async function withString(): Promise<Runner> {
  const runner = new TicksRunner({ store: new CountingStore() });
  Object.assign(runner.keyspace.pieceLoader, { timers: runner.server.env.timers });
  await runner.run(0, 'SET', 'k', Buffer.alloc(MIB, 'a'));
  return runner;
}

/** Runs a command while all pieces are on disk. */
async function cost(runner: Runner, ...words: readonly Word[]): Promise<{ read: number; written: number }> {
  const { store } = runner;
  store.chill(isPiece);
  store.misses = store.writtenBytes = 0;
  await runner.run(0, ...words);
  return { read: store.misses, written: store.writtenBytes };
}

function storedType(runner: Runner, key: string): number {
  const view = runner.keyspace.newView();
  view.begin(0, runner.nowMs);
  return view.row(Buffer.from(key)).storedType;
}

test('a command on a part of a string reads and writes only the pieces that it touches', async () => {
  const runner = await withString();
  const at = 100 * pieceBytes;
  for (const [read, written, ...words] of [
    [1, 1, 'SETBIT', 'k', 8 * at, 1],
    [2, 2, 'SETRANGE', 'k', at - 1, 'xy'],
    [1, 1, 'BITFIELD', 'k', 'INCRBY', 'u8', 8 * at, 1],
    [0, 0, 'APPEND', 'k', 'tail'],
    [1, 0, 'GETRANGE', 'k', at, at + 99],
    [1, 0, 'GETBIT', 'k', 8 * at],
    [1, 0, 'BITFIELD_RO', 'k', 'GET', 'u8', 8 * at],
    [2, 0, 'BITCOUNT', 'k', at - 1, at],
    [1, 0, 'BITPOS', 'k', 1, at],
    [0, 0, 'STRLEN', 'k'],
    [0, 0, 'INCR', 'k'],
    [0, 0, 'SET', 'k', 'new', 'IFEQ', 'old'],
    [0, 0, 'EXPIRE', 'k', 1000],
    [0, 0, 'DEL', 'k'],
  ] as const) {
    const got = await cost(runner, ...words);
    assert.deepEqual([got.read, Math.floor(got.written / pieceBytes)], [read, written], words.join(' '));
  }
});

test('gaps are neither stored nor read', async () => {
  const runner = new TicksRunner({ store: new CountingStore() });
  const last = 2 ** 32 - 1;
  assert.equal(await runner.run(0, 'SETBIT', 'k', last, 1), 0);
  assert.equal(await runner.run(0, 'SETBIT', 'other', 7, 1), 0);
  assert.equal(await runner.run(0, 'BITOP', 'OR', 'both', 'k', 'other'), 512 * MIB);
  assert.equal(await runner.run(0, 'COPY', 'both', 'copy'), 1);
  assert.equal(await runner.run(0, 'BITCOUNT', 'copy'), 2);
  assert.equal(await runner.run(0, 'BITPOS', 'copy', 1, 1), last);
  assert.equal(await runner.run(0, 'BITOP', 'AND', 'none', 'k', 'other'), 512 * MIB);
  assert.equal(await runner.run(0, 'STRLEN', 'none'), 512 * MIB);
  assert.ok(runner.store.writtenBytes < 4 * pieceBytes);
  assert.ok(((await runner.run(0, 'MEMORY', 'USAGE', 'copy')) as number) < 2 * pieceBytes);
});

test('a string in one record stays so until a part of it changes', async () => {
  const runner = new TicksRunner({ store: new CountingStore() });
  runner.keyspace.pieceSizes = { pieceBytes, wholeBytes: Infinity };
  await runner.run(0, 'SET', 'k', Buffer.alloc(MIB, 'a'), 'EX', 100);
  runner.keyspace.pieceSizes = DEFAULT_PIECE_SIZES;
  assert.equal(await runner.run(0, 'BITCOUNT', 'k'), 3 * MIB);
  assert.equal(await runner.run(0, 'SETBIT', 'k', 0, 0), 0);
  assert.equal(storedType(runner, 'k'), rowType.STRING);
  assert.equal(await runner.run(0, 'SETRANGE', 'k', 1, 'b'), MIB);
  assert.equal(storedType(runner, 'k'), rowType.PIECED_STRING);
  assert.equal(await runner.run(0, 'GETRANGE', 'k', 0, -1), `ab${'a'.repeat(MIB - 2)}`);
  assert.equal(await runner.run(0, 'TTL', 'k'), 100);
  assert.deepEqual(await runner.run(0, 'SCAN', 0, 'TYPE', 'string'), ['0', ['k']]);
  await runner.run(0, 'DEL', 'k');
  while (await runner.keyspace.collectGarbage());
  assert.equal(runner.store.size, 1, 'only the tombstone is left');
});

test('overwriting a large string leaves nothing for the collector', async () => {
  const runner = await withString();
  const { size } = runner.store;
  await runner.run(0, 'SET', 'k', Buffer.alloc(MIB, 'b'));
  assert.equal(runner.store.size, size);
});

test('BITCOUNT runs in slices, and shows the string as it was when it began', async () => {
  const runner = await withString();
  const count = runner.begin(0, 'BITCOUNT', 'k');
  assert.equal(await runner.begin(1, 'SETBIT', 'k', 8 * (MIB - 1), 1), 0);
  assert.ok((await runner.untilDone(count)) >= 3);
  assert.equal(await count, 3 * MIB);
  assert.equal(runner.store.openCursors, 0);
});

test('BITOP, DUMP and RESTORE run in slices', async () => {
  const runner = await withString();
  const inSlices = async (...words: readonly Word[]): Promise<unknown> => {
    const reply = runner.begin(0, ...words);
    assert.ok((await runner.untilDone(reply)) >= 3, String(words[0]));
    return await reply;
  };
  assert.equal(await inSlices('BITOP', 'NOT', 'k', 'k'), MIB);
  const payload = Buffer.from((await inSlices('DUMP', 'k')) as string, 'latin1');
  assert.equal(await inSlices('RESTORE', 'copy', 0, payload), 'OK');
  assert.equal(await runner.run(0, 'BITCOUNT', 'copy'), 5 * MIB);
  assert.equal(runner.store.openCursors, 0);
});

test('a string that never stays in the block cache is read in one tick, while others change it', async () => {
  const runner = await withString();
  await runner.run(0, 'COPY', 'k', 'other');
  runner.store.chill(isPiece);
  await runner.begin(0, 'MULTI');
  await runner.begin(0, 'BITCOUNT', 'other');
  await runner.begin(0, 'SETRANGE', 'k', MIB + pieceBytes, 'c');
  await runner.begin(0, 'GETDEL', 'k');
  const replies: unknown[] = [];
  void runner.begin(0, 'EXEC').then((reply) => replies.push(reply));
  let changes = 0;
  for (; replies.length === 0; await runner.tick()) {
    assert.ok(changes < 100, 'the transaction makes progress');
    await runner.begin(1, 'SETRANGE', 'k', changes++, 'b');
    runner.store.chill(isPiece);
  }
  const value = `${'b'.repeat(changes)}${'a'.repeat(MIB - changes)}${'\0'.repeat(pieceBytes)}c`;
  assert.deepEqual(replies, [[3 * MIB, value.length, value]]);
  assert.equal(runner.store.openCursors, 0);
});

test('a piece that a repair has lost is an error, not a gap', async () => {
  const runner = await withString();
  const { store } = runner;
  const batch = store.newBatch();
  store.chill((key) => {
    if (isPiece(key) && key.at(-1) === 7) batch.delete(key);
    return false;
  });
  store.write(batch);
  assert.equal(await runner.run(0, 'GETRANGE', 'k', 0, 1), 'aa');
  for (const words of [
    ['GETBIT', 'k', 8 * 7 * pieceBytes],
    ['BITCOUNT', 'k'],
    ['GETDEL', 'k'],
  ]) {
    assert.match(String(await runner.run(0, ...words)), /^-.*a part of this string was lost/);
  }
  assert.equal(await runner.run(0, 'SET', 'k', 'new'), 'OK');
});

test('the ledger finds the start of a string in its truncated state', () => {
  const packed = cutIntoPieces(new Row(0), Buffer.alloc(MIB, 'ab'), pieceBytes).packed();
  assert.match(Buffer.from(leadingBytes(packed.subarray(0, 1000))).toString(), /^(?:ab){480,}a?$/);
});
