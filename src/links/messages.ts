/**
 * The calls between centres, and their answers. channel.ts carries them. Integers are big-endian; lists, names and
 * beats are as in centre-record.ts, and a block is bytes after a u32 length.
 *
 * ```
 * call     u8 kind | the fields below
 * answer   u8 0 | the fields below, or u8 1 (refused) or 2 (failed) | the reason, in UTF-8
 *
 * GREET    u32 expected id | name dialled | name offered | greeting       greeting
 * ROWS     beat | u64 agreed | list of (name row | block state)           beat | list of (u32 index | name reason)
 * COMPARE  see trees.ts
 *
 * greeting block record | name policies | u8 swapped | list of names: nodes | list of names: addresses | name local
 * ```
 */

import { type ByteReader, ByteWriter, DamagedError } from '../util/byte-cursor.ts';
import type { CentreId } from '../keyspace/rows/centre.ts';
import { isInSystem, isRowName, type RowName } from '../keyspace/rows/row-name.ts';
import {
  type Beat,
  type CentreRecord,
  decodeRecord,
  encodeRecord,
  readBeat,
  readList,
  readTexts,
  writeBeat,
  writeList,
  writeTexts,
} from './centre-record.ts';

export const callKind = { GREET: 1, ROWS: 2, COMPARE: 3 } as const;

/** Two centres cannot work together until an operator acts. The message says why. */
export class Refusal extends Error {
  override readonly name = 'Refusal';
}

/** What a node tells a peer about its centre: first on each connection, and then every second. */
export interface Greeting {
  readonly record: CentreRecord;
  /** The policies in force, as `linkedPolicies` describes them. */
  readonly policies: string;
  /** Whether SWAPDB has changed the map of databases, which row names ignore. */
  readonly hasSwapped: boolean;
  /** Whether the centre follows a source (REPLICAOF), which alone may change its data. */
  readonly isFollowing: boolean;
  /** The identities of the centre's nodes. */
  readonly nodes: readonly string[];
  /** Where those nodes accept links. */
  readonly addresses: readonly string[];
  /** The sender's end of the connection. If it is the address that the caller dialled, no proxy is in between. */
  readonly local: string;
}

export interface GreetCall {
  /** The centre that the caller wants to reach, or 0 for KV.LINK ADD, which does not know it yet. */
  readonly expected: CentreId;
  /** The other end of the connection, as the caller sees it. */
  readonly dialled: string;
  /** The caller's name for the centre that it calls. */
  readonly offered: string;
  readonly greeting: Greeting;
}

export interface RowsCall {
  readonly beat: Beat;
  /** The stamp to which the caller had agreed before it read the rows (floor-core.ts). */
  readonly agreed: number;
  readonly rows: readonly { readonly row: RowName; readonly payload: Uint8Array }[];
}

export interface RowsAnswer {
  readonly beat: Beat;
  /** The rows that were not merged, by their position in the call. */
  readonly refused: readonly { readonly index: number; readonly reason: string }[];
}

export function writeGreeting(writer: ByteWriter, greeting: Greeting): ByteWriter {
  writer.block(encodeRecord(greeting.record)).name(greeting.policies);
  writer.u8(Number(greeting.hasSwapped)).u8(Number(greeting.isFollowing));
  return writeTexts(writeTexts(writer, greeting.nodes), greeting.addresses).name(greeting.local);
}

export function readGreeting(reader: ByteReader): Greeting {
  return {
    record: decodeRecord(reader.block()),
    policies: reader.name(),
    hasSwapped: reader.u8() === 1,
    isFollowing: reader.u8() === 1,
    nodes: readTexts(reader),
    addresses: readTexts(reader),
    local: reader.name(),
  };
}

export function encodeGreetCall({ expected, dialled, offered, greeting }: GreetCall): Uint8Array {
  return writeGreeting(
    new ByteWriter().u8(callKind.GREET).u32(expected).name(dialled).name(offered),
    greeting,
  ).finish();
}

export function readGreetCall(reader: ByteReader): GreetCall {
  return { expected: reader.u32(), dialled: reader.name(), offered: reader.name(), greeting: readGreeting(reader) };
}

export function encodeRowsCall({ beat, agreed, rows }: RowsCall): Uint8Array {
  const writer = writeBeat(new ByteWriter().u8(callKind.ROWS), beat).u64(agreed);
  return writeList(writer, rows, ({ row, payload }) => writer.name(row).block(payload)).finish();
}

export function readRowsCall(reader: ByteReader): RowsCall {
  return {
    beat: readBeat(reader),
    agreed: reader.u64(),
    rows: readList(reader, () => ({ row: readRowName(reader), payload: reader.block() })),
  };
}

export function encodeRowsAnswer({ beat, refused }: RowsAnswer): Uint8Array {
  const writer = writeBeat(new ByteWriter(), beat);
  return writeList(writer, refused, ({ index, reason }) => writer.u32(index).name(reason)).finish();
}

export function readRowsAnswer(reader: ByteReader): RowsAnswer {
  return { beat: readBeat(reader), refused: readList(reader, () => ({ index: reader.u32(), reason: reader.name() })) };
}

/** Throws `DamagedError` unless it is the name of a client's key. */
export function readRowName(reader: ByteReader): RowName {
  const row = reader.name();
  if (!isRowName(row) || isInSystem(row)) throw new DamagedError('a linked centre has sent an invalid row name');
  return row;
}
