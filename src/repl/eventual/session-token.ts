/**
 * The token of the level `session`: the highest modification version of each row that a session has read or written
 * (Terry et al., "Session Guarantees for Weakly Consistent Replicated Data", 1994). To bound its size, old rows are
 * merged into one watermark, `floor`. The text form is the URL-safe base64 of these big-endian fields:
 *
 * ```
 * u8 format (1) | u32 CRC32C of the rest | u64 stamp, u32 actor: floor | u16 rows
 * each: u16 length | name of the row | u64 stamp, u32 actor
 * ```
 *
 * A token is valid if and only if its format and checksum match and no bytes are left over.
 *
 * Invariant: if the session has seen a version of a row, then either the token lists the row with at least that
 * version, or `floor` is at least that version. `weakFloor` is a second watermark, for those unlisted versions that may
 * be on fewer replicas than a majority. So for a row that is not listed:
 * - One replica's answer is enough if it is not older than `floor`.
 * - A majority's answer is enough if it is not older than `weakFloor`.
 * - The answer of all replicas is always enough.
 */

import { crc32c } from '@node-rs/crc32';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { latin1 } from '../../util/bytes.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import {
  compareVersions,
  maxVersion,
  readVersion,
  VERSION_BYTES,
  writeVersion,
  type Version,
  ZERO_VERSION,
} from '../../keyspace/versions/version.ts';

const FORMAT = 1;
const BODY_AT = 5;

/**
 * The most rows that a session token lists. Beyond that, the row that was recorded longest ago is dropped, and its
 * version is merged into `floor`, a single version that stands for all unlisted rows.
 */
export const MAX_SESSION_ROWS = 512;

/** How many replicas were asked for a row: fewer than a majority, a majority, or all. */
export type Reach = 'few' | 'majority' | 'all';

/**
 * A row with a longer name is not listed in the session token. Its version is merged into `floor`, a single version
 * that stands for all unlisted rows.
 */
const MAX_NAME_BYTES = 1_024;

export class SessionToken {
  private floor: Version = ZERO_VERSION;
  private weakFloor: Version = ZERO_VERSION;
  /** The highest version that the session has seen. The session's next write must get a higher version. */
  highest: Version = ZERO_VERSION;
  private readonly rows = new Map<RowName, Version>();

  /** Records that the session has seen this version of the row. */
  note(row: RowName, version: Version): void {
    const known = this.rows.get(row);
    if (known !== undefined && compareVersions(known, version) >= 0) return;
    this.highest = maxVersion(this.highest, version);
    if (row.length > MAX_NAME_BYTES) {
      this.raiseFloor(version, true);
      return;
    }
    if (known !== undefined) this.rows.delete(row);
    this.rows.set(row, version);
    if (this.rows.size > MAX_SESSION_ROWS) this.forgetOldest();
  }

  /**
   * Returns whether a read that found this modification version of the row is at least as new as what the session has
   * already seen of the row. `reach` says how many replicas the read asked.
   */
  isCovered(row: RowName, version: Version, reach: Reach = 'few'): boolean {
    const known = this.rows.get(row);
    if (known !== undefined) return compareVersions(version, known) >= 0;
    if (reach === 'all') return true;
    return compareVersions(version, reach === 'few' ? this.floor : this.weakFloor) >= 0;
  }

  /** Merges another token into this one. */
  join(other: SessionToken): void {
    this.raiseFloor(other.floor, true);
    for (const [row, version] of other.rows) this.note(row, version);
  }

  /**
   * Raises the version that the session is assumed to have seen of every row that the token does not list. `isWeak`
   * means that `version` may be stored on fewer replicas than a majority.
   */
  raiseFloor(version: Version, isWeak: boolean): void {
    this.floor = maxVersion(this.floor, version);
    if (isWeak) this.weakFloor = maxVersion(this.weakFloor, version);
    this.highest = maxVersion(this.highest, version);
  }

  encode(): string {
    const out = new ByteWriter();
    const version = new Uint8Array(VERSION_BYTES);
    writeVersion(version, 0, this.floor);
    out.u8(FORMAT).u32(0).raw(version).u16(this.rows.size);
    for (const [row, seen] of this.rows) {
      writeVersion(version, 0, seen);
      out.u16(row.length).raw(Buffer.from(row, 'latin1')).raw(version);
    }
    out.patchU32(1, crc32c(Buffer.from(out.written(BODY_AT))));
    return Buffer.from(out.finish()).toString('base64url');
  }

  /** Returns undefined if the text is not a valid token. */
  static decode(text: string): SessionToken | undefined {
    const bytes = Buffer.from(text, 'base64url');
    if (bytes.length < BODY_AT || bytes.toString('base64url') !== text) return undefined;
    if (bytes[0] !== FORMAT || bytes.readUInt32BE(1) !== crc32c(bytes.subarray(BODY_AT))) return undefined;
    const token = new SessionToken();
    try {
      const from = new ByteReader(bytes, BODY_AT);
      token.raiseFloor(readVersion(from.raw(VERSION_BYTES), 0), true);
      for (let left = from.u16(); left > 0; left--) {
        const row = latin1(from.raw(from.u16()));
        token.note(row, readVersion(from.raw(VERSION_BYTES), 0));
      }
      from.finish();
      return token;
    } catch (thrown) {
      if (thrown instanceof DamagedError) return undefined;
      throw thrown;
    }
  }

  private forgetOldest(): void {
    for (const [row, version] of this.rows) {
      this.rows.delete(row);
      this.raiseFloor(version, true);
      return;
    }
  }
}
