/** The cursor of the change feed. It holds all of a consumer's state, so the nodes keep none. */

import { crc32 } from 'node:zlib';
import { readU32 } from '../../util/big-endian.ts';
import { ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { wire } from '../../util/wire.ts';
import { CommandError } from '../../commands/errors.ts';
import { wireKeyTask } from './key-tasks.ts';
import { wireScope } from './log-page.ts';
import { wireProgress } from './progress-core.ts';
import { wireWitnesses } from './witness.ts';

const FORMAT = 1;
const HEADER_BYTES = 5;

/** In place of the database that is being copied. */
export const NO_COPY = 255;

export const INVALID_CURSOR = 'ERR invalid cursor';

const wireCursor = wire.struct({
  origin: wire.u32,
  scope: wireScope,
  progress: wireProgress,
  /** The copy of the existing keys has come to this SCAN cursor. */
  copy: wire.struct({ database: wire.u8, scan: wire.u64 }),
  /** The keys, and parts of keys, that did not fit into the last reply. */
  tasks: wire.list(wireKeyTask),
  witnesses: wireWitnesses,
});
export type FeedCursor = ReturnType<typeof wireCursor.decode>;

/** Returns the format, a checksum and the fields, in base64url. */
export function cursorText(cursor: FeedCursor): string {
  const body = wireCursor.encode(cursor);
  return Buffer.from(new ByteWriter().u8(FORMAT).u32(crc32(body)).raw(body).finish()).toString('base64url');
}

/** Throws `CommandError`. */
export function cursorIn(text: string): FeedCursor {
  const bytes = Buffer.from(text, 'base64url');
  const body = bytes.subarray(HEADER_BYTES);
  try {
    if (bytes[0] === FORMAT && readU32(bytes, 1) === crc32(body)) return wireCursor.decode(body);
  } catch (error) {
    if (!(error instanceof DamagedError)) throw error;
  }
  throw new CommandError(INVALID_CURSOR);
}
