/**
 * The wire format of requests to replicas and of their answers. Big-endian; a version is u64 stamp, u32 actor.
 *
 * ```
 * request   u8 kind | u32 length of the row's name | name | …
 *   1 prepare   version ballot | version have
 *   2 accept    version ballot | version next | u8 has a state | state
 *   3 read      u8: 0 whole, 1 digest, 2 by reference
 *   4 direct    version ballot | version built on | u8 has a state | state
 * answer    u8 kind | …
 *   1 promised  version | u8 has a state | state          2 accepted
 *   3 held      version | u8 has a state | state          4 conflict  version max | version held
 *   5 stale     u64 epoch                                 6 unable    u8: 1 ahead, 2 amnesia, 3 refused
 *   7 need
 * ```
 *
 * A state is the complete row and extends to the end of the payload. A message is valid if and only if its kind is
 * known and its length matches its fields; decoding anything else throws a `DamagedError`. Kinds are append-only. The
 * answer `unsent` comes from the node's own bus and is never encoded.
 *
 * Kind 4 is sent only to a node that has announced the capability `fast-path`. Two groups of flags also need a
 * capability of the recipient:
 * - An accept or a read may add 0x40 (`isEventual`) and 0x80 (`isAlone`) to its kind (capability `eventual-requests`).
 * - A direct request or a read may add 0x20 within a batch, to continue a series (capability `series`). A series is a
 *   run of pipelined requests that must take effect in order. The replica refuses a request with this flag unless it
 *   has just accepted the preceding write, or answered the preceding read with a version. Only 9acbb08 sends it.
 */

import { unreachable } from '../../util/assert.ts';
import { latin1, pooledBytes, writeLatin1 } from '../../util/bytes.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import { readU32, readU64, writeU32, writeU64 } from '../../util/big-endian.ts';
import { hasPayload, type Message } from '../../cluster/frame.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, ReplicaAnswer, ReplicaRequest, TemporaryRefusal } from './replica-message.ts';
import { writeStamp } from '../../keyspace/rows/row-key.ts';
import { readVersion, VERSION_BYTES, writeVersion, type Version } from '../../keyspace/versions/version.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

const requestKind = { PREPARE: 1, ACCEPT: 2, READ: 3, DIRECT: 4 } as const;
const kindFlag = { FOLLOWING: 0x20, EVENTUAL: 0x40, ALONE: 0x80 } as const;
const KIND_MASK = 0x1f;
const answerKind = { PROMISED: 1, ACCEPTED: 2, HELD: 3, CONFLICT: 4, STALE: 5, UNABLE: 6, NEED: 7 } as const;

/**
 * The reasons for the answer `unable`. New reasons must be added at the end, because a reason is encoded by its
 * position in this list.
 */
const REASONS = ['ahead', 'amnesia', 'refused'] as const satisfies TemporaryRefusal['reason'][];

/** The number of bytes in a request before the row's name. */
const NAME_AT = 5;

/** The shortest row name consists of the slot, the database and the byte that terminates the key. */
const MIN_NAME_BYTES = 4;

/** Encodes a request to a replica. The result is a new array, which the caller may keep. */
export function encodeRequest(request: ReplicaRequest<Uint8Array>): Uint8Array {
  const name = request.row.length;
  const at = NAME_AT + name;
  switch (request.kind) {
    case 'prepare': {
      const bytes = begin(requestKind.PREPARE, request.row, 2 * VERSION_BYTES);
      writeVersion(bytes, at, request.ballot);
      writeVersion(bytes, at + VERSION_BYTES, request.have);
      return bytes;
    }
    case 'accept': {
      const bytes = pooledBytes(acceptLength(request.row, request.value));
      writeAccept(bytes, 0, request);
      return bytes;
    }
    case 'read': {
      const bytes = begin(requestKind.READ | flagsOf(request), request.row, 1);
      bytes[at] = request.digest ? 1 : request.byReference === true ? 2 : 0;
      return bytes;
    }
    default:
      return unreachable(request);
  }
}

function flagsOf({ isEventual, isAlone }: ReplicaRequest<Uint8Array>): number {
  if (isEventual !== true) return 0;
  return isAlone === true ? kindFlag.EVENTUAL | kindFlag.ALONE : kindFlag.EVENTUAL;
}

function begin(kind: number, row: RowName, more: number): Uint8Array {
  const bytes = pooledBytes(NAME_AT + row.length + more);
  writeStart(bytes, 0, kind, row);
  return bytes;
}

/** Writes the kind and the row's name, and returns the offset after the name. */
function writeStart(bytes: Uint8Array, at: number, kind: number, row: RowName): number {
  bytes[at] = kind;
  writeU32(bytes, at + 1, row.length);
  return writeLatin1(bytes, at + NAME_AT, row);
}

export function digestRequestLength(row: RowName): number {
  return NAME_AT + row.length + 1;
}

/**
 * Writes a READ that asks only for the row's version (a digest) at `start`, and returns its end offset. Requires:
 * `bytes` has enough room.
 */
export function writeDigestRequest(bytes: Uint8Array, start: number, row: RowName): number {
  const at = writeStart(bytes, start, requestKind.READ, row);
  bytes[at] = 1;
  return at + 1;
}

export function acceptLength(row: RowName, value: Uint8Array | undefined): number {
  return NAME_AT + row.length + 2 * VERSION_BYTES + 1 + (value?.length ?? 0);
}

/** Writes an ACCEPT at `start`, and returns its end offset. Requires: `bytes` has enough room. */
export function writeAccept(bytes: Uint8Array, start: number, request: AcceptRequest<Uint8Array>): number {
  const { value, builtOn } = request;
  const kind = builtOn === undefined ? requestKind.ACCEPT | flagsOf(request) : requestKind.DIRECT;
  const at = writeStart(bytes, start, kind, request.row);
  writeVersion(bytes, at, request.ballot);
  writeVersion(bytes, at + VERSION_BYTES, builtOn ?? request.next);
  writeState(bytes, at + 2 * VERSION_BYTES, value);
  return at + 2 * VERSION_BYTES + 1 + (value?.length ?? 0);
}

/** Decodes the request in payload[start, end). Its state is a view into `payload`. Throws `DamagedError`. */
export function decodeRequest(payload: Uint8Array, start = 0, end = payload.length): ReplicaRequest<Uint8Array> {
  const request = decodeFields(payload, start, end);
  const flags = (payload[start] as number) & ~KIND_MASK & ~kindFlag.FOLLOWING;
  if (flags === 0) return request;
  const kind = (payload[start] as number) & KIND_MASK;
  expect((flags & kindFlag.EVENTUAL) !== 0 && (kind === requestKind.ACCEPT || kind === requestKind.READ));
  return { isEventual: true, isAlone: (flags & kindFlag.ALONE) !== 0, ...request };
}

function decodeFields(payload: Uint8Array, start: number, end: number): ReplicaRequest<Uint8Array> {
  if (end - start < NAME_AT + MIN_NAME_BYTES) throw new DamagedError('replica request is too short for a row name');
  const nameAt = start + NAME_AT;
  const at = nameAt + readU32(payload, start + 1);
  const left = end - at;
  if (at < nameAt + MIN_NAME_BYTES || left < 0)
    throw new DamagedError('replica request has an invalid row name length');
  const row = latin1(payload, nameAt, at);
  const kind: number = (payload[start] as number) & KIND_MASK;
  switch (kind) {
    case requestKind.PREPARE:
      expect(left === 2 * VERSION_BYTES);
      return { kind: 'prepare', row, ballot: version(payload, at), have: version(payload, at + VERSION_BYTES) };
    case requestKind.ACCEPT:
    case requestKind.DIRECT: {
      expect(left > 2 * VERSION_BYTES);
      const value = readState(payload, at + 2 * VERSION_BYTES, end);
      const ballot = version(payload, at);
      const second = version(payload, at + VERSION_BYTES);
      if (kind === requestKind.ACCEPT) return { kind: 'accept', row, ballot, value, next: second };
      return { kind: 'accept', row, ballot, value, next: ballot, builtOn: second };
    }
    case requestKind.READ:
      expect(left === 1 && (payload[at] as number) <= 2);
      return payload[at] === 2
        ? { kind: 'read', row, digest: false, byReference: true }
        : { kind: 'read', row, digest: payload[at] === 1 };
    default:
      throw new DamagedError('unknown kind of replica request');
  }
}

export function isFollowing(payload: Uint8Array, start: number): boolean {
  return ((payload[start] as number) & kindFlag.FOLLOWING) !== 0;
}

/** Whether the request at `start` has this kind and no flag other than `FOLLOWING`. */
function isOfKind(payload: Uint8Array, start: number, kind: number): boolean {
  return ((payload[start] as number) & ~kindFlag.FOLLOWING) === kind;
}

/** Returns the slot of the request's row. The result is arbitrary if the request is malformed. */
export function slotOfRequest(payload: Uint8Array, start: number): number {
  return ((payload[start + NAME_AT] as number) << 8) | (payload[start + NAME_AT + 1] as number);
}

/**
 * Returns the offset of the row's name in the request that begins at `start`. `nameEndOf` returns the end of the name;
 * for a malformed request the two offsets may be equal.
 */
export function nameStartOf(start: number): number {
  return start + NAME_AT;
}

export function nameEndOf(payload: Uint8Array, start: number, end: number): number {
  if (end - start < NAME_AT) return start + NAME_AT;
  const nameEnd = start + NAME_AT + readU32(payload, start + 1);
  return nameEnd <= end ? nameEnd : start + NAME_AT;
}

/** Whether payload[start, end) is a READ that asks only for the row's version (a digest). */
export function isDigestRequest(payload: Uint8Array, start: number, end: number): boolean {
  if (end - start <= NAME_AT + MIN_NAME_BYTES || !isOfKind(payload, start, requestKind.READ)) return false;
  return nameEndOf(payload, start, end) === end - 1 && payload[end - 1] === 1;
}

export function isEventualRequest(payload: Uint8Array, start: number): boolean {
  return ((payload[start] as number) & kindFlag.EVENTUAL) !== 0;
}

/** The offsets of the fields of an encoded ACCEPT. */
export class AcceptPlaces {
  nameStart = 0;
  nameEnd = 0;
  ballot = 0;
  next = 0;
  /** The offset of the version from which a direct write was computed, or -1 if the request is a plain ACCEPT. */
  builtOn = -1;
  /** The state extends from this offset to the end of the request. */
  state = 0;
}

/** Fills in `places` if payload[start, end) is a well-formed ACCEPT with a state. Returns false otherwise. */
export function findAccept(payload: Uint8Array, start: number, end: number, places: AcceptPlaces): boolean {
  const isDirect = isOfKind(payload, start, requestKind.DIRECT);
  const isAccept = ((payload[start] as number) & KIND_MASK) === requestKind.ACCEPT;
  if (end - start < NAME_AT + MIN_NAME_BYTES || (!isDirect && !isAccept)) return false;
  const nameStart = start + NAME_AT;
  const nameEnd = nameStart + readU32(payload, start + 1);
  const state = nameEnd + 2 * VERSION_BYTES + 1;
  if (nameEnd < nameStart + MIN_NAME_BYTES || state > end || payload[state - 1] !== 1) return false;
  places.nameStart = nameStart;
  places.nameEnd = nameEnd;
  places.ballot = nameEnd;
  places.next = isDirect ? nameEnd : nameEnd + VERSION_BYTES;
  places.builtOn = isDirect ? nameEnd + VERSION_BYTES : -1;
  places.state = state;
  return true;
}

/** The encoding of `accepted`, by far the most frequent answer. The array is shared and must not be modified. */
export const ACCEPTED_BYTES: Uint8Array = Uint8Array.of(answerKind.ACCEPTED);

const NEED = Uint8Array.of(answerKind.NEED);

/** A scratch buffer in which `isDigestOf` encodes the expected answer to a READ that asks only for the version. */
const DIGEST = new Uint8Array(2 + VERSION_BYTES);

/**
 * Encodes, in a new array, the answer to a READ that asks only for the version. That answer has the kind `held` and no
 * state.
 */
export function encodeDigest(stamp: number, actor: number): Uint8Array {
  return writeDigest(pooledBytes(DIGEST.length), stamp, actor);
}

/** Whether the message is a replica's answer to a READ that asked only for the version, and reports this version. */
export function isDigestOf(message: Message, { stamp, actor }: Version): boolean {
  return hasPayload(message, writeDigest(DIGEST, stamp, actor));
}

function writeDigest(bytes: Uint8Array, stamp: number, actor: number): Uint8Array {
  bytes[0] = answerKind.HELD;
  writeStamp(bytes, 1, stamp);
  writeU32(bytes, 9, actor);
  bytes[1 + VERSION_BYTES] = 0;
  return bytes;
}

/** Encodes a replica's answer. The result may be a shared array and must not be modified. */
export function encodeAnswer(answer: Exclude<ReplicaAnswer<Uint8Array>, { kind: 'unsent' }>): Uint8Array {
  switch (answer.kind) {
    case 'promised':
    case 'held': {
      const bytes = pooledBytes(2 + VERSION_BYTES + (answer.value?.length ?? 0));
      bytes[0] = answer.kind === 'held' ? answerKind.HELD : answerKind.PROMISED;
      writeVersion(bytes, 1, answer.version);
      writeState(bytes, 1 + VERSION_BYTES, answer.value);
      return bytes;
    }
    case 'accepted':
      return ACCEPTED_BYTES;
    case 'need':
      return NEED;
    case 'conflict': {
      const bytes = new Uint8Array(1 + 2 * VERSION_BYTES);
      bytes[0] = answerKind.CONFLICT;
      writeVersion(bytes, 1, answer.max);
      writeVersion(bytes, 1 + VERSION_BYTES, answer.held);
      return bytes;
    }
    case 'stale': {
      const bytes = new Uint8Array(9);
      bytes[0] = answerKind.STALE;
      writeU64(bytes, 1, answer.epoch);
      return bytes;
    }
    case 'unable':
      return Uint8Array.of(answerKind.UNABLE, REASONS.indexOf(answer.reason) + 1);
    default:
      return unreachable(answer);
  }
}

/** Whether the message is the answer `accepted`. */
export function isAccepted(message: Message): boolean {
  return hasPayload(message, ACCEPTED_BYTES);
}

/** Decodes an answer. Its state is a view into `payload`. Throws `DamagedError`. */
export function decodeAnswer(payload: Uint8Array): ReplicaAnswer<Uint8Array> {
  const { length } = payload;
  const code: number = length === 0 ? 0 : (payload[0] as number);
  switch (code) {
    case answerKind.PROMISED:
    case answerKind.HELD: {
      expect(length > 1 + VERSION_BYTES);
      const kind = code === answerKind.HELD ? 'held' : 'promised';
      return { kind, version: version(payload, 1), value: readState(payload, 1 + VERSION_BYTES) };
    }
    case answerKind.ACCEPTED:
      expect(length === 1);
      return { kind: 'accepted' };
    case answerKind.NEED:
      expect(length === 1);
      return { kind: 'need' };
    case answerKind.CONFLICT:
      expect(length === 1 + 2 * VERSION_BYTES);
      return { kind: 'conflict', max: version(payload, 1), held: version(payload, 1 + VERSION_BYTES) };
    case answerKind.STALE: {
      expect(length === 9);
      const epoch = readU64(payload, 1);
      expect(Number.isSafeInteger(epoch));
      return { kind: 'stale', epoch };
    }
    case answerKind.UNABLE: {
      expect(length === 2);
      const reason = REASONS[(payload[1] as number) - 1];
      if (reason === undefined) throw new DamagedError('unknown refusal reason in a replica answer');
      return { kind: 'unable', reason };
    }
    default:
      throw new DamagedError('unknown kind of replica answer');
  }
}

function expect(fits: boolean): void {
  if (!fits) throw new DamagedError('malformed replica request or answer');
}

function version(bytes: Uint8Array, at: number): Version {
  const read = readVersion(bytes, at);
  expect(Number.isSafeInteger(read.stamp));
  return read;
}

function writeState(bytes: Uint8Array, at: number, state: Uint8Array | undefined): void {
  bytes[at] = Number(state !== undefined);
  if (state !== undefined) bytes.set(state, at + 1);
}

/** Reads an optional state from bytes[at, end). Requires: at < end. */
function readState(bytes: Uint8Array, at: number, end = bytes.length): Uint8Array | undefined {
  if (bytes[at] === 1) return bytes.subarray(at + 1, end);
  expect(bytes[at] === 0 && at + 1 === end);
  return undefined;
}

export const REPLICA = method({
  name: 'REPLICA',
  number: busMethod.REPLICA,
  since: '967697f',
  route: 'coordinator → replica',
  purpose: 'PREPARE, ACCEPT, READ or fast-path write of a key',
  request: { encode: encodeRequest, decode: (bytes) => decodeRequest(bytes) },
  answer: wire.rest,
});
