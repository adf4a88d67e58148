/**
 * The local replica's part in this node's own fast-path writes (coordinator/fast-path.ts). The local replica promises
 * the ballot first, but accepts the write only after another replica has accepted it. Until then the proposal is
 * *open*, and requests with a higher ballot wait. Otherwise the write could be left with a single vote, and its outcome
 * would be uncertain.
 *
 * The safety of the register depends only on the promise, and not on the waiting.
 */

import { assert } from '../../util/assert.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { lookup } from '../../engine/store.ts';
import { STAMPS_PER_MS } from '../../keyspace/versions/hlc.ts';
import { type RowName, slotOfRow, speaksForSlot } from '../../keyspace/rows/row-name.ts';
import { isDirect, type ReplicaRequest } from '../register/replica-message.ts';
import type { PromiseTable } from '../register/promise-table.ts';
import type { Held } from '../register/register-deps.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import type { ReplicaRows } from './replica-rows.ts';

/**
 * A row is *reserved* while the replicas have promised a ballot to its coordinator. Other nodes cannot write a reserved
 * row on the fast path, and forward their writes to the coordinator instead.
 *
 * The coordinator keeps the reservation as long as the row's writes are less than this time apart. On such a busy row,
 * fast-path writes from several nodes would collide, and a collision costs as much as ten writes.
 */
const BUSY_ROW_MS = 50;

/** The longest string that the fast path reads or writes. Its ACCEPT takes a quarter of a batch on the bus. */
export const MAX_DIRECT_BYTES = 16 * 1024;

export interface Wanted {
  /**
   * If true, the fast path is taken only if the row is reserved for this node, which means that the replicas have
   * promised this node a ballot for the row. The write then ends the reservation.
   */
  readonly isReserved: boolean;
  /** Whether the write does not depend on the row's old value, so that only the row's version has to be read. */
  readonly isBlind: boolean;
  /** Whether the write removes a transaction's lock. Any other write of a locked row must wait at its coordinator. */
  readonly unlocks: boolean;
}

/** What a direct write builds on. A blind write gets no state. */
export interface DirectBase extends Held<Uint8Array> {
  readonly modified: Version;
}

export class OwnProposals {
  /** The row for which `baseForDirect` last failed because it was not in memory. */
  missedRow: RowName | undefined = undefined;
  private readonly rows: ReplicaRows;
  private readonly promises: PromiseTable;
  /**
   * For each slot, the number of open proposals: this node's fast-path writes that it has promised, but has not yet
   * accepted or withdrawn.
   */
  private readonly open = new Uint32Array(SLOT_COUNT);
  /** For each slot, the deferred requests that wait until this node's fast-path writes in the slot are decided. */
  private readonly waiting = new Map<number, (() => void)[]>();
  private actor = 0;

  constructor(rows: ReplicaRows, promises: PromiseTable) {
    this.rows = rows;
    this.promises = promises;
  }

  /**
   * Returns the local version and state on which a fast-path write with this ballot can build. Returns undefined if the
   * write cannot take the fast path, for example because the row is large, is locked, is not in memory, or has been
   * promised to another node or to a higher ballot. Throws `EngineError`.
   */
  baseForDirect(row: RowName, ballot: Version, { isReserved, isBlind, unlocks }: Wanted): DirectBase | undefined {
    const { rows, promises, waiting } = this;
    if (waiting.size > 0 && waiting.has(slotOfRow(row))) return undefined;
    if (rows.lookUpWhole(row) === lookup.MISS) {
      this.missedRow = row;
      return undefined;
    }
    if (rows.isInCells || rows.apartLength > MAX_DIRECT_BYTES || (rows.isLocked && !unlocks)) return undefined;
    if (promises.isAbove(row, ballot) || compareVersions(ballot, rows.floor) <= 0) return undefined;
    const reservedFor = promises.reserved(row, rows.held);
    if (reservedFor === 0 ? isReserved : reservedFor !== ballot.actor || this.isBusy(row, ballot)) return undefined;
    if (isBlind) return { version: rows.held, value: undefined, modified: rows.modified };
    if (rows.readState()) return { version: rows.held, value: rows.stateRead, modified: rows.modified };
    this.missedRow = row;
    return undefined;
  }

  private isBusy(row: RowName, { stamp }: Version): boolean {
    return stamp - this.promises.of(row).stamp < BUSY_ROW_MS * STAMPS_PER_MS;
  }

  /**
   * Promises the ballot for a fast-path write of this node, and counts the write as open until `conclude` is called.
   * Requires: nothing was promised or written since `baseForDirect`.
   */
  promise(row: RowName, ballot: Version): void {
    const slot = slotOfRow(row);
    this.promises.raise(row, ballot);
    this.actor = ballot.actor;
    this.open[slot] = (this.open[slot] as number) + 1;
  }

  /**
   * Records that this node has accepted or withdrawn one of its fast-path writes in the slot. If that was the last
   * undecided one, the requests that waited for it are run.
   */
  conclude(slot: number): void {
    const left = (this.open[slot] as number) - 1;
    assert(left >= 0, 'a fast-path proposal must be concluded only once');
    this.open[slot] = left;
    const waiting = left > 0 || this.waiting.size === 0 ? undefined : this.waiting.get(slot);
    if (waiting === undefined) return;
    this.waiting.delete(slot);
    for (const run of waiting) run();
  }

  /**
   * Whether a request with this ballot may have to wait for one of this node's undecided fast-path writes in the slot.
   * This is a quick test that does not look at the row.
   */
  mayHoldBack(slot: number, { actor }: Version): boolean {
    return this.open[slot] !== 0 && actor !== this.actor;
  }

  /**
   * Whether the request must wait for one of this node's undecided fast-path writes. A fast-path write from another
   * node never waits, because that node may be holding back this node's write too, and the two would deadlock.
   * Requires: the latest lookup in `rows` was for the request's row.
   */
  holdsBack(request: ReplicaRequest<Uint8Array>): boolean {
    const { row } = request;
    const slot = slotOfRow(row);
    if (request.kind === 'read' || this.open[slot] === 0 || isDirect(request)) return false;
    if (this.promises.isAbove(row, request.ballot)) return false;
    if (speaksForSlot(row)) return true;
    return this.mayHoldBack(slot, request.ballot) && this.promises.reserved(row, this.rows.held) === this.actor;
  }

  /**
   * Calls `run` when all of this node's fast-path writes in the request's slot are decided. No new one starts there
   * meanwhile. Requires: `holdsBack` returned true.
   */
  wait({ row }: ReplicaRequest<Uint8Array>, run: () => void): void {
    const slot = slotOfRow(row);
    const waiting = this.waiting.get(slot);
    if (waiting === undefined) this.waiting.set(slot, [run]);
    else waiting.push(run);
  }
}
