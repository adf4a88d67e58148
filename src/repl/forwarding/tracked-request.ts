/**
 * The envelope that gives a forwarded write an id and an expiry. With them, the client's node (the origin) can find out
 * whether the write took effect if the answer is lost (outcome-finder.ts). Numbers are big-endian.
 *
 * ```
 * request     u8 format (6) | u32 origin | u64 id | u64 expiry | u16 anchor | the forwarded request
 * postponed   u8 7 | u64 the newest stamp of the answering node, or 0    an answer: nothing happened
 * ```
 *
 * Id and expiry are stamps of the hybrid logical clock. The request may be proposed only under a modification version
 * between them. So once a version above the expiry is chosen for a register, the request can no longer change that
 * register, however long its coordinator was paused. A coordinator answers an expired request with "postponed", and the
 * client's node sends the request again.
 */

import { copyInto, pooledBytes } from '../../util/bytes.ts';
import { readU16, readU32, writeU16, writeU32 } from '../../util/big-endian.ts';
import type { MemberId } from '../../cluster/member.ts';
import { readStamp, writeStamp } from '../../keyspace/rows/row-key.ts';

/** The first byte of a forwarded request that is wrapped with an id and an expiry. */
export const TRACKED_FORMAT = 6;

export const ENVELOPE_BYTES = 23;

const POSTPONED = 7;
const POSTPONED_BYTES = 9;

/** The value of `anchor` if no wide lease could cover the key's slot. */
export const NO_ANCHOR = 0xffff;

export interface TrackedRequest {
  readonly origin: MemberId;
  readonly id: number;
  readonly expiry: number;
  /** For a transaction, the slot that holds the journal of the wide lease that may run it (replica/span.ts). */
  readonly anchor: number;
}

export function encodeTracked({ origin, id, expiry, anchor }: TrackedRequest, request: Uint8Array): Uint8Array {
  const bytes = pooledBytes(ENVELOPE_BYTES + request.length);
  bytes[0] = TRACKED_FORMAT;
  writeU32(bytes, 1, origin);
  writeStamp(bytes, 5, id);
  writeStamp(bytes, 13, expiry);
  writeU16(bytes, 21, anchor);
  copyInto(bytes, ENVELOPE_BYTES, request, 0, request.length);
  return bytes;
}

/** Whether payload[start, end) is a forwarded request that is wrapped with an id and an expiry. */
export function isTracked(payload: Uint8Array, start: number, end: number): boolean {
  return payload[start] === TRACKED_FORMAT && end - start > ENVELOPE_BYTES;
}

/** Decodes an envelope. Requires: `isTracked` is true. */
export function readTracked(payload: Uint8Array, start: number): TrackedRequest {
  return {
    origin: readU32(payload, start + 1),
    id: readStamp(payload, start + 5),
    expiry: readStamp(payload, start + 13),
    anchor: readU16(payload, start + 21),
  };
}

/** Whether the request may be proposed with this timestamp, which must be after its id and not after its expiry. */
export function mayRunAt({ id, expiry }: TrackedRequest, stamp: number): boolean {
  return id < stamp && stamp <= expiry;
}

export function encodePostponed(newestStamp: number): Uint8Array {
  const bytes = new Uint8Array(POSTPONED_BYTES);
  bytes[0] = POSTPONED;
  writeStamp(bytes, 1, newestStamp);
  return bytes;
}

/**
 * If the answer says that the request was not run and must be sent again, returns the answering node's newest stamp.
 * Returns undefined for any other answer.
 */
export function decodePostponed(answer: Uint8Array): number | undefined {
  return answer[0] === POSTPONED && answer.length === POSTPONED_BYTES ? readStamp(answer, 1) : undefined;
}

/** The stamp in the postponement of a request that a longer window would not have helped. */
export const NOT_EXPIRED = 0;
