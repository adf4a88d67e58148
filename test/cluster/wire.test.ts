import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DamagedError } from '../../src/util/byte-cursor.ts';
import { wire } from '../../src/util/wire.ts';

const format = wire.struct({ id: wire.u16, isOn: wire.flag, names: wire.list(wire.text), stamp: wire.u64 });
const value = { id: 258, isOn: true, names: ['é'], stamp: 2 ** 40 };
const bytes = Buffer.from('0102 01 00000001 00000002c3a9 0000010000000000'.replaceAll(' ', ''), 'hex');

void test('fields follow each other in big-endian order, and trailing bytes are ignored', () => {
  assert.deepEqual(Buffer.from(format.encode(value)), bytes);
  assert.deepEqual(format.decode(Buffer.concat([bytes, Buffer.from('later')])), value);
});

void test('a message that is cut short, is not JSON or fails its check is malformed', () => {
  for (let end = 0; end < bytes.length; end++) assert.throws(() => format.decode(bytes.subarray(0, end)), DamagedError);
  assert.throws(() => wire.json().decode(Buffer.from('{')), DamagedError);
  assert.throws(() => wire.checked(wire.u8, 'kind', (kind) => kind < 2).decode(Uint8Array.of(2)), DamagedError);
});
