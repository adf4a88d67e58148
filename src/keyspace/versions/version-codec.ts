/** Reads and writes versions in messages and states: u64 stamp | u32 actor, the same bytes as `writeVersion`. */

import type { ByteReader, ByteWriter } from '../../cluster/byte-cursor.ts';
import type { Version } from './version.ts';

export function putVersion(writer: ByteWriter, { stamp, actor }: Version): ByteWriter {
  return writer.u64(stamp).u32(actor);
}

/** Throws `DamagedError`. */
export function takeVersion(reader: ByteReader): Version {
  return { stamp: reader.u64(), actor: reader.u32() };
}
