/** Reads and writes versions in messages and states: u64 stamp | u32 actor, the same bytes as `writeVersion`. */

import type { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import type { Version } from './version.ts';
import { wire } from '../../util/wire.ts';

export function putVersion(writer: ByteWriter, { stamp, actor }: Version): ByteWriter {
  return writer.u64(stamp).u32(actor);
}

/** Throws `DamagedError`. */
export function takeVersion(reader: ByteReader): Version {
  return { stamp: reader.u64(), actor: reader.u32() };
}

/** Writes a u16 count, followed by the versions. */
export function putVersions(writer: ByteWriter, versions: readonly Version[]): ByteWriter {
  writer.u16(versions.length);
  for (const version of versions) putVersion(writer, version);
  return writer;
}

/** Throws `DamagedError`. */
export function takeVersions(reader: ByteReader): Version[] {
  return Array.from({ length: reader.u16() }, () => takeVersion(reader));
}

export const wireVersion = wire.field(putVersion, takeVersion);
