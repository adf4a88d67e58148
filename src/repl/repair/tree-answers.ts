/**
 * The bus method TREE, by which one replica reads another's Merkle trees.
 *
 * ```
 * request                                                      answer
 * u8 1 (digests) | slots                                       for each slot, u64: the digest of its leaves
 * u8 2 (leaves)  | slots                                       for each slot, 16 × u64
 * u8 3 (rows)    | u16 slot | u16 bit mask of leaves           the slot's rows in these leaves, including tombstones,
 *                | u16 limit | name of the last row received   in the format of LIST
 * ```
 *
 * `slots` is encoded as in replica/slot-list.ts. The name is empty for the first page. A hash of all ones means that
 * the slot's tree is not built yet. Decoding any other request throws a `DamagedError`.
 */

import { latin1 } from '../../util/bytes.ts';
import { readU32 } from '../../util/big-endian.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import {
  encodeList,
  type ListedRow,
  MAX_LISTED,
  readSlots,
  slotCount,
  type SlotRange,
  writeSlots,
} from '../replica/slot-list.ts';
import { visitRows, type WalkDeps } from '../replica/slot-walk.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Head } from '../../keyspace/rows/head.ts';
import { type HashTrees, RowHasher, SLOT_WORDS } from '../replica/hash-trees.ts';
import { priority } from '../../cluster/frame.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

const DIGESTS = 1;
const LEAVES_OF = 2;
const ROWS = 3;

const IS_LITTLE_ENDIAN = new Uint8Array(Uint16Array.of(1).buffer)[0] === 1;

/** The most slots whose Merkle leaves one TREE request may ask for. */
export const MAX_LEAF_SLOTS = 1_024;

export type TreeRequest =
  | { readonly kind: 'digests' | 'leaves'; readonly slots: readonly SlotRange[] }
  | {
      readonly kind: 'rows';
      readonly slot: number;
      /** Selects the leaves of the slot's Merkle tree whose rows are to be listed, with one bit for each leaf. */
      readonly leaves: number;
      readonly limit: number;
      readonly after: RowName | undefined;
    };

export function encodeTreeRequest(request: TreeRequest): Uint8Array {
  const writer = new ByteWriter();
  if (request.kind === 'rows') {
    const { slot, leaves, limit, after } = request;
    writer.u8(ROWS).u16(slot).u16(leaves).u16(limit);
    if (after !== undefined) writer.raw(Buffer.from(after, 'latin1'));
  } else {
    writer.u8(request.kind === 'digests' ? DIGESTS : LEAVES_OF);
    writeSlots(writer, request.slots);
  }
  return writer.finish();
}

/** Throws a `DamagedError` if the request is malformed. */
export function decodeTreeRequest(payload: Uint8Array): TreeRequest {
  const reader = new ByteReader(payload);
  const kind = reader.u8();
  if (kind === ROWS) {
    const slot = reader.u16();
    const leaves = reader.u16();
    const limit = reader.u16();
    if (slot >= SLOT_COUNT || limit === 0 || limit > MAX_LISTED)
      throw new DamagedError('TREE request has an invalid slot or row limit');
    return {
      kind: 'rows',
      slot,
      leaves,
      limit,
      after: reader.left === 0 ? undefined : latin1(reader.raw(reader.left)),
    };
  }
  if (kind !== DIGESTS && kind !== LEAVES_OF) throw new DamagedError('TREE request has an unknown kind');
  const slots = readSlots(reader);
  reader.finish();
  if (kind === LEAVES_OF && slotCount(slots) > MAX_LEAF_SLOTS)
    throw new DamagedError('TREE request asks for the leaves of too many slots');
  return { kind: kind === DIGESTS ? 'digests' : 'leaves', slots };
}

export class TreeAnswers {
  private readonly trees: HashTrees;
  private readonly walk: WalkDeps;

  constructor(options: { trees: HashTrees; walk: WalkDeps }) {
    this.trees = options.trees;
    this.walk = options.walk;
  }

  /**
   * Answers a request for Merkle hashes or for the rows under them (TREE). This node must be a replica of the requested
   * slots. Rejects with an `EngineError` if a read fails.
   */
  async answer(request: TreeRequest): Promise<Uint8Array> {
    if (request.kind === 'rows') return await this.rows(request);
    const { trees } = this;
    const words = request.kind === 'digests' ? 2 : SLOT_WORDS;
    const hashes = new Int32Array(slotCount(request.slots) * words);
    let at = 0;
    for (const { from, end } of request.slots) {
      hashes.set(request.kind === 'digests' ? trees.digestsOf(from, end) : trees.leaves(from, end), at);
      for (let slot = trees.areKnown(from, end) ? end : from; slot < end; slot++)
        if (!trees.isKnown(slot)) hashes.fill(-1, at + (slot - from) * words, at + (slot + 1 - from) * words);
      at += (end - from) * words;
    }
    const answer = Buffer.from(hashes.buffer);
    return IS_LITTLE_ENDIAN ? answer.swap32() : answer;
  }

  private async rows({ slot, leaves, limit, after }: Extract<TreeRequest, { kind: 'rows' }>): Promise<Uint8Array> {
    const rows: ListedRow[] = [];
    const take = (key: Uint8Array, head: Head): boolean => {
      const { stamp, actor, type, expiresAtMs } = head;
      if (!this.walk.state.isGone(slot, head) && (leaves & (1 << RowHasher.leafOf(key, 0, key.length))) !== 0) {
        rows.push({ name: latin1(key), type, version: { stamp, actor }, expiresAtMs });
      }
      return rows.length < limit;
    };
    await visitRows(this.walk, slot, take, after);
    return encodeList({ rows, complete: rows.length < limit });
  }
}

/**
 * Compares two replicas' Merkle digests of `slots`, and returns the slots whose digests differ or are not built yet.
 * Returns undefined if either answer is missing or malformed.
 */
export function unequalSlots(
  slots: readonly number[],
  here: Uint8Array | undefined,
  there: Uint8Array | undefined,
): number[] | undefined {
  if (here === undefined || there?.length !== here.length) return undefined;
  if (Buffer.compare(here, there) === 0 && unknownCount(here) === 0) return [];
  return slots.filter((_, i) => isUnknownAt(here, 8 * i) || !isSameAt(here, there, 8 * i));
}

/**
 * Returns whether the hash at offset `at` of a TREE answer is all ones, which means that the slot's Merkle tree is not
 * built yet.
 */
export function isUnknownAt(answer: Uint8Array, at: number): boolean {
  return readU32(answer, at) === 0xffffffff && readU32(answer, at + 4) === 0xffffffff;
}

/** Returns how many digests of a TREE answer belong to trees that are not built yet. */
export function unknownCount(digests: Uint8Array): number {
  let count = 0;
  for (let at = digests.indexOf(0xff); at >= 0; at = digests.indexOf(0xff, (at | 7) + 1))
    if (at % 8 === 0 && isUnknownAt(digests, at)) count++;
  return count;
}

export function isSameAt(one: Uint8Array, other: Uint8Array, at: number): boolean {
  return readU32(one, at) === readU32(other, at) && readU32(one, at + 4) === readU32(other, at + 4);
}

export const TREE = method({
  name: 'TREE',
  number: 35,
  since: 'f7e18b6',
  route: 'any → replica',
  purpose: 'fetch Merkle tree hashes',
  priority: priority.REPAIR,
  timeoutMs: 5_000,
  request: { encode: encodeTreeRequest, decode: decodeTreeRequest },
  answer: wire.rest,
});
