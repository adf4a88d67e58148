/**
 * This node's owner as the one that proposes direct changes (coordinator/fast-path.ts). It promises the ballot first, but takes the change
 * only once another owner has. Until then the proposal is *open*, and requests that would outbid it wait: else it could be left with one
 * vote, and nobody could tell what became of it.
 *
 * Only the promise is needed for the safety of a register, and the hidden rows for the order of a series.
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
 * A row whose changes follow each other more closely stays reserved for its coordinator, where they queue: direct ones would collide,
 * which costs as much as ten changes.
 */
const BUSY_ROW_MS = 50;

export interface Wanted {
  /** Only a row that is reserved for this node, which the change ends. */
  readonly isReserved: boolean;
  /** Its version without its state. */
  readonly isBlind: boolean;
}

export class OwnProposals {
  readonly hidden = new HiddenRows();
  private readonly rows: OwnerRows;
  private readonly promises: PromiseTable;
  /** For each slot. */
  private readonly open = new Uint32Array(SLOT_COUNT);
  /** By slot, until it has no open proposal. */
  private readonly waiting = new Map<number, (() => void)[]>();
  private actor = 0;

  constructor(rows: OwnerRows, promises: PromiseTable) {
    this.rows = rows;
    this.promises = promises;
  }

  /** A copy of the row, if it is small and a direct change of it may have this ballot. Throws `EngineError`. */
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

  /** Promises the ballot. Requires: `baseForDirect` gave it, and nothing was promised or written since. */
  promise(row: RowName, ballot: Version): void {
    const slot = slotOfRow(row);
    this.promises.raise(row, ballot);
    this.actor = ballot.actor;
    this.open[slot] = (this.open[slot] as number) + 1;
  }

  /** This node has taken the change, or will not. */
  conclude(slot: number): void {
    const left = (this.open[slot] as number) - 1;
    assert(left >= 0, 'a fast-path proposal must be concluded only once');
    this.open[slot] = left;
    const waiting = left > 0 || this.waiting.size === 0 ? undefined : this.waiting.get(slot);
    if (waiting === undefined) return;
    this.waiting.delete(slot);
    for (const run of waiting) run();
  }

  /** Whether a request with this ballot may have to wait, by what is known without a look at the row. */
  mayHoldBack(slot: number, { actor }: Version): boolean {
    return this.open[slot] !== 0 && actor !== this.actor;
  }

  /** Requires: the row was looked up last. A direct change never waits: its sender's proposal is open too. */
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
   * Calls `run` once a read's row is shown, or the slot of another request has no open proposal; no proposal begins there
   * before. Requires: `holdsBack` the request.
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
