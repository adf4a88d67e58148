/**
 * The entries of an element as bytes: in the row's record, and in the parts that centres exchange. Big-endian:
 *
 * ```
 * record   u64 position in the log | u64 stamp of the last local change, or 0 | entries
 * entries  u8 count, each: u32 centre | u64 run | u8 flags
 *            [u32 length, value]                          flag VALUE
 *            [u64 last | u32 length, sum as text]         flag ADDED
 *            [u64 at]                                     flag CUT
 *            [u64 upTo | u32 length, sum as text]         flag PARTLY_CUT, only together with CUT
 * ```
 *
 * With flag SHOWN, the entry's value is the one that commands see, and is not stored a second time. Only records have it.
 * Flag ADOPTED says that the value was converted from an ordinary key. Release 9acbb08 ignores it.
 */

import { type Bytes, equalBytes } from '../../util/bytes.ts';
import { type ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { scatterHash } from '../../keyspace/cells/scattered-key.ts';
import { elementKind } from '../../keyspace/linked/link-header.ts';
import { parseDecimal, ZERO } from './decimal.ts';
import { type Cut, type Entries, type Entry, isLive } from './entries.ts';

const flag = { VALUE: 1, SHOWN: 2, ADDED: 4, CUT: 8, PARTLY_CUT: 16, ADOPTED: 32 } as const;

/** Room for a record with two entries and no value. */
const RECORD_BYTES = 80;

export function encodeRecord(position: number, localAt: number, entries: Entries, shown?: Bytes): Uint8Array {
  const out = new ByteWriter(RECORD_BYTES).u64(position).u64(localAt);
  writeEntries(out, entries, shown);
  return out.written();
}

export function writeEntries(out: ByteWriter, entries: Entries, shown?: Bytes): void {
  out.u8(entries.length);
  for (const entry of entries) {
    const { centre, run, value, last, sum, cut } = entry;
    let flags = 0;
    if (value !== undefined) flags = shown !== undefined && equalBytes(value, shown) ? flag.SHOWN : flag.VALUE;
    if (value !== undefined && entry.isAdopted === true) flags |= flag.ADOPTED;
    if (last !== run || sum !== ZERO) flags |= flag.ADDED;
    if (cut !== undefined) flags |= isLive(entry) ? flag.CUT | flag.PARTLY_CUT : flag.CUT;
    out.u32(centre).u64(run).u8(flags);
    if ((flags & flag.VALUE) !== 0) out.block(value as Bytes);
    if ((flags & flag.ADDED) !== 0) out.u64(last).name(sum);
    if (cut !== undefined) out.u64(cut.at);
    if (cut !== undefined && isLive(entry)) out.u64(cut.upTo).name(cut.sum);
  }
}

/** The values are views into the reader's bytes, or `shown`. Throws `DamagedError`. */
export function readEntries(from: ByteReader, shown?: Bytes): Entries {
  const entries: Entry[] = [];
  for (let left = from.u8(); left > 0; left--) {
    const centre = from.u32();
    const run = from.u64();
    const flags = from.u8();
    const stored = (flags & flag.VALUE) === 0 ? undefined : from.block();
    const last = (flags & flag.ADDED) === 0 ? run : from.u64();
    const sum = (flags & flag.ADDED) === 0 ? ZERO : readSum(from);
    let cut: Cut | undefined;
    if ((flags & flag.CUT) !== 0) {
      const at = from.u64();
      cut = (flags & flag.PARTLY_CUT) === 0 ? { upTo: last, sum, at } : { upTo: from.u64(), sum: readSum(from), at };
    }
    const entry = { centre, run, value: (flags & flag.SHOWN) === 0 ? stored : shown, last, sum, cut };
    entries.push((flags & flag.ADOPTED) === 0 ? entry : { ...entry, isAdopted: true });
  }
  return entries;
}

function readSum(from: ByteReader): string {
  const sum = parseDecimal(from.name());
  if (sum === undefined) throw new DamagedError('the sum of an entry is not a number');
  return sum;
}

/** Two hashes of 32 bits. */
export interface Digest {
  digestHigh: number;
  digestLow: number;
}

/**
 * Adds the hashes of an element's live entries to a digest, or removes them if it has them. `id` is the element's kind
 * and key. The stamps of an entry determine its value and sum, so those need not be hashed, except for siblings.
 */
export function toggleDigest(digest: Digest, id: Uint8Array, entries: Entries): void {
  for (const entry of entries) {
    if (!isLive(entry)) continue;
    const { centre, run, last, cut, value } = entry;
    const name = scatterHash(id, 0, id.length);
    const content = id[0] === elementKind.SIBLINGS && value !== undefined ? scatterHash(value, 0, value.length) : 0;
    const upTo = cut?.upTo ?? 0;
    digest.digestHigh ^= mix(mix(mix(mix(name, centre), run), last), upTo + content);
    digest.digestLow ^= mix(mix(mix(mix(mix(content, upTo), last), run), centre), name);
  }
}

/** Mixes a safe integer into a hash, with the multipliers of MurmurHash3's finalizer. */
function mix(hash: number, value: number): number {
  let mixed = Math.imul(hash ^ value, 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13) ^ (value / 0x1_0000_0000), 0xc2b2ae35);
  return mixed ^ (mixed >>> 16);
}
