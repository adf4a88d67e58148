/**
 * The bus method BULK_COPY, by which the driver of a move directs a current replica (bulk-copy.ts). Big-endian:
 *
 * ```
 * request                                              answer
 * u8 1 digests | slots                                 digests
 * u8 2 open    | slots                                 u64 id of the snapshot | digests
 * u8 3 send    | u64 id | u32 target | u32 bytes | slots   u16 first slot that is not complete | each: u16 slot | u32 bytes
 * u8 4 close   | u64 id                                empty
 *
 * digests      for each slot: u8 0 not eligible, u8 1 no Merkle tree yet, or u8 2 | u64 digest
 * ```
 *
 * `slots` is encoded as in replica/slot-list.ts. Decoding anything else throws a `DamagedError`.
 */

import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import { readSlots, slotRanges, slotsIn, writeSlots } from '../replica/slot-list.ts';
import { priority } from '../../cluster/frame.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

const requestKind = { digests: 1, open: 2, send: 3, close: 4 } as const;
const digestKind = { INELIGIBLE: 0, UNBUILT: 1, KNOWN: 2 } as const;

export type BulkRequest =
  | { readonly kind: 'digests'; readonly slots: readonly number[] }
  /** Like `digests`, but also takes a snapshot of exactly the rows that the digests describe. */
  | { readonly kind: 'open'; readonly slots: readonly number[] }
  | SendRequest
  | { readonly kind: 'close'; readonly id: number };

/**
 * Sends about `bytes` more of a snapshot to `target`. With 0 bytes it only keeps the snapshot open. All requests for a
 * snapshot name the same target and slots.
 */
export interface SendRequest {
  readonly kind: 'send';
  readonly id: number;
  readonly target: MemberId;
  readonly bytes: number;
  readonly slots: readonly number[];
}

/** The root of a slot's Merkle tree. A slot is `ineligible` for a bulk copy if it has no live key, or is leased. */
export type SlotDigest = 'ineligible' | 'unbuilt' | { readonly high: number; readonly low: number };

export interface OpenedSnapshot {
  readonly id: number;
  readonly digests: readonly SlotDigest[];
}

export interface SendReport {
  /** The target has durably stored all slots below this one. It is `SLOT_COUNT` at the end. */
  readonly nextSlot: number;
  /** The bytes that this request has sent, by slot. */
  readonly sent: ReadonlyMap<number, number>;
}

export function encodeBulkRequest(request: BulkRequest): Uint8Array {
  const writer = new ByteWriter().u8(requestKind[request.kind]);
  if (request.kind === 'close') return writer.u64(request.id).finish();
  if (request.kind === 'send') writer.u64(request.id).u32(request.target).u32(request.bytes);
  writeSlots(writer, slotRanges(request.slots));
  return writer.finish();
}

export function decodeBulkRequest(payload: Uint8Array): BulkRequest {
  const reader = new ByteReader(payload);
  const request = readRequest(reader);
  reader.finish();
  return request;
}

function readRequest(reader: ByteReader): BulkRequest {
  switch (reader.u8()) {
    case requestKind.digests:
      return { kind: 'digests', slots: readEachSlot(reader) };
    case requestKind.open:
      return { kind: 'open', slots: readEachSlot(reader) };
    case requestKind.send:
      return { kind: 'send', id: reader.u64(), target: reader.u32(), bytes: reader.u32(), slots: readEachSlot(reader) };
    case requestKind.close:
      return { kind: 'close', id: reader.u64() };
    default:
      throw new DamagedError('BULK_COPY request has an unknown kind');
  }
}

function readEachSlot(reader: ByteReader): number[] {
  return slotsIn(readSlots(reader));
}

export function encodeDigests(digests: readonly SlotDigest[], writer = new ByteWriter()): Uint8Array {
  for (const digest of digests) {
    if (digest === 'ineligible') writer.u8(digestKind.INELIGIBLE);
    else if (digest === 'unbuilt') writer.u8(digestKind.UNBUILT);
    else writer.u8(digestKind.KNOWN).u32(digest.high).u32(digest.low);
  }
  return writer.finish();
}

export function readDigests(reader: ByteReader): SlotDigest[] {
  const digests: SlotDigest[] = [];
  while (reader.left > 0) {
    const kind = reader.u8();
    if (kind === digestKind.INELIGIBLE) digests.push('ineligible');
    else if (kind === digestKind.UNBUILT) digests.push('unbuilt');
    else if (kind === digestKind.KNOWN) digests.push({ high: reader.u32(), low: reader.u32() });
    else throw new DamagedError('BULK_COPY answer has an unknown kind of digest');
  }
  return digests;
}

export function encodeOpenedSnapshot({ id, digests }: OpenedSnapshot): Uint8Array {
  return encodeDigests(digests, new ByteWriter().u64(id));
}

export function readOpenedSnapshot(reader: ByteReader): OpenedSnapshot {
  const id = reader.u64();
  return { digests: readDigests(reader), id };
}

export function encodeSendReport({ nextSlot, sent }: SendReport): Uint8Array {
  const writer = new ByteWriter().u16(nextSlot);
  for (const [slot, bytes] of sent) writer.u16(slot).u32(bytes);
  return writer.finish();
}

export function readSendReport(reader: ByteReader): SendReport {
  const nextSlot = reader.u16();
  const sent = new Map<number, number>();
  while (reader.left > 0) sent.set(reader.u16(), reader.u32());
  return { nextSlot, sent };
}

export const BULK_COPY = method({
  name: 'BULK_COPY',
  number: 128,
  since: '9acbb08',
  needs: 'bulk-copy',
  route: 'rebalancer → replica',
  purpose: 'compare digests, take a snapshot of moving slots, and send it',
  priority: priority.REPAIR,
  request: { encode: encodeBulkRequest, decode: decodeBulkRequest },
  answer: wire.rest,
});
