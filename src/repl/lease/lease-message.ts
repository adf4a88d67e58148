/**
 * The messages of leases, sent by the bus method LEASE: `u8 kind | u16 slot | u64 stamp | u32 actor`. The slot is the
 * lease's home slot. The stamp and the actor form a version, which is the id of a journal or the version of an entry.
 * The version is zero in messages that need neither. A span is the set of slots that a lease covers (replica/span.ts).
 *
 * ```
 * 1 SAME       request: send the digest of the span's rows, if the journal with this id is open at your replica.
 *              Answer: u8 1 | u64 digest, or u8 0. Earlier releases send version zero to probe for lease support.
 * 2 CHOSEN     the entry with this version is chosen
 * 3 WANTED     a request waits for rows of the journal with this id; please close it
 * 4 HOLD       request: finish your writes to the wide span, and start no more until RELEASE.
 *              Answer: u8 1 | u64 newest stamp of the replica's clock, or u8 0. A further u8 1 says that the replica
 *              holds, but has no Merkle hashes to compare yet. A candidate without `parcels` is refused.
 * 5 RELEASE    the hold is over: the journal is open, or the attempt has failed
 * 6 HOLD_SLOT  request: the same as HOLD, for this slot only
 * 7            is ignored; with it, earlier releases invite the receiver to take the slot's lease over
 * 8 AWAITED    a read waits for CHOSEN; please send it without delay
 * 9 RENEW      the sender cannot accept the journal with this id, whose opening it has missed; please open it anew
 * 10 HELD      the member whose number is the version's actor has the wide lease; please relay to it
 * 11 HELD_SLOT the same, for this slot only
 * 12 OFFER     the sender has frequent transactions on the wide span; please take its lease
 * ```
 */

import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { putVersion, takeVersion } from '../../keyspace/versions/version-codec.ts';
import { method, notice } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

export const kind = {
  SAME: 1,
  CHOSEN: 2,
  WANTED: 3,
  HOLD: 4,
  RELEASE: 5,
  HOLD_SLOT: 6,
  AWAITED: 8,
  RENEW: 9,
  HELD: 10,
  HELD_SLOT: 11,
  OFFER: 12,
} as const;

export interface LeaseMessage {
  readonly kind: number;
  readonly slot: number;
  readonly version: Version;
}

export function encodeMessage({ kind: of, slot, version }: LeaseMessage): Uint8Array {
  return putVersion(new ByteWriter().u8(of).u16(slot), version).finish();
}

/** Throws `DamagedError` if the message is malformed. */
export function decodeMessage(payload: Uint8Array): LeaseMessage {
  const reader = new ByteReader(payload);
  const message = { kind: reader.u8(), slot: reader.u16(), version: takeVersion(reader) };
  reader.finish();
  if (message.slot >= SLOT_COUNT) throw new DamagedError('lease message with an invalid slot number');
  return message;
}

export const LEASE = method({
  name: 'LEASE',
  number: 37,
  since: 'f7e18b6',
  needs: 'leases',
  route: 'leaseholder → replicas',
  purpose: 'acquire a lease',
  request: { encode: encodeMessage, decode: decodeMessage },
  answer: wire.rest,
});

export const LEASE_NEWS = notice({
  name: 'LEASE_NEWS',
  number: 37,
  since: 'f7e18b6',
  needs: 'leases',
  route: 'leaseholder ↔ replicas',
  purpose: 'report chosen entries; offer, advertise, renew or end a lease',
  request: { encode: encodeMessage, decode: decodeMessage },
});
