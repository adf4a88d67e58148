/**
 * The LIST and COUNT messages, in which a replica reports the names or the number of the rows in whole slots. All
 * numbers are big-endian.
 *
 * ```
 * slots          u16 number of ranges | each: u16 first slot | u16 end, exclusive; ascending and not overlapping
 * LIST request   u8 flags: 1 includes tombstones | u8 physical database, 255 = all, including the system database
 *                u16 limit | slots | name of the row after which to continue; empty for the first page
 * LIST answer    u8 complete | rows to the end, each: u32 length of the name | name | u8 type, 0 for a tombstone
 *                version | u64 deadline in ms, 0 = none
 * COUNT request  u8 physical database, 255 = all | u8 1 for a count per slot | slots
 * COUNT answer   u64 live rows; or, per slot, a u32 for each slot in order
 * ```
 *
 * A message whose lengths do not fit exactly causes a `DamagedError`. Rows are sorted by name. Rows under a flush
 * marker are left out, but the marker itself is listed, since it is a row of the system database. An incomplete list
 * has at least one row. That may be a tombstone although none was asked for, if the replica has passed very many.
 */

import { latin1 } from '../../util/bytes.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Log } from '../../env/env.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { isRowType, type RowType } from '../../keyspace/rows/head.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { readVersion, VERSION_BYTES, writeVersion, type Version } from '../../keyspace/versions/version.ts';
import { priority } from '../../cluster/frame.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

/** The most rows in one answer. */
export const MAX_LISTED = 4_096;

/** The bytes of a row in an answer, besides its name. */
const LISTED_ROW_BYTES = 4 + 1 + VERSION_BYTES + 8;

/** The database number that stands for all databases in a request. */
export const ANY_DATABASE = 255;

/** The slots from `from` up to, but not including, `end`. */
export interface SlotRange {
  readonly from: number;
  readonly end: number;
}

export interface ListRequest {
  readonly slots: readonly SlotRange[];
  readonly database: number;
  /** Whether to include tombstones, which slot moves and recovery need. */
  readonly deleted: boolean;
  /** The most rows to return. Must be at least 1. */
  readonly limit: number;
  readonly after: RowName | undefined;
}

export interface ListedRow {
  readonly name: RowName;
  /** The type is 0 for a tombstone. */
  readonly type: RowType;
  readonly version: Version;
  /** The row's expiry time, which may have passed already, or 0 if the row does not expire. */
  readonly expiresAtMs: number;
}

export interface RowList {
  readonly rows: readonly ListedRow[];
  /** Whether this is the last page. */
  readonly complete: boolean;
}

export interface CountRequest {
  readonly slots: readonly SlotRange[];
  readonly database: number;
  readonly bySlot: boolean;
}

/** Groups slots into ranges. Requires: the slots are in ascending order. */
export function slotRanges(slots: Iterable<number>): SlotRange[] {
  const ranges: { from: number; end: number }[] = [];
  for (const slot of slots) {
    const last = ranges.at(-1);
    if (last?.end === slot) last.end++;
    else ranges.push({ from: slot, end: slot + 1 });
  }
  return ranges;
}

export function slotsIn(ranges: readonly SlotRange[]): number[] {
  const slots: number[] = [];
  for (const { from, end } of ranges) for (let slot = from; slot < end; slot++) slots.push(slot);
  return slots;
}

export function sameRanges(a: readonly SlotRange[], b: readonly SlotRange[]): boolean {
  return a.length === b.length && a.every(({ from, end }, i) => b[i]?.from === from && b[i].end === end);
}

/** Joins the ranges that touch. Requires: they ascend and do not overlap. */
export function joinedRanges(ranges: readonly SlotRange[]): SlotRange[] {
  const joined: { from: number; end: number }[] = [];
  for (const { from, end } of ranges) {
    const last = joined.at(-1);
    if (last?.end === from) last.end = end;
    else joined.push({ from, end });
  }
  return joined;
}

/** Requires: the ranges ascend and do not overlap. */
export function hasSlot(ranges: readonly SlotRange[], slot: number): boolean {
  for (let low = 0, high = ranges.length; low < high;) {
    const middle = (low + high) >>> 1;
    const { from, end } = ranges[middle] as SlotRange;
    if (slot < from) high = middle;
    else if (slot >= end) low = middle + 1;
    else return true;
  }
  return false;
}

export function encodeListRequest(request: ListRequest): Uint8Array {
  const { limit, after } = request;
  const writer = new ByteWriter();
  writer.u8(Number(request.deleted)).u8(request.database).u16(Math.min(limit, MAX_LISTED));
  writeSlots(writer, request.slots);
  if (after !== undefined) writer.raw(Buffer.from(after, 'latin1'));
  return writer.finish();
}

/** Throws `DamagedError`. */
export function decodeListRequest(payload: Uint8Array): ListRequest {
  const reader = new ByteReader(payload);
  const deleted = flag(reader.u8());
  const database = reader.u8();
  const limit = reader.u16();
  if (limit === 0 || limit > MAX_LISTED) throw new DamagedError('LIST request has an invalid limit');
  const slots = readSlots(reader);
  const after = reader.left === 0 ? undefined : latin1(reader.raw(reader.left));
  return { slots, database, deleted, limit, after };
}

export function encodeList(list: RowList): Uint8Array {
  const writer = new ByteWriter(list.rows.reduce((bytes, { name }) => bytes + name.length + LISTED_ROW_BYTES, 1));
  writer.u8(Number(list.complete));
  const version = new Uint8Array(VERSION_BYTES);
  for (const row of list.rows) {
    writeVersion(version, 0, row.version);
    writer.name(row.name).u8(row.type).raw(version).u64(row.expiresAtMs);
  }
  return writer.finish();
}

/** The returned names do not point into the payload. Throws `DamagedError`. */
export function decodeList(payload: Uint8Array): RowList {
  const reader = new ByteReader(payload);
  const complete = flag(reader.u8());
  const rows: ListedRow[] = [];
  while (reader.left > 0) {
    const length = reader.u32();
    const nameAt = reader.take(length);
    const name = latin1(payload, nameAt, nameAt + length);
    const type = reader.u8();
    if (!isRowType(type)) throw new DamagedError('LIST answer contains a row of an unknown type');
    const version = readVersion(payload, reader.take(VERSION_BYTES));
    if (!Number.isSafeInteger(version.stamp)) throw new DamagedError('version timestamp exceeds 2^53');
    rows.push({ name, type, version, expiresAtMs: reader.u64() });
  }
  return { rows, complete };
}

export function encodeCountRequest(request: CountRequest): Uint8Array {
  const writer = new ByteWriter();
  writer.u8(request.database).u8(Number(request.bySlot));
  writeSlots(writer, request.slots);
  return writer.finish();
}

/** Throws `DamagedError`. */
export function decodeCountRequest(payload: Uint8Array): CountRequest {
  const reader = new ByteReader(payload);
  const database = reader.u8();
  const bySlot = flag(reader.u8());
  const slots = readSlots(reader);
  reader.finish();
  return { slots, database, bySlot };
}

/** Encodes the count of each slot if `bySlot` is set, and otherwise their sum. */
export function encodeCounts(counts: readonly number[], bySlot: boolean): Uint8Array {
  const writer = new ByteWriter();
  if (bySlot) for (const count of counts) writer.u32(count);
  else writer.u64(counts.reduce((sum, count) => sum + count, 0));
  return writer.finish();
}

/** Throws `DamagedError`. */
export function decodeCounts(payload: Uint8Array, bySlot: boolean): number[] {
  const reader = new ByteReader(payload);
  if (!bySlot) {
    const sum = reader.u64();
    reader.finish();
    return [sum];
  }
  const counts: number[] = [];
  while (reader.left > 0) counts.push(reader.u32());
  return counts;
}

export function slotCount(ranges: readonly SlotRange[]): number {
  return ranges.reduce((sum, { from, end }) => sum + end - from, 0);
}

export function writeSlots(writer: ByteWriter, ranges: readonly SlotRange[]): void {
  writer.u16(ranges.length);
  for (const { from, end } of ranges) writer.u16(from).u16(end);
}

/** Throws `DamagedError`. */
export function readSlots(reader: ByteReader): SlotRange[] {
  const ranges: SlotRange[] = [];
  let last = -1;
  for (let left = reader.u16(); left > 0; left--) {
    const from = reader.u16();
    const end = reader.u16();
    if (from <= last || end <= from || end > SLOT_COUNT)
      throw new DamagedError('slot ranges are invalid or out of order');
    ranges.push({ from, end });
    last = end - 1;
  }
  return ranges;
}

function flag(byte: number): boolean {
  if (byte > 1) throw new DamagedError('flag byte is neither 0 nor 1');
  return byte === 1;
}

/**
 * Decodes a replica's answer to LIST. Returns undefined if there was no answer or the answer is malformed. A malformed
 * answer is logged.
 */
export function listOf(answer: Uint8Array | undefined, from: MemberId, log: Log): RowList | undefined {
  try {
    return answer === undefined ? undefined : decodeList(answer);
  } catch (thrown) {
    if (!(thrown instanceof DamagedError)) throw thrown;
    log.error('malformed LIST answer from peer', { from, cause: thrown.message });
    return undefined;
  }
}

export const wireSlots = wire.field<readonly SlotRange[]>(writeSlots, readSlots);

export const LIST = method({
  name: 'LIST',
  number: 19,
  since: '967697f',
  route: 'any → replica',
  purpose: 'list keys and versions, for moves, repair and SCAN',
  priority: priority.REPAIR,
  request: { encode: encodeListRequest, decode: decodeListRequest },
  answer: { encode: encodeList, decode: decodeList },
});

export const COUNT = method<CountRequest, readonly number[]>({
  name: 'COUNT',
  number: 20,
  since: '967697f',
  route: 'any → replica',
  purpose: 'count the keys of slots',
  priority: priority.REPAIR,
  request: { encode: encodeCountRequest, decode: decodeCountRequest },
  answer: {
    encode: (counts, { bySlot }) => encodeCounts(counts, bySlot),
    decode: (bytes, { bySlot }) => decodeCounts(bytes, bySlot),
  },
});
