/**
 * The new states of several rows. They are encoded as `u32 rows`, followed for each row by `u32 length, name | u8 has a
 * state | u32 length, state`.
 */

import { type ByteReader, type ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { isRowName, type RowName } from '../../keyspace/rows/row-name.ts';

/**
 * The new states that a transaction writes, by row. A state of `undefined` makes the row look as if it had never been
 * written.
 */
export type Writes = ReadonlyMap<RowName, Uint8Array | undefined>;

export function readName(reader: ByteReader): RowName {
  const name = reader.name();
  if (!isRowName(name)) throw new DamagedError('invalid row name');
  return name;
}

export function writeWrites(writer: ByteWriter, writes: Writes): void {
  writer.u32(writes.size);
  for (const [row, state] of writes) {
    writer.name(row);
    writer.u8(state === undefined ? 0 : 1);
    if (state !== undefined) writer.block(state);
  }
}

export function readWrites(reader: ByteReader): Writes {
  const count = reader.u32();
  const writes = new Map<RowName, Uint8Array | undefined>();
  for (let i = 0; i < count; i++) {
    const row = readName(reader);
    writes.set(row, reader.u8() === 0 ? undefined : reader.block());
  }
  return writes;
}
