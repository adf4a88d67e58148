/**
 * Method JOURNAL of the bus: `u8 kind | u16 slot | u64 stamp | u32 actor`, where the slot is the home of the journal's span (span.ts).
 *
 * ```
 * 1 same     request; the journal opened by this change (zero: do you know journals?) is open here, and the rows of its slots have
 *            this digest: u8 1 | u64; else u8 0
 * 2 chosen   notice: the entry with this version is
 * 3 wanted   notice: somebody waits for rows of the journal
 * 4 hold     request; no change of rows with the owners of this slot is under way here, nor begins before `release`: u8 1 | u64 newest
 *            stamp; else u8 0
 * 5 release  notice: the journal is open, or will not be
 * 6 hold     as 4, for this slot alone
 * 7 offer    notice: the writer of the slot's journal, opened by this change, would leave it to the receiver
 * 8 awaited  notice: a read waits to hear that an entry is chosen
 * ```
 */

import { ByteReader, ByteWriter, DamagedError } from '../../cluster/byte-cursor.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { putVersion, takeVersion } from '../../keyspace/versions/version-codec.ts';

export const kind = { SAME: 1, CHOSEN: 2, WANTED: 3, HOLD: 4, RELEASE: 5, HOLD_SLOT: 6, OFFER: 7, AWAITED: 8 } as const;

export interface LeaseMessage {
  readonly kind: number;
  readonly slot: number;
  readonly version: Version;
}

export function encodeMessage({ kind: of, slot, version }: LeaseMessage): Uint8Array {
  return putVersion(new ByteWriter().u8(of).u16(slot), version).finish();
}

/** Throws `DamagedError`. */
export function decodeMessage(payload: Uint8Array): LeaseMessage {
  const reader = new ByteReader(payload);
  const message = { kind: reader.u8(), slot: reader.u16(), version: takeVersion(reader) };
  reader.finish();
  if (message.slot >= SLOT_COUNT) throw new DamagedError('a journal of no slot');
  return message;
}
