/**
 * Requests that a replica cannot answer in this tick. Each is kept with a copy of its payload, and is handled again
 * from the start when its wait is over. A request can wait for:
 *
 * ```
 * the disk                 a row has to be read, or the engine is delaying writes
 * a newer topology         the request has an epoch in which this node may be a replica of the slot
 * the slot's flush marker  whose ballot must be above every promise in the slot (mark-queue.ts)
 * the slot's journal       to be loaded, to have its pending entry resolved, or to be closed
 * a fast-path write        of this node, which the request would outbid (own-proposals.ts)
 * a batch                  that has claimed its row (claim-table.ts)
 * ```
 *
 * Invariant: the number and size of waiting requests are bounded (waiting-room.ts). A request that would exceed these
 * limits is not deferred.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { lookup, type Store } from '../../engine/store.ts';
import type { Env } from '../../env/env.ts';
import { decodeJournal } from './journal-state.ts';
import type { ReplicaJournals } from './replica-journals.ts';
import { isJournalRow, isMarkRow, isSystemRow, slotOfRow } from '../../keyspace/rows/row-name.ts';
import {
  isDirect,
  type AcceptRequest,
  type ReplicaAnswer,
  type ReplicaRequest,
  type PrepareRequest,
} from '../register/replica-message.ts';
import type { PromiseTable } from '../register/promise-table.ts';
import { MarkQueues } from './mark-queue.ts';
import type { OwnProposals } from './own-proposals.ts';
import type { ReplicaRows } from './replica-rows.ts';
import { type RoomLimits, WaitingRoom } from './waiting-room.ts';
import type { ClaimTable } from './claim-table.ts';
import { compareVersions, equalVersions, maxVersion } from '../../keyspace/versions/version.ts';

type Answered = (answer: ReplicaAnswer<Uint8Array>) => void;

const REFUSED = { kind: 'unable', reason: 'refused' } as const;

/**
 * While the engine delays writes, a replica makes each write wait once, which slows the senders down without running into
 * their timeouts. If the engine asks for a longer delay than this, writes wait until it has caught up.
 */
export const MAX_WRITE_DELAY_MS = 250;

export interface DeferredRequestsOptions {
  readonly timers: Env['timers'];
  readonly store: Store;
  readonly rows: ReplicaRows;
  readonly journals: ReplicaJournals;
  readonly promises: PromiseTable;
  readonly proposals: OwnProposals;
  readonly claims: ClaimTable;
  readonly limits: Partial<RoomLimits> | undefined;
  /** The replica's counters for INFO. */
  readonly counts: { refused: number; fetches: number };
  /** Submits a deferred request to the replica again, as if it had just arrived. */
  ask(request: ReplicaRequest<Uint8Array>, epoch: number, answer: Answered): void;
  /** Converts a storage engine error into the answer for the requester. Rethrows any other error, which is a bug. */
  unableFor(error: unknown): ReplicaAnswer<Uint8Array>;
}

export class DeferredRequests {
  /** One queue of held-back writes for each slot whose flush marker has been promised but not yet written. */
  readonly marks: MarkQueues;
  private readonly options: DeferredRequestsOptions;
  private readonly room: WaitingRoom;
  /** The requests that wait because their topology epoch is newer than this node's. */
  private early: { readonly epoch: number; readonly run: () => void }[] = [];
  /** The write that is being taken up after the engine's delay. */
  private delayed: ReplicaRequest<Uint8Array> | undefined = undefined;
  private readonly life = new Lifetime();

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

  /** Stops the timers. Requests that are still waiting are never answered. */
  close(): void {
    this.life.end();
    this.marks.close();
  }

  // --- waiting: each `for…` method returns false if the caller must still handle the request ---------------------

  /**
   * Defers the request until this node has the topology of the request's epoch. Returns false, without answering, if
   * too many requests are waiting.
   */
  forEpoch(request: ReplicaRequest<Uint8Array>, epoch: number, answer: Answered): boolean {
    const kept = this.room.enter(request);
    if (kept === undefined) return false;
    this.early.push({ epoch, run: () => this.takeUp(kept, epoch, answer) });
    return true;
  }

  /** Resumes the requests that waited for this epoch or an earlier one. */
  takeUpEpoch(epoch: number): void {
    const { early } = this;
    this.early = early.filter((each) => each.epoch > epoch);
    for (const each of early) if (each.epoch <= epoch) each.run();
  }

  /**
   * Defers the request if a flush marker is about to be written to the row's slot. Returns false if the request was not
   * deferred, and the caller must serve it.
   */
  forMark(request: PrepareRequest | AcceptRequest<Uint8Array>, epoch: number, answer: Answered): boolean {
    const queue = this.marks.queueOf(slotOfRow(request.row));
    if (queue === undefined || isMarkRow(request.row)) return false;
    const kept = this.room.enter(request);
    if (kept === undefined) return false;
    queue.push(() => this.takeUp(kept, epoch, answer));
    return true;
  }

  /**
   * Defers a PREPARE or ACCEPT until the fast-path writes that this node has proposed in its slot are decided
   * (own-proposals.ts). Returns false if too many requests are waiting, and the caller then serves it at once.
   */
  forProposals(request: ReplicaRequest<Uint8Array>, epoch: number, answer: Answered): boolean {
    const kept = this.room.enter(request);
    if (kept !== undefined) this.options.proposals.wait(kept, () => this.takeUp(kept, epoch, answer));
    return kept !== undefined;
  }

  /** Defers the request if a claim excludes it. `group` has the same meaning as in `forJournal`. */
  forClaim(
    request: ReplicaRequest<Uint8Array>,
    epoch: number,
    answer: Answered,
    group: { readonly sequence: number } | undefined,
  ): boolean {
    const { claims } = this.options;
    const claim = claims.isEmpty ? undefined : claims.admit(request);
    if (claim === undefined) return false;
    const kept = group === undefined ? this.enterOrRefuse(request, answer) : undefined;
    if (kept !== undefined) claims.wait(claim, () => this.takeUp(kept, epoch, answer));
    return true;
  }

  /**
   * Defers the request if a lease on its slot blocks it. A PREPARE or ACCEPT waits until the lease ends, and a READ
   * waits until the undecided journal entry that writes its row is resolved. Returns false if the caller can serve the
   * request now.
   *
   * A caller that passes `group` wants only an immediate answer. A blocked request is then not deferred, and the caller
   * must submit it again without `group`.
   */
  forJournal(
    request: ReplicaRequest<Uint8Array>,
    epoch: number,
    answer: Answered,
    group: { readonly sequence: number } | undefined,
  ): boolean {
    const { journals, promises } = this.options;
    const { row } = request;
    const slot = slotOfRow(row);
    if (isSystemRow(row) && !(journals.isCovered(slot) && opensJournal(request))) return false;
    if (!journals.learn(slot)) {
      if (group === undefined) this.until(request, epoch, answer, journals.load(slot));
      return true;
    }
    if (journals.isFree(slot)) return false;
    if (request.kind === 'read' && (request.skipsPending === true || !journals.isPending(slot, row))) return false;
    // This replica has promised a higher ballot, so it will refuse the request anyway. The proposer should get the
    // refusal now, instead of waiting for the lease to end.
    if (request.kind !== 'read' && promises.isAbove(row, request.ballot)) return false;
    if (request.kind !== 'read' && this.mustNotEndLease(request)) {
      const { rows } = this.options;
      if (rows.lookUp(row) === lookup.MISS) {
        if (group === undefined) this.fetch(request, epoch, answer);
        return true;
      }
      // If the lease's entries have brought that version meanwhile, the request changes nothing.
      if (request.kind === 'accept' && compareVersions(request.next, rows.held) <= 0) return false;
      answer({ kind: 'conflict', max: maxVersion(journals.idFor(slot), rows.held), held: rows.held });
      return true;
    }
    if (group !== undefined) return true;
    // When this replica defers a write, it asks for the slot's lease to be ended. A fast-path write should not end a
    // lease, so it is refused instead. Its sender then forwards it to the leaseholder.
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
    else
      journals.waitForEnd(slot, waiter, request.kind === 'accept' && request.isEventual !== true && !isJournalRow(row));
    return true;
  }

  /**
   * Whether it is a hint, a read repair, or a write from before the lease. These are what a returning replica gets and
   * sends. A conflict makes the sender of a hint bring the row by a no-op write, which goes through the lease.
   */
  private mustNotEndLease(request: PrepareRequest | AcceptRequest<Uint8Array>): boolean {
    const { row, ballot } = request;
    if (request.kind === 'accept') {
      if (request.isEventual === true || isDirect(request)) return false;
      if (equalVersions(ballot, request.next)) return true;
    }
    return this.options.journals.isBeforeLease(slotOfRow(row), ballot);
  }

  /** Defers the request until the row has been read from disk. */
  fetch(request: ReplicaRequest<Uint8Array>, epoch: number, answer: Answered): void {
    this.options.counts.fetches++;
    this.until(request, epoch, answer, this.options.rows.fetch(request.row));
  }

  /**
   * Defers the write for as long as the engine asks writers to pause. Returns false if it need not wait, or has just
   * waited. `group` has the same meaning as in `forJournal`.
   */
  forEngine(
    request: AcceptRequest<Uint8Array>,
    epoch: number,
    answer: Answered,
    group: { readonly sequence: number } | undefined,
  ): boolean {
    const { timers, store } = this.options;
    const delayMs = store.writeDelayMs;
    if (delayMs <= 0 || (request === this.delayed && delayMs <= MAX_WRITE_DELAY_MS)) return false;
    if (group !== undefined) return true;
    const kept = this.enterOrRefuse(request, answer);
    if (kept === undefined) return true;
    timers.after(Math.min(delayMs, MAX_WRITE_DELAY_MS), () => {
      this.delayed = kept;
      this.takeUp(kept, epoch, answer);
      this.delayed = undefined;
    });
    return true;
  }

  /** Defers the request until `ready` resolves, or refuses it if too many are waiting. */
  until(request: ReplicaRequest<Uint8Array>, epoch: number, answer: Answered, ready: Promise<void>): void {
    const kept = this.enterOrRefuse(request, answer);
    if (kept === undefined) {
      ready.catch(() => undefined);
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

  private enterOrRefuse(request: ReplicaRequest<Uint8Array>, answer: Answered): ReplicaRequest<Uint8Array> | undefined {
    const kept = this.room.enter(request);
    if (kept !== undefined) return kept;
    this.options.counts.refused++;
    answer(REFUSED);
    return undefined;
  }

  private takeUp(kept: ReplicaRequest<Uint8Array>, epoch: number, answer: Answered): void {
    this.room.leave(kept);
    // Drop the request if the replica is closed. The node saves its Merkle trees at shutdown, and a row that was
    // written afterwards would be missing from them.
    if (!this.life.isOver) this.options.ask(kept, epoch, answer);
  }
}

/** Only this conflicts with a wide lease. The closed journals of its slots may be repaired and fenced meanwhile. */
function opensJournal(request: ReplicaRequest<Uint8Array>): boolean {
  return request.kind === 'accept' && isJournalRow(request.row) && decodeJournal(request.value)?.isOpen === true;
}
