/** Streamed replies and large requests: what a session reads ahead, what it releases, and what it does not copy. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import type { Args } from '../../src/commands/args.ts';
import { OK, type Reply } from '../../src/commands/reply.ts';
import { type ByteSource, StreamedBulk } from '../../src/commands/streamed-bulk.ts';
import { LARGE_REQUEST_BYTES, OUTPUT_STALL_SECONDS, STREAMED_PART_BYTES } from '../../src/resp/limits.ts';
import { PendingReply } from '../../src/dispatch/pending-reply.ts';
import { deferred, FakeRespServer } from '../support/fake-resp-server.ts';
import { encodeCommand } from '../support/raw-client.ts';

const PIECE_BYTES = 5_000;
const LENGTH = 200 * PIECE_BYTES;

/** Fills each piece with its number, in one buffer that it reuses as a cursor does. */
class Pieces implements ByteSource {
  read = 0;
  closed = 0;
  idled = 0;
  /** What to wait for before the piece with this number. */
  readonly loads = new Map<number, () => Promise<void>>();
  private readonly piece = new Uint8Array(PIECE_BYTES);

  next(): Uint8Array | Promise<void> {
    const load = this.loads.get(this.read);
    this.loads.delete(this.read);
    return load?.() ?? this.piece.fill(this.read++);
  }

  idle(): void {
    this.idled++;
    this.piece.fill(0xff);
  }

  close(): void {
    this.closed++;
  }
}

const VALUE = Array.from({ length: LENGTH / PIECE_BYTES }, (_, i) => String.fromCharCode(i).repeat(PIECE_BYTES));
const BULK = `$${LENGTH}\r\n${VALUE.join('')}\r\n`;

test('a streamed reply keeps its place among other replies, and waits for the disk', async () => {
  const [first, second] = [new Pieces(), new Pieces()];
  const disk = deferred<void>();
  first.loads.set(70, () => disk.promise);
  const resp = await FakeRespServer.open((_client, args) =>
    args.text(0) === 'mget' ? [new StreamedBulk(LENGTH, first), null, new StreamedBulk(LENGTH, second)] : OK,
  );
  const client = resp.newConnection();
  client.send('a\r\nmget\r\nb\r\n');
  await resp.settle();
  assert.equal(first.read, 70);
  disk.resolve();
  await resp.settle();
  assert.ok(client.received === `+OK\r\n*3\r\n${BULK}$-1\r\n${BULK}+OK\r\n`);
  assert.deepEqual([first.closed, second.closed, resp.server.outputBytes], [1, 1, 0]);
});

test('a slow client gets a streamed reply one part at a time', async () => {
  const source = new Pieces();
  const resp = await FakeRespServer.open(() => new StreamedBulk(LENGTH, source));
  const client = resp.newConnection();
  client.capacity = 100;
  client.send('get\r\n');
  resp.endTurn();
  for (let parts = 1; source.closed === 0; parts++) {
    assert.ok(source.read * PIECE_BYTES < parts * STREAMED_PART_BYTES + PIECE_BYTES);
    resp.second();
    assert.equal(source.idled, parts);
    client.drain();
    resp.endTurn();
  }
  client.drain();
  resp.endTurn();
  assert.ok(client.received === BULK);
});

test('a client that stops reading a streamed reply is closed, which releases the source', async () => {
  const source = new Pieces();
  const resp = await FakeRespServer.open(() => new StreamedBulk(LENGTH, source));
  const client = resp.newConnection();
  client.capacity = 100;
  client.send('get\r\n');
  resp.endTurn();
  for (let i = 0; i < OUTPUT_STALL_SECONDS; i++) resp.second();
  assert.ok(!client.isDestroyed);
  resp.second();
  assert.ok(client.isDestroyed);
  client.gone();
  assert.deepEqual([source.closed, resp.server.outputBytes], [1, 0]);
});

test('a client that was idle is not closed while its streamed reply waits to become durable', async () => {
  const resp = await FakeRespServer.open(() => new StreamedBulk(LENGTH, new Pieces()));
  const idle = resp.newConnection();
  for (let i = 0; i <= OUTPUT_STALL_SECONDS; i++) resp.second();
  const clients = [idle, resp.newConnection()];
  resp.sequence = 1;
  for (const client of clients) client.send('getdel\r\n');
  resp.endTurn();
  resp.second();
  resp.makeDurable(1);
  await resp.settle();
  for (const client of clients) assert.ok(!client.isDestroyed && client.received === BULK);
});

test('a streamed reply that is never sent is released', async () => {
  const sources: Pieces[] = [];
  const stream = (): Reply => new StreamedBulk(LENGTH, sources[sources.push(new Pieces()) - 1] as Pieces);
  const promised = deferred<Reply>();
  const pending = new PendingReply();
  const resp = await FakeRespServer.open(({ connection }, args) => {
    if (args.text(0) === 'off') connection.setReplyMode('off');
    if (args.text(0) === 'promised') return promised.promise;
    return args.text(0) === 'pending' ? pending : [stream()];
  });
  resp.newConnection().send('off\r\n');
  for (const input of ['promised\r\n', 'pending\r\nbehind\r\n', 'unflushed\r\n']) {
    const client = resp.newConnection();
    client.send(input);
    client.gone();
  }
  promised.resolve(stream());
  pending.settle(stream());
  await resp.settle();
  assert.deepEqual(
    sources.map(({ closed }) => closed),
    [1, 1, 1, 1, 1],
  );
});

test('the connection is closed if the rest of a streamed reply cannot be read', async () => {
  const source = new Pieces();
  source.loads.set(60, () => Promise.reject(new Error('the disk has failed')));
  const resp = await FakeRespServer.open((_client, args) =>
    args.text(0) === 'get' ? new StreamedBulk(LENGTH, source) : OK,
  );
  const client = resp.newConnection();
  client.send('get\r\nnext\r\n');
  await resp.settle();
  await resp.settle();
  assert.ok(client.isDestroyed);
  assert.ok(BULK.startsWith(client.received));
  assert.equal(resp.warnings.length, 1);
});

test('a large command keeps the buffer in which it arrived, and later input does not change it', async () => {
  const kept: Args[] = [];
  const resp = await FakeRespServer.open((_client, args) => {
    kept.push(args.copy());
    assert.equal(kept.at(-1)?.bytes === args.bytes, args.count === 5);
    return OK;
  });
  const values = ['a', 'b'].map((letter) => letter.repeat(3 * LARGE_REQUEST_BYTES));
  const commands = [...values.map((value) => ['set', 'k', value, 'ex', '10']), ['set', 'k', 'c'.repeat(300_000)]];
  const input = Buffer.concat(commands.map((words) => encodeCommand(words)));
  const client = resp.newConnection();
  for (let at = 0; at < input.length; at += 65_000) client.send(input.subarray(at, at + 65_000));
  assert.equal(kept.length, 3);
  for (const [i, args] of kept.entries()) assert.ok(args.text(2) === commands[i]?.[2]);
});
