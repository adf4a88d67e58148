/**
 * Serves CLIENT_LIST: a LIST or COUNT for a client command such as SCAN or DBSIZE. The result must include transactions
 * that are committed but not yet applied. So the replica first waits until its pending journal entries are written to
 * the rows, and adds the names of its locked rows to the usual answer. The asking node then looks up the transactions
 * that hold those locks (reads/row-lists.ts).
 *
 * ```
 * request   u8 method: LIST or COUNT | the request of that method (slot-list.ts)
 * answer    the locked rows (keyspace/rows/locked-rows.ts) | u32 number of digests, each u32 | the method's answer
 * ```
 *
 * The answer to a COUNT has a Merkle digest for each slot (hash-trees.ts), or 0 if the digest is unknown. The digests
 * are needed because two replicas may have the same number of rows without having the same rows.
 */

import { busMethod } from '../../cluster/bus-method.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../cluster/byte-cursor.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { HashTrees } from './hash-trees.ts';
import { type LockedRows, type Locks, readLocks, writeLocks } from '../../keyspace/rows/locked-rows.ts';
import type { Replica } from './replica.ts';
import { ANY_DATABASE, decodeCountRequest, decodeListRequest, slotCount, type SlotRange } from './slot-list.ts';

type Reply = Uint8Array | { readonly failed: string };

export interface ClientListDeps {
  readonly replica: Pick<Replica, 'journals' | 'isThere'>;
  readonly locked: LockedRows;
  readonly trees: Pick<HashTrees, 'isKnown' | 'digest'>;
  /** Answers an ordinary LIST or COUNT (slot-queries.ts). */
  answer(method: number, payload: Uint8Array): Promise<Reply>;
}

export interface ClientList {
  readonly locks: Locks;
  readonly digests: readonly number[];
  /** The answer to the ordinary LIST or COUNT. */
  readonly payload: Uint8Array;
}

export function encodeClientListRequest(method: number, request: Uint8Array): Uint8Array {
  return new ByteWriter().u8(method).raw(request).finish();
}

/** Throws `DamagedError`. */
export function decodeClientList(payload: Uint8Array): ClientList {
  const reader = new ByteReader(payload);
  const locks = readLocks(reader);
  const digests: number[] = [];
  for (let left = reader.u32(); left > 0; left--) digests.push(reader.u32());
  return { locks, digests, payload: reader.raw(reader.left) };
}

/** Rejects with a `DamagedError` or an `EngineError`. */
export async function answerClientList(deps: ClientListDeps, payload: Uint8Array): Promise<Reply> {
  const { replica, locked, trees, answer } = deps;
  const [method] = payload;
  if (method !== busMethod.LIST && method !== busMethod.COUNT)
    throw new DamagedError('CLIENT_LIST request contains neither a LIST nor a COUNT');
  // The request is copied, because the payload's buffer may be reused after the first `await`.
  const request = Uint8Array.from(payload.subarray(1));
  const { slots, database } = method === busMethod.LIST ? decodeListRequest(request) : decodeCountRequest(request);
  if (!(await replica.journals.stillness(slots))) return { failed: 'a journal entry is still pending' };
  const isAsked = new Uint8Array(SLOT_COUNT);
  for (const { from, end } of slots) isAsked.fill(1, from, end);
  locked.forget((row) => !replica.isThere(slotOfRow(row)));
  // The locks are listed before the rows are read, so that no committed transaction is missed. If a transaction
  // releases its lock between the two steps, its write is already in the rows when they are read.
  const locks = locked.select(
    (row) => isAsked[slotOfRow(row)] === 1 && (database === ANY_DATABASE || row.charCodeAt(2) === database),
  );
  const writer = writeLocks(new ByteWriter(), locks);
  writeDigests(writer, trees, method === busMethod.COUNT ? slots : []);
  const reply = await answer(method, request);
  return 'failed' in reply ? reply : writer.raw(reply).finish();
}

function writeDigests(writer: ByteWriter, trees: ClientListDeps['trees'], slots: readonly SlotRange[]): void {
  const digest = new Uint32Array(2);
  writer.u32(slotCount(slots));
  for (const { from, end } of slots) {
    for (let slot = from; slot < end; slot++) {
      trees.digest(slot, digest, 0);
      writer.u32(trees.isKnown(slot) ? Math.max(1, digest[0] as number) : 0);
    }
  }
}
