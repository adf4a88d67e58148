/**
 * Serves an ACCEPT. The acceptor rule (register/acceptor.ts) decides it, and this file adds the three cases that the
 * rule does not cover: a flush marker deletes the rows of its slot (mark-apply.ts), a journal entry changes many rows
 * (replica-journals.ts), and a delta may need earlier deltas or a copy of its base (row-copies.ts).
 *
 * Requires: the caller has looked up the request's row in this tick (`ReplicaRows.lookUp`).
 */

import { pooledCopy } from '../../util/bytes.ts';
import type { Store } from '../../engine/store.ts';
import { lookup } from '../../engine/store.ts';
import type { EventualTimes } from './eventual-times.ts';
import { decodeJournal } from './journal-state.ts';
import type { ReplicaJournals } from './replica-journals.ts';
import type { Acceptor, AcceptVerdict } from '../register/acceptor.ts';
import { isInSystem, isJournalRow, isMarkRow, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { AcceptRequest, ReplicaAnswer } from '../register/replica-message.ts';
import type { PromiseTable } from '../register/promise-table.ts';
import { compareVersions, equalVersions, ZERO_VERSION, type Version } from '../../keyspace/versions/version.ts';
import type { DeferredRequests } from './deferred-requests.ts';
import type { DurableGroup } from './durable-answers.ts';
import type { MarkApply } from './mark-apply.ts';
import type { ReplicaRows } from './replica-rows.ts';
import type { RowCopies } from './row-copies.ts';
import { decodeRowState, type RowState } from '../../keyspace/state/row-state.ts';

type Answered = (answer: ReplicaAnswer<Uint8Array>) => void;

/** The locked state of a small value is no larger, nor is the delta of a pop. */
const SMALL_STATE_BYTES = 4_096;

const ACCEPTED = { kind: 'accepted' } as const;
const NEED = { kind: 'need' } as const;
const REFUSED = { kind: 'unable', reason: 'refused' } as const;

export interface AcceptRequestsOptions {
  readonly store: Store;
  readonly rows: ReplicaRows;
  readonly promises: PromiseTable;
  readonly acceptor: Acceptor;
  readonly marks: MarkApply;
  readonly journals: ReplicaJournals;
  readonly eventualTimes: EventualTimes;
  readonly copies: RowCopies | undefined;
  readonly deferred: DeferredRequests;
  /** Counters since the process started. */
  readonly counts: { refused: number; accepts: number; conflicts: number };
  /** Whether too many replicas of the slot are full for it to take more data (cluster/full-members.ts). */
  readonly isClosed: (slot: number) => boolean;
  /** Whether this node may vote on the slot for a request that was made in the topology epoch `epoch`. */
  votesOn(slot: number, epoch: number): boolean;
  /**
   * Passes `reply` to `answer` once the WAL is durable up to `sequence`. A caller that sends several answers together
   * passes `group`, and waits for the WAL itself. The reply is then passed at once, and `group.sequence` is raised to
   * `sequence`.
   */
  readonly give: (sequence: number, reply: ReplicaAnswer<Uint8Array>, answer: Answered, group?: DurableGroup) => void;
}

export class AcceptRequests {
  private readonly options: AcceptRequestsOptions;

  constructor(options: AcceptRequestsOptions) {
    this.options = options;
  }

  /** Whether a write of the row is likely to be accepted. In a closed slot, clients can only delete. */
  mayTake(row: RowName): boolean {
    const { store, isClosed } = this.options;
    return store.refusal === undefined || (store.takesOnlyDeletions && isClosed(slotOfRow(row)));
  }

  /**
   * Whether the write is worth the last of a full disk. A deletion may need a lock or a record in the system database,
   * but the repair of the keys that this replica lacks would use that space up.
   */
  private servesDeleting({ row, value }: AcceptRequest<Uint8Array>): boolean {
    if (value === undefined || isMarkRow(row)) return true;
    if (isInSystem(row)) return this.mayTake(row);
    const isSmallChange = value.length <= SMALL_STATE_BYTES && this.options.rows.counted;
    return decodeRowState(value).type === rowType.DELETED || (isSmallChange && this.mayTake(row));
  }

  /**
   * Serves an ACCEPT, or defers it if it has to wait. A caller that passes `group` wants only an immediate answer (see
   * `Replica.answerNow`), so a request that has to wait is then neither answered nor deferred.
   */
  take(request: AcceptRequest<Uint8Array>, epoch: number, answer: Answered, group?: DurableGroup): void {
    const { store, rows, copies, deferred, counts, acceptor, marks } = this.options;
    if (store.refusal !== undefined && !(store.takesOnlyDeletions && this.servesDeleting(request))) {
      counts.refused++;
      answer(REFUSED);
      return;
    }
    if (deferred.forEngine(request, epoch, answer, group)) return;
    const { row, ballot, value, builtOn } = request;
    if (request.isEventual === true) this.options.eventualTimes.note(slotOfRow(row));
    // The state is decoded before the acceptor runs, so that a malformed request fails without changing the row's
    // promise.
    const state = value === undefined ? undefined : decodeRowState(value);
    if (isJournalRow(row) && !this.isJournalReady(request, state, epoch, answer, group)) return;
    const isMark = isMarkRow(row);
    if (isMark && !marks.prepare(slotOfRow(row), state)) {
      deferred.until(request, epoch, answer, marks.load());
      return;
    }
    counts.accepts++;
    const base = state?.cells?.base;
    if (base !== undefined) copies?.note(row, ballot, value as Uint8Array);
    const isBaseLost = base !== undefined && equalVersions(base, rows.floor) && !rows.takesDelta();
    const refusal = builtOn === undefined ? undefined : acceptor.refuseDirect(row, ballot, builtOn, rows.held);
    const verdict = refusal ?? (isBaseLost ? NEED : this.decide(request, base));
    switch (verdict.kind) {
      case 'need':
        this.acceptCopied(request, state as RowState, epoch, answer, group);
        break;
      case 'apply':
        this.options.give(this.apply(isMark, request, state), ACCEPTED, answer, group);
        if (isMark) deferred.marks.end(slotOfRow(row));
        break;
      case 'repeat':
        this.options.give(rows.sequence, ACCEPTED, answer, group);
        break;
      case 'conflict':
        counts.conflicts++;
        answer(verdict);
        break;
      default:
        answer(verdict);
    }
  }

  private decide({ row, ballot, next, value }: AcceptRequest<Uint8Array>, base: Version | undefined): AcceptVerdict {
    const { acceptor, journals, rows } = this.options;
    const staysClosed = isJournalRow(row) && journals.isFree(slotOfRow(row)) && decodeJournal(value)?.isOpen !== true;
    if (staysClosed) return acceptor.acceptAlone(row, ballot, next, rows.floor);
    return acceptor.accept(row, ballot, next, rows.floor, base);
  }

  /** Serves an ACCEPT of a claimed row, which waits for nothing. Returns undefined if the row is not in memory. */
  takeClaimed(request: AcceptRequest<Uint8Array>, group: DurableGroup): boolean | undefined {
    const { store, rows, copies, counts, acceptor } = this.options;
    const { row, ballot } = request;
    const value = request.value as Uint8Array;
    const state = decodeRowState(value);
    const base = state.cells?.base;
    if (store.refusal !== undefined) return false;
    if (base !== undefined) copies?.note(row, ballot, value);
    if (rows.lookUp(row) === lookup.MISS) return undefined;
    if (base !== undefined && !rows.takesDelta()) return false;
    counts.accepts++;
    if (acceptor.accept(row, ballot, ballot, rows.floor, base).kind !== 'apply') return false;
    group.sequence = Math.max(group.sequence, this.apply(false, request, state));
    return true;
  }

  /**
   * Serves an ACCEPT that carries a delta (a change to a large collection) against a base version that this replica
   * does not have. The replica rebuilds the base from earlier deltas in its delta log, or uses a copy of the collection
   * that it has fetched. If it can do neither, it answers NEED, which asks the sender for the whole row.
   */
  private acceptCopied(
    request: AcceptRequest<Uint8Array>,
    state: RowState,
    epoch: number,
    answer: Answered,
    group?: DurableGroup,
  ): void {
    const { rows, copies } = this.options;
    const { row, ballot, next, value } = request;
    const { held } = rows;
    const base = state.cells?.base as Version;
    const way = copies?.wayTo(row, rows.isInCells ? held : undefined, base, ballot);
    if (way === undefined) {
      // The answer NEED asks the sender for the whole row. The sender will not send it if the collection is too large
      // for one message, or if the request only announced a version without its data (`Coordinator.deliverName`). In
      // those two cases this replica fetches the data itself. Missed deltas can be applied only to a row that is stored
      // in cells, so for any other row the replica reports no version and gets all elements.
      const have = rows.isInCells ? held : ZERO_VERSION;
      if (copies?.isCopied(value) === true || equalVersions(base, ballot))
        copies?.missed(row, have, value as Uint8Array);
      answer(NEED);
      return;
    }
    // `copies.wayTo` may have written to the store, which invalidates the earlier lookup of the row.
    if (rows.lookUp(row) === lookup.MISS) {
      if (group === undefined) this.options.deferred.fetch(request, epoch, answer);
      return;
    }
    const verdict = this.options.acceptor.accept(row, ballot, next, rows.floor);
    if (verdict.kind !== 'apply') {
      answer(verdict.kind === 'repeat' ? ACCEPTED : verdict);
      return;
    }
    const record = copies?.recordOf(row, ballot, value as Uint8Array);
    const sequence = rows.apply(ballot, state, record, way);
    copies?.taken(row);
    this.options.give(sequence, ACCEPTED, answer, group);
  }

  private apply(isMark: boolean, request: AcceptRequest<Uint8Array>, state: RowState | undefined): number {
    const { row, ballot, value } = request;
    const { rows, marks, journals, copies } = this.options;
    if (isMark) return marks.apply(ballot, state);
    if (isJournalRow(row)) {
      const sequence = journals.writing(() => rows.apply(ballot, state));
      // `journals.follow` keeps a reference to the bytes, so it gets a copy: the request's buffer is reused after the
      // answer.
      journals.follow(slotOfRow(row), value === undefined ? undefined : decodeJournal(pooledCopy(value)));
      return sequence;
    }
    copies?.taken(row);
    const record = state?.cells === undefined ? undefined : copies?.recordOf(row, ballot, value as Uint8Array);
    return rows.apply(ballot, state, record);
  }

  /**
   * Whether an ACCEPT of a lease's journal can be passed to the Paxos acceptor now. If this replica cannot take the
   * journal's state, for example because it lacks the base version of a delta in the entry, the method answers NEED. If
   * the request must wait, the method defers it, unless the caller passed `group` and so wants only an immediate
   * answer.
   */
  private isJournalReady(
    request: AcceptRequest<Uint8Array>,
    state: RowState | undefined,
    epoch: number,
    answer: Answered,
    group: DurableGroup | undefined,
  ): boolean {
    const { rows, journals, deferred, promises } = this.options;
    const { row, ballot, value } = request;
    const slot = slotOfRow(row);
    if (state === undefined || promises.isAbove(row, ballot) || compareVersions(ballot, rows.floor) <= 0) return true;
    const journal = decodeJournal(value);
    const blocker = journals.learn(slot)
      ? journals.prepare(slot, journal, (each) => this.options.votesOn(each, epoch))
      : journals.load(slot);
    if (blocker === 'lacking') {
      if (journal !== undefined) journals.refused(slot, journal, compareVersions(state.modified, ballot) < 0);
      // After NEED, the proposer would keep asking a new replica, which may only have to copy a collection.
      answer(journal !== undefined && journals.isOvertaken(journal) ? REFUSED : NEED);
    } else if (blocker === undefined) {
      if (rows.lookUp(row) !== lookup.MISS) return true;
      if (group === undefined) deferred.fetch(request, epoch, answer);
    } else if (group === undefined) deferred.until(request, epoch, answer, blocker);
    return false;
  }
}
