/**
 * The MOVE message of a slot move (moves/slot-move.ts), and how a replica answers it.
 *
 * ```
 * MOVE request  u8 1 fence | slots                           answer  u8 1 | u64 stamp, u32 actor: highest promise
 *               u8 2 raise | u64 stamp, u32 actor | slots            u8 1
 *               either                                               u8 0: not ready yet
 * ```
 * `slots` is a list of ranges (slot-list.ts). The epoch is in the message's header. Any other payload causes a
 * `DamagedError`.
 */

import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import {
  readVersion,
  type Version,
  VERSION_BYTES,
  writeVersion,
  ZERO_VERSION,
} from '../../keyspace/versions/version.ts';
import { hasSlot, readSlots, type SlotRange, writeSlots } from './slot-list.ts';
import type { ClaimTable } from './claim-table.ts';
import { priority } from '../../cluster/frame.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

const FENCE = 1;
const RAISE = 2;
export const YES = 1;
const NOT_YET = Uint8Array.of(0);

export type MoveQuestion =
  | { readonly kind: 'fence'; readonly slots: readonly SlotRange[] }
  | { readonly kind: 'raise'; readonly slots: readonly SlotRange[]; readonly version: Version };

export function encodeMoveRequest(request: MoveQuestion): Uint8Array {
  const writer = new ByteWriter();
  if (request.kind === 'fence') writer.u8(FENCE);
  else {
    const version = new Uint8Array(VERSION_BYTES);
    writeVersion(version, 0, request.version);
    writer.u8(RAISE).raw(version);
  }
  writeSlots(writer, request.slots);
  return writer.finish();
}

/** Throws `DamagedError`. */
export function decodeMoveRequest(payload: Uint8Array): MoveQuestion {
  const reader = new ByteReader(payload);
  const kind = reader.u8();
  if (kind !== FENCE && kind !== RAISE) throw new DamagedError('MOVE request has an unknown kind');
  const version = kind === RAISE ? readVersion(reader.raw(VERSION_BYTES), 0) : ZERO_VERSION;
  if (!Number.isSafeInteger(version.stamp)) throw new DamagedError('version timestamp exceeds 2^53');
  const slots = readSlots(reader);
  reader.finish();
  return kind === FENCE ? { kind: 'fence', slots } : { kind: 'raise', slots, version };
}

/** The parts of a replica that are needed to answer MOVE. */
export interface MoveReplica {
  /** `votes` is false for a slot in which this replica may have lost writes. */
  readonly recall: { votes(slot: number): boolean };
  readonly journals: { endWide(): boolean };
  readonly claims: Pick<ClaimTable, 'anyWhere' | 'outbidBy'>;
  /**
   * Whether a transaction uploaded a large value to one of these slots before `epoch` (uploads.ts), and may still need
   * it.
   */
  hasUploadBefore(slots: readonly SlotRange[], epoch: number): boolean;
  /** Returns the highest ballot that is promised for any row of these slots. */
  highestPromise(slots: readonly SlotRange[]): Version;
  /**
   * Promises at least this version for every row of these slots. Returns false if the replica cannot make the promise
   * yet.
   */
  raisePromises(slots: readonly SlotRange[], version: Version): boolean;
  /** Whether one of these slots is moving to replicas none of which has it now. */
  isInherited(slots: readonly SlotRange[]): boolean;
  /** Resolves when everything that this replica has stored is fsynced. Rejects if the disk fails. */
  sync(): Promise<void>;
}

/** Answers MOVE. `epochInForce` is the epoch of this node's topology. Throws `EngineError`. */
export function answerMove(
  request: MoveQuestion,
  epoch: number,
  epochInForce: number,
  replica: MoveReplica,
): Uint8Array | Promise<Uint8Array> {
  if (epochInForce < epoch) return NOT_YET;
  if (request.kind === 'raise') {
    if (replica.claims.outbidBy(request.version, request.slots) !== undefined) return NOT_YET;
    if (!replica.raisePromises(request.slots, request.version)) return NOT_YET;
    if (!replica.isInherited(request.slots)) return Uint8Array.of(YES);
    // All former replicas delete their rows next. Under `appendfsync everysec`, a power failure would then cost keys of
    // any age, unless this replica has them on its disk.
    if (!votesOnAll(replica, request.slots)) return NOT_YET;
    return replica.sync().then(
      () => Uint8Array.of(YES),
      () => NOT_YET,
    );
  }
  // A recovering replica must not confirm the fence, the first step of a move. The move would then rely on this
  // replica's list of rows, which might lack rows that were chosen with its vote.
  if (!votesOnAll(replica, request.slots)) return NOT_YET;
  if (!replica.journals.endWide()) return NOT_YET;
  // The move waits for transactions that have uploaded a large value here ahead of their commit. A move copies only
  // rows, so the incoming replicas would lack the value and could not finish such a transaction.
  if (replica.hasUploadBefore(request.slots, epoch)) return NOT_YET;
  // A batch that has claimed a row in an earlier epoch may still write it without the incoming replicas.
  const earlier = replica.claims.anyWhere((slot, { set }) => set.epoch < epoch && hasSlot(request.slots, slot));
  if (earlier !== undefined) return NOT_YET;
  const answer = new Uint8Array(1 + VERSION_BYTES);
  answer[0] = YES;
  writeVersion(answer, 1, replica.highestPromise(request.slots));
  return answer;
}

function votesOnAll({ recall }: MoveReplica, slots: readonly SlotRange[]): boolean {
  for (const { from, end } of slots) {
    for (let slot = from; slot < end; slot++) if (!recall.votes(slot)) return false;
  }
  return true;
}

export const MOVE = method({
  name: 'MOVE',
  number: 18,
  since: '967697f',
  route: 'rebalancer → replica',
  purpose: 'fence a moving slot, and raise its promises',
  priority: priority.REPAIR,
  request: { encode: encodeMoveRequest, decode: decodeMoveRequest },
  answer: wire.rest,
});
