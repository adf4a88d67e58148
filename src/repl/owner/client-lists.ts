/**
 * LIST and COUNT for clients (method CLIENT_LIST), which must include committed transactions that are not applied yet. The
 * owner first waits until its pending journal entries are in its rows. It then answers as usual, and adds the rows that are
 * locked; the asking node looks up their transactions (coordinator/row-lists.ts).
 *
 * ```
 * request   u8 method: LIST or COUNT | its request (slot-list.ts)
 * answer    the locked rows (rows/locked-rows.ts) | its answer
 * ```
 */

import { busMethod } from '../../cluster/bus-method.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../cluster/byte-cursor.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { slotOfRow } from '../register/owner-message.ts';
import { type LockedRows, type Locks, readLocks, writeLocks } from '../rows/locked-rows.ts';
import type { Owner } from './owner.ts';
import { ANY_DATABASE, decodeCountRequest, decodeListRequest } from './slot-list.ts';

type Told = Uint8Array | { readonly failed: string };

export interface ClientListDeps {
  readonly owner: Pick<Owner, 'journals' | 'isThere'>;
  readonly locked: LockedRows;
  /** Answers a plain LIST or COUNT. */
  answer(method: number, payload: Uint8Array): Promise<Told>;
}

export function encodeClientListRequest(method: number, request: Uint8Array): Uint8Array {
  return new ByteWriter().u8(method).raw(request).finish();
}

/** Throws `DamagedError`. */
export function decodeClientList(payload: Uint8Array): { readonly locks: Locks; readonly payload: Uint8Array } {
  const reader = new ByteReader(payload);
  return { locks: readLocks(reader), payload: reader.raw(reader.left) };
}

/** Rejects with a `DamagedError` or an `EngineError`. */
export async function answerClientList({ owner, locked, answer }: ClientListDeps, payload: Uint8Array): Promise<Told> {
  const [method] = payload;
  if (method !== busMethod.LIST && method !== busMethod.COUNT) throw new DamagedError('neither a list nor a count');
  // The payload is valid only during the call.
  const request = Uint8Array.from(payload.subarray(1));
  const { slots, database } = method === busMethod.LIST ? decodeListRequest(request) : decodeCountRequest(request);
  if (!(await owner.journals.stillness(slots))) return { failed: 'a journal entry is still pending' };
  const isAsked = new Uint8Array(SLOT_COUNT);
  for (const { from, end } of slots) isAsked.fill(1, from, end);
  locked.forget((row) => !owner.isThere(slotOfRow(row)));
  // The locks are taken before the rows are read: a lock that ends in between has been applied when they are.
  const locks = locked.select(
    (row) => isAsked[slotOfRow(row)] === 1 && (database === ANY_DATABASE || row.charCodeAt(2) === database),
  );
  const told = await answer(method, request);
  return 'failed' in told ? told : writeLocks(new ByteWriter(), locks).raw(told).finish();
}
