/**
 * The local replica's part in this node's own fast-path writes (coordinator/fast-path.ts). It promises the ballot
 * first, but accepts the write only after another replica has. Until then the proposal is *open*, and requests with a
 * higher ballot wait. Otherwise the write could be left with a single vote, and its outcome would be uncertain.
 *
 * Only the promise is needed for the safety of the register. The hidden rows (hidden-rows.ts) keep the order of a
 * pipeline.
 */

import { assert } from '../../util/assert.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { lookup } from '../../engine/store.ts';
import { STAMPS_PER_MS } from '../../keyspace/versions/hlc.ts';
import { type RowName, slotOfRow, speaksForSlot } from '../../keyspace/rows/row-name.ts';
import { isDirect, type OwnerRequest } from '../register/owner-message.ts';
import type { PromiseTable } from '../register/promise-table.ts';
import type { Held } from '../register/register-deps.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import { HiddenRows } from './hidden-rows.ts';
import type { OwnerRows } from './owner-rows.ts';

/**
 * A row that is written more often than this stays reserved for its coordinator, which queues the writes. Fast-path
 * writes from several nodes would collide, and a collision costs as much as ten writes.
 */
const BUSY_ROW_MS = 50;

export interface Wanted {
  /** Take the fast path only if the row is reserved for this node. The write then ends the reservation. */
  readonly isReserved: boolean;
  /** The write does not depend on the old value, so only the version is needed. */
  readonly isBlind: boolean;
}

export class OwnProposals {
  readonly hidden = new HiddenRows();
  private readonly rows: OwnerRows;
  private readonly promises: PromiseTable;
  /** The number of open proposals in each slot. */
  private readonly open = new Uint32Array(SLOT_COUNT);
  /** The requests that wait until their slot has no open proposal, by slot. */
  private readonly waiting = new Map<number, (() => void)[]>();
  private actor = 0;

  constructor(rows: OwnerRows, promises: PromiseTable) {
    this.rows = rows;
    this.promises = promises;
  }

  /**
   * Returns the local version and state on which a fast-path write with this ballot can build. Returns undefined if the
   * row is large, locked, reserved, promised to a higher ballot or not in memory. Throws `EngineError`.
   */
  baseForDirect(row: RowName, ballot: Version, { isReserved, isBlind }: Wanted): Held<Uint8Array> | undefined {
    const { rows, promises, waiting } = this;
    if (waiting.size > 0 && waiting.has(slotOfRow(row))) return undefined;
    if (rows.lookUpWhole(row) === lookup.MISS || rows.hasSeparateRecords || rows.isLocked) return undefined;
    if (promises.isAbove(row, ballot) || compareVersions(ballot, rows.floor) <= 0) return undefined;
    const reservedFor = promises.reserved(row, rows.held);
    if (reservedFor === 0 ? isReserved : reservedFor !== ballot.actor || this.isBusy(row, ballot)) return undefined;
    if (isBlind) return { version: rows.held, value: undefined };
    return rows.readState() ? { version: rows.held, value: rows.stateRead } : undefined;
  }

  private isBusy(row: RowName, { stamp }: Version): boolean {
    return stamp - this.promises.of(row).stamp < BUSY_ROW_MS * STAMPS_PER_MS;
  }

  /** Promises the ballot and opens the proposal. Requires: nothing was promised or written since `baseForDirect`. */
  promise(row: RowName, ballot: Version): void {
    const slot = slotOfRow(row);
    this.promises.raise(row, ballot);
    this.actor = ballot.actor;
    this.open[slot] = (this.open[slot] as number) + 1;
  }

  /** Closes a proposal, after this node has either accepted or withdrawn it. */
  conclude(slot: number): void {
    const left = (this.open[slot] as number) - 1;
    assert(left >= 0, 'a fast-path proposal must be concluded only once');
    this.open[slot] = left;
    const waiting = left > 0 || this.waiting.size === 0 ? undefined : this.waiting.get(slot);
    if (waiting === undefined) return;
    this.waiting.delete(slot);
    for (const run of waiting) run();
  }

  /** Whether a request with this ballot may have to wait. This is a quick test that does not look at the row. */
  mayHoldBack(slot: number, { actor }: Version): boolean {
    return this.open[slot] !== 0 && actor !== this.actor;
  }

  /**
   * Whether the request must wait. Another node's fast-path write never waits, because its own proposal is open too and
   * the two nodes could deadlock. Requires: the row was looked up last.
   */
  holdsBack(request: OwnerRequest<Uint8Array>): boolean {
    const { row } = request;
    const slot = slotOfRow(row);
    if (request.kind === 'read') return request.isAlone !== true && this.hidden.has(row);
    if (this.open[slot] === 0 || isDirect(request)) return false;
    if (this.promises.isAbove(row, request.ballot)) return false;
    if (speaksForSlot(row)) return true;
    return this.mayHoldBack(slot, request.ballot) && this.promises.reserved(row, this.rows.held) === this.actor;
  }

  /**
   * Calls `run` when the request may proceed: a read when its row is no longer hidden, and any other request when its
   * slot has no open proposal. No new proposal starts in that slot meanwhile. Requires: `holdsBack` returned true.
   */
  wait({ kind, row }: OwnerRequest<Uint8Array>, run: () => void): void {
    if (kind === 'read') {
      this.hidden.whenShown(row, run);
      return;
    }
    const slot = slotOfRow(row);
    const waiting = this.waiting.get(slot);
    if (waiting === undefined) this.waiting.set(slot, [run]);
    else waiting.push(run);
  }
}
