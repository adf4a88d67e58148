/**
 * The UPLOAD message, which carries one part of a large new value from a transaction's node to a replica of the row
 * (docs/design/large-values.md). Big-endian:
 *
 * ```
 * request   id of the transaction | version under which it locked the row | u32 number of the part, from 0
 *           u32 length, name of the row, and then either
 *           u8 0 | elements to the end, each: u8 tag | u32 length, key | u32 length, value
 *           u8 1 | u32 length, state (row-upload.ts)                                            the last part
 * answer    empty once the part is stored, and for the last part once all parts are durable; otherwise METHOD_FAILED
 * ```
 * A version is a u64 stamp and a u32 actor. Any other request causes a `DamagedError`.
 */

import { ByteReader, type ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import type { PackedElement } from '../../keyspace/cells/element-steps.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { decodeRowState, isDelta } from '../../keyspace/state/row-state.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { putVersion, takeVersion } from '../../keyspace/versions/version-codec.ts';
import { readName } from '../register/row-writes.ts';
import { priority } from '../../cluster/frame.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

/** Identifies an upload: a large value that a transaction sends to the replicas in parts before it commits. */
export interface UploadName {
  readonly row: RowName;
  /** The id of the transaction that sends the value. */
  readonly id: Version;
  readonly lockedAt: Version;
}

/** One decoded UPLOAD message. Its elements and its state point into the message's buffer. */
export interface UploadPart extends UploadName {
  readonly number: number;
  readonly elements: readonly PackedElement[];
  /** The value's state without its elements. Only the last part of an upload has it. */
  readonly state: Uint8Array | undefined;
  /** The number of elements that the value has according to `state`. Only the last part of an upload has it. */
  readonly count?: number;
}

/**
 * Writes the start of an UPLOAD message. For the last part, the caller passes `state`. For any other part, the caller
 * then appends the elements with `putElement`.
 */
export function putPart(
  writer: ByteWriter,
  { row, id, lockedAt }: UploadName,
  number: number,
  state?: Uint8Array,
): void {
  putVersion(writer, id);
  putVersion(writer, lockedAt);
  writer
    .u32(number)
    .name(row)
    .u8(Number(state !== undefined));
  if (state !== undefined) writer.block(state);
}

export function putElement(writer: ByteWriter, { tag, key, value }: PackedElement): void {
  writer.u8(tag).block(key).block(value);
}

/** Throws `DamagedError`. */
export function decodeUploadPart(payload: Uint8Array): UploadPart {
  const reader = new ByteReader(payload);
  const id = takeVersion(reader);
  const lockedAt = takeVersion(reader);
  const number = reader.u32();
  const row = readName(reader);
  const elements: PackedElement[] = [];
  if (reader.u8() === 0) {
    while (reader.left > 0) elements.push({ tag: reader.u8(), key: reader.block(), value: reader.block() });
    return { row, id, lockedAt, number, elements, state: undefined };
  }
  const state = reader.block();
  reader.finish();
  if (!isDelta(state)) throw new DamagedError('the last part of an upload does not describe a large value');
  return { row, id, lockedAt, number, elements, state, count: readCollectionHead(decodeRowState(state).value).count };
}

export const UPLOAD = method({
  name: 'UPLOAD',
  number: 70,
  since: '9acbb08',
  needs: 'string-pieces',
  route: "transaction's node → replica",
  purpose: 'send a part of a large new value',
  priority: priority.REPAIR,
  timeoutMs: 10_000,
  request: wire.rest,
  answer: wire.rest,
});
