/**
 * A chunk of rows in key order, as `kvorum restore` sends it to a replica. A collection in cells is sent element by
 * element, and may continue in the next chunks, so no row has to fit into memory. Big-endian; a block is a u32 length and
 * that many bytes.
 *
 * ```
 * chunk = entries, each one of
 *   u8 1 | block: name of the row | block: its state (row-state.ts)      a whole row
 *   u8 2 | block: name of the row | block: its state without elements    the start of a collection
 *   u8 3 | u8 tag | block: key | block: value                            an element of that collection
 *   u8 4                                                                 the end of that collection
 * ```
 *
 * A chunk is valid if each kind is known, each name and state is valid, and no bytes are left over.
 */

import { type ByteReader, type ByteWriter, DamagedError } from '../../cluster/byte-cursor.ts';
import { latin1 } from '../../util/bytes.ts';
import { isRowName, type RowName } from '../rows/row-name.ts';
import { decodeRowState, encodeRowState, type RowState } from './row-state.ts';

const kindCode = { row: 1, collection: 2, element: 3, end: 4 } as const;

export type ChunkEntry =
  | { readonly kind: 'row' | 'collection'; readonly row: RowName; readonly state: RowState }
  | { readonly kind: 'element'; readonly tag: number; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly kind: 'end' };

export function writeEntry(writer: ByteWriter, entry: ChunkEntry): void {
  writer.u8(kindCode[entry.kind]);
  if (entry.kind === 'element') writer.u8(entry.tag).block(entry.key).block(entry.value);
  else if (entry.kind !== 'end') writer.block(Buffer.from(entry.row, 'latin1')).block(encodeRowState(entry.state));
}

/** The bytes of the entry point into the chunk. Throws `DamagedError`. */
export function readEntry(reader: ByteReader): ChunkEntry {
  const code = reader.u8();
  if (code === kindCode.end) return { kind: 'end' };
  if (code === kindCode.element)
    return { kind: 'element', tag: reader.u8(), key: reader.block(), value: reader.block() };
  if (code !== kindCode.row && code !== kindCode.collection) throw new DamagedError('an entry has an unknown kind');
  const row = latin1(reader.block());
  const state = decodeRowState(reader.block());
  if (!isRowName(row)) throw new DamagedError('a row has an invalid name');
  if (state.lock !== undefined || state.cells !== undefined) throw new DamagedError('a row has a lock or is a delta');
  return { kind: code === kindCode.row ? 'row' : 'collection', row, state };
}
