import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { Reference } from '../../src/engine/blob/reference.ts';
import { Relocation } from '../../src/engine/blob/relocation.ts';
import { encoding, pieceChecksum, tablePath } from '../../src/engine/table/format.ts';
import { MemoryDisk } from '../support/memory-disk.ts';

test('a value that one transfer has garbled is read again, and does not count as damaged', () => {
  const piece = Buffer.of(1, 2, 3, encoding.RAW, 0, 0, 0, 0);
  piece.writeUInt32LE(pieceChecksum(piece.subarray(0, 4), 7, 0), 4);
  const disk = new MemoryDisk();
  disk.open(tablePath('data', 7), 'create').writeSync(piece, 0);
  const garbled = disk.open('data/garbled', 'create');
  garbled.writeSync(piece.with(0, 9), 0);
  mock.method(disk, 'open', () => garbled, { times: 1 });

  const relocation = new Relocation(disk, 'data', new Set([7]));
  const reference = Object.assign(new Reference(), { file: 7, length: piece.length });
  assert.deepEqual(relocation.read(reference), Uint8Array.of(1, 2, 3));
  assert.equal(relocation.damaged.size, 0);
});
