/**
 * Requests that an owner cannot answer in this turn. Each is kept, with a copy of its state, and handled again from the
 * start when what it waits for has happened:
 *
 * ```
 * the disk                            a row to be read, a write that the engine wants later
 * the topology document of its epoch  by which this node may own the slot
 * the slot's flush mark               its ballot must be above every promise of the slot (mark-queue.ts)
 * the slot's journal                  to be read, to move on, or to be closed
 * this node's own direct change       which it would outbid, or which hides its row (own-proposals.ts)
 * ```
 *
 * Invariants: their number and bytes are bounded (waiting-room.ts); those that find no room are refused for now.
 */

import type { Store } from '../../engine/store.ts';
import { sleep, type Env } from '../../env/env.ts';
import type { OwnerJournals } from './owner-journals.ts';
import { isJournalRow, isMarkRow, isSystemRow, slotOfRow } from '../../keyspace/rows/row-name.ts';
import {
  isDirect,
  type AcceptRequest,
  type OwnerAnswer,
  type OwnerRequest,
  type PrepareRequest,
} from '../register/owner-message.ts';
import type { PromiseTable } from '../register/promise-table.ts';
import { MarkQueues } from './mark-queue.ts';
import type { OwnProposals } from './own-proposals.ts';
import type { OwnerRows } from './owner-rows.ts';
import { type RoomLimits, WaitingRoom } from './waiting-room.ts';

type Answered = (answer: OwnerAnswer<Uint8Array>) => void;

const REFUSED = { kind: 'unable', reason: 'refused' } as const;

export interface DeferredRequestsOptions {
  readonly timers: Env['timers'];
  readonly store: Store;
  readonly rows: OwnerRows;
  readonly journals: OwnerJournals;
  readonly promises: PromiseTable;
  readonly proposals: OwnProposals;
  readonly limits: Partial<RoomLimits> | undefined;
  /** Since the start. */
  readonly counts: { refused: number; fetches: number };
  /** Handles a request from the start. */
  ask(request: OwnerRequest<Uint8Array>, epoch: number, answer: Answered): void;
  /** The answer for an error of the engine; rethrows what is a bug. */
  unableFor(error: unknown): OwnerAnswer<Uint8Array>;
}

export class DeferredRequests {
  /** Slots whose flush mark is promised, but not set. */
  readonly marks: MarkQueues;
  private readonly options: DeferredRequestsOptions;
  private readonly room: WaitingRoom;
  /** Requests of epochs that are not known here yet. */
  private early: { readonly epoch: number; readonly run: () => void }[] = [];

  constructor(options: DeferredRequestsOptions) {
    this.options = options;
    this.room = new WaitingRoom(options.limits);
    this.marks = new MarkQueues(options.timers);
  }

  get size(): number {
    return this.room.size;
  }

  get isAnyMarkAwaited(): boolean {
    return this.marks.isOn;
  }

  /** Waiting requests are never answered. */
  close(): void {
    this.marks.close();
  }

  // --- what they wait for: each returns whether the request waits, or was refused --------------------------------------

  /** The document of the request's epoch. */
  forEpoch(request: OwnerRequest<Uint8Array>, epoch: number, answer: Answered): boolean {
    const kept = this.room.enter(request);
    if (kept === undefined) return false;
    this.early.push({ epoch, run: () => this.takeUp(kept, epoch, answer) });
    return true;
  }

  /** The document of this epoch is known. */
  takeUpEpoch(epoch: number): void {
    const { early } = this;
    this.early = early.filter((each) => each.epoch > epoch);
    for (const each of early) if (each.epoch <= epoch) each.run();
  }

  /** The flush mark of the row's slot, if one is on its way. */
  forMark(request: PrepareRequest | AcceptRequest<Uint8Array>, epoch: number, answer: Answered): boolean {
    const queue = this.marks.queueOf(slotOfRow(request.row));
    if (queue === undefined || isMarkRow(request.row)) return false;
    const kept = this.room.enter(request);
    if (kept === undefined) return false;
    queue.push(() => this.takeUp(kept, epoch, answer));
    return true;
  }

  /** The open proposals of the row's slot, or that which hides the row from a read. */
  forProposals(request: OwnerRequest<Uint8Array>, epoch: number, answer: Answered): boolean {
    const kept = this.room.enter(request);
    if (kept !== undefined) this.options.proposals.wait(kept, () => this.takeUp(kept, epoch, answer));
    else if (request.kind === 'read') answer(REFUSED);
    else return false;
    return true;
  }

  /** The slot's journal. With a `group` the request is not kept: its sender asks again. */
  forJournal(
    request: OwnerRequest<Uint8Array>,
    epoch: number,
    answer: Answered,
    group: { readonly sequence: number } | undefined,
  ): boolean {
    const { journals, promises } = this.options;
    const { row } = request;
    const slot = slotOfRow(row);
    if (isSystemRow(row) && !(isJournalRow(row) && journals.isCovered(slot))) return false;
    if (!journals.learn(slot)) {
      if (group === undefined) this.until(request, epoch, answer, journals.load(slot));
      return true;
    }
    if (journals.isFree(slot)) return false;
    if (request.kind === 'read' && (request.skipsPending === true || !journals.isPending(slot, row))) return false;
    // It will be refused in any case: whoever asks must not wait for that.
    if (request.kind !== 'read' && promises.isAbove(row, request.ballot)) return false;
    if (group !== undefined) return true;
    // A direct change is no reason to close the journal: it goes to its writer instead.
    const kept = isDirect(request) ? undefined : this.room.enter(request);
    if (kept === undefined) {
      answer(REFUSED);
      return true;
    }
    const giveUp = (): void => {
      this.room.leave(kept);
      answer(REFUSED);
    };
    const waiter = { again: () => this.takeUp(kept, epoch, answer), giveUp };
    if (request.kind === 'read') journals.waitForRows(slot, waiter);
    else journals.waitForEnd(slot, waiter, request.kind === 'accept' && request.isEventual !== true);
    return true;
  }

  /** The row's records, from the disk. */
  fetch(request: OwnerRequest<Uint8Array>, epoch: number, answer: Answered): void {
    this.options.counts.fetches++;
    this.until(request, epoch, answer, this.options.rows.fetch(request.row));
  }

  /** The engine, which asks writers to slow down. */
  untilWritable(request: AcceptRequest<Uint8Array>, epoch: number, answer: Answered): void {
    const { timers, store } = this.options;
    this.until(request, epoch, answer, sleep(timers, store.writeDelayMs));
  }

  until(request: OwnerRequest<Uint8Array>, epoch: number, answer: Answered, ready: Promise<void>): void {
    const kept = this.room.enter(request);
    if (kept === undefined) {
      this.options.counts.refused++;
      ready.catch(() => undefined);
      answer(REFUSED);
      return;
    }
    ready.then(
      () => this.takeUp(kept, epoch, answer),
      (error: unknown) => {
        this.room.leave(kept);
        answer(this.options.unableFor(error));
      },
    );
  }

  private takeUp(kept: OwnerRequest<Uint8Array>, epoch: number, answer: Answered): void {
    this.room.leave(kept);
    this.options.ask(kept, epoch, answer);
  }
}
