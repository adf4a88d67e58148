/**
 * The chunks of SCANDUMP and LOADCHUNK. A filter's array consists of its layers or tables, and no chunk spans two of
 * them. An iterator is 1 plus the offset at which its chunk ends. The header has the iterator 1.
 */

import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import type { Reply } from '../reply.ts';
import { copyPiece, pieceRange } from './sparse-bytes.ts';

/** Redis sends 16 MiB at once, and accepts any length. Loading this much takes a few milliseconds. */
const CHUNK_BYTES = 256 * 1024;

/** Returns the bytes from an offset to the end of its section, or 0 if it is outside the array. */
export function roomAt(sections: readonly number[], offset: number): number {
  let end = 0;
  if (offset >= 0) for (const length of sections) if ((end += length) > offset) return end - offset;
  return 0;
}

/** Returns the next iterator and its chunk, or undefined at the end. Throws `Miss`. */
export function chunkAfter(elements: Elements, sections: readonly number[], iterator: number): Reply | undefined {
  const start = iterator - 1;
  const chunk = new Uint8Array(Math.min(CHUNK_BYTES, roomAt(sections, start)));
  if (chunk.length === 0) return undefined;
  elements.each(ELEMENT, pieceRange(start, start + chunk.length), (key, piece) => copyPiece(chunk, start, key, piece));
  return [iterator + chunk.length, chunk];
}
