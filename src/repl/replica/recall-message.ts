/**
 * The requests that a recovering replica (recovery/slot-recovery.ts) sends to the other replicas.
 *
 * ```
 * method        request                                        answer
 * RECALL        u8 1 raise | u64 stamp, u32 actor | slots      u8 1 | u8 1 if it votes on all the slots; or u8 0: not yet
 *               u8 4 raise | the same fields                   the same | u64 purge watermark of each slot in order
 *               u8 2 list | a LIST request                     a LIST answer
 *               u8 3 read | name of the row                    the answer to an REPLICA read: held, or amnesia
 * RECALL_HELD   u8 5 journals | slots                          slots: the home slots of their open journals
 *               u8 2 list, u8 3 read                           as above
 * ```
 *
 * RECALL lists and reads rows only once no journal entry is pending for them. RECALL_HELD does not wait, because its
 * sender gets the pending entries by reading the journals too (journal-recovery.ts).
 *
 * `slots` is a list of ranges (slot-list.ts). Any other payload causes a `DamagedError`. Releases that do not purge
 * tombstones do not know request 4, and get request 1 instead. If a replica does not answer request 5, its rows are
 * listed and read with RECALL instead of RECALL_HELD.
 */

import { latin1 } from '../../util/bytes.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { readVersion, VERSION_BYTES, writeVersion, type Version } from '../../keyspace/versions/version.ts';
import { readSlots, slotRanges, slotsIn, writeSlots, type SlotRange } from './slot-list.ts';
import { priority } from '../../cluster/frame.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

const RAISE = 1;
const LIST = 2;
const READ = 3;
const RAISE_FLOORS = 4;
const JOURNALS = 5;
const YES = 1;

export type RecallRequest =
  | {
      readonly kind: 'raise';
      readonly version: Version;
      readonly slots: readonly SlotRange[];
      /**
       * Whether the answer should include each slot's purge watermark, the timestamp up to which tombstones may have
       * been purged.
       */
      readonly floors: boolean;
    }
  | { readonly kind: 'journals'; readonly slots: readonly SlotRange[] }
  /** The encoded LIST request. */
  | { readonly kind: 'list'; readonly request: Uint8Array }
  | { readonly kind: 'read'; readonly row: RowName };

export function encodeRecall(request: RecallRequest): Uint8Array {
  const writer = new ByteWriter();
  switch (request.kind) {
    case 'raise': {
      const version = new Uint8Array(VERSION_BYTES);
      writeVersion(version, 0, request.version);
      writer.u8(request.floors ? RAISE_FLOORS : RAISE).raw(version);
      writeSlots(writer, request.slots);
      break;
    }
    case 'journals':
      writeSlots(writer.u8(JOURNALS), request.slots);
      break;
    case 'list':
      writer.u8(LIST).raw(request.request);
      break;
    case 'read':
      writer.u8(READ).raw(Buffer.from(request.row, 'latin1'));
      break;
  }
  return writer.finish();
}

/** Throws `DamagedError`. */
export function decodeRecall(payload: Uint8Array): RecallRequest {
  const reader = new ByteReader(payload);
  const kind = reader.u8();
  if (kind === LIST) return { kind: 'list', request: reader.raw(reader.left) };
  if (kind === READ) return { kind: 'read', row: latin1(reader.raw(reader.left)) };
  if (kind === JOURNALS) return { kind: 'journals', slots: readSlots(reader) };
  if (kind !== RAISE && kind !== RAISE_FLOORS) throw new DamagedError('RECALL request has an unknown kind');
  const version = readVersion(reader.raw(VERSION_BYTES), 0);
  if (!Number.isSafeInteger(version.stamp)) throw new DamagedError('version timestamp exceeds 2^53');
  const slots = readSlots(reader);
  reader.finish();
  return { kind: 'raise', version, slots, floors: kind === RAISE_FLOORS };
}

export function encodeRaised(isTrusted: boolean, floors: readonly number[] = []): Uint8Array {
  const writer = new ByteWriter().u8(YES).u8(Number(isTrusted));
  for (const floor of floors) writer.u64(floor);
  return writer.finish();
}

/**
 * A replica's answer when a recovering node asks it to raise its promises. `isTrusted` is false if the replica does not
 * vote on all of the slots, for example because it is recovering too.
 */
export interface Raised {
  readonly isTrusted: boolean;
  /**
   * For each requested slot in order, the timestamp up to which tombstones may have been purged (the purge watermark).
   * Empty if the replica's release does not purge tombstones.
   */
  readonly floors: readonly number[];
}

/**
 * Decodes the answer to a `raise` request. Returns undefined if there was no answer, or if the replica has not promised
 * the requested ballot.
 */
export function decodeRaised(answer: Uint8Array | undefined): Raised | undefined {
  if (answer?.[0] !== YES || answer.length % 8 !== 2) return undefined;
  const reader = new ByteReader(answer.subarray(2));
  const floors: number[] = [];
  while (reader.left > 0) floors.push(reader.u64());
  return { isTrusted: answer[1] === 1, floors };
}

export function encodeHomes(homes: readonly number[]): Uint8Array {
  const writer = new ByteWriter();
  writeSlots(writer, slotRanges(homes.toSorted((a, b) => a - b)));
  return writer.finish();
}

/** Throws `DamagedError`. */
export function decodeHomes(answer: Uint8Array): number[] {
  return slotsIn(readSlots(new ByteReader(answer)));
}

export const RECALL = method({
  name: 'RECALL',
  number: 25,
  since: '967697f',
  route: 'recovering replica → other replicas',
  purpose: 'fetch writes that may have been lost',
  priority: priority.REPAIR,
  request: { encode: encodeRecall, decode: decodeRecall },
  answer: wire.rest,
});

export const RECALL_HELD = method({
  name: 'RECALL_HELD',
  number: 48,
  since: '9acbb08',
  route: 'recovering replica → other replicas',
  purpose: 'RECALL that does not wait for open journals',
  priority: priority.REPAIR,
  request: { encode: encodeRecall, decode: decodeRecall },
  answer: wire.rest,
});
