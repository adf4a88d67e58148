/**
 * How an owner takes an ACCEPT: the rule of acceptor.ts, and what the rule does not know of. A flush mark hides the rows of
 * its slot (mark-apply.ts), a journal's state changes many of them (journal/), and a delta may need the changes that lead to
 * its base, or a copy of it (row-copies.ts).
 *
 * Requires: the row was looked up in this turn (owner-rows.ts).
 */

import { pooledCopy } from '../../util/bytes.ts';
import type { Store } from '../../engine/store.ts';
import { lookup } from '../../engine/store.ts';
import { decodeJournal } from './journal-state.ts';
import type { OwnerJournals } from './owner-journals.ts';
import type { Acceptor } from '../register/acceptor.ts';
import { isJournalRow, isMarkRow, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, OwnerAnswer } from '../register/owner-message.ts';
import type { PromiseTable } from '../register/promise-table.ts';
import { compareVersions, equalVersions, ZERO_VERSION, type Version } from '../../keyspace/versions/version.ts';
import type { DeferredRequests } from './deferred-requests.ts';
import type { DurableGroup } from './durable-answers.ts';
import type { MarkApply } from './mark-apply.ts';
import type { OwnerRows } from './owner-rows.ts';
import type { RowCopies } from './row-copies.ts';
import { decodeRowState, type RowState } from '../../keyspace/state/row-state.ts';

type Answered = (answer: OwnerAnswer<Uint8Array>) => void;

const ACCEPTED = { kind: 'accepted' } as const;
const NEED = { kind: 'need' } as const;
const REFUSED = { kind: 'unable', reason: 'refused' } as const;

export interface AcceptRequestsOptions {
  readonly store: Store;
  readonly rows: OwnerRows;
  readonly promises: PromiseTable;
  readonly acceptor: Acceptor;
  readonly marks: MarkApply;
  readonly journals: OwnerJournals;
  readonly copies: RowCopies | undefined;
  readonly deferred: DeferredRequests;
  /** Since the start. */
  readonly counts: { refused: number; accepts: number; conflicts: number };
  /** Whether this node may vote on the slot in a request of this epoch. */
  votesOn(slot: number, epoch: number): boolean;
  /** Answers once this sequence is durable; with a group at once, and the group waits. */
  readonly give: (sequence: number, reply: OwnerAnswer<Uint8Array>, answer: Answered, group?: DurableGroup) => void;
}

export class AcceptRequests {
  private readonly options: AcceptRequestsOptions;

  constructor(options: AcceptRequestsOptions) {
    this.options = options;
  }

  /** `group`: as in `Owner.answerNow`; then nothing waits. */
  take(request: AcceptRequest<Uint8Array>, epoch: number, answer: Answered, group?: DurableGroup): void {
    const { store, rows, copies, deferred, counts, acceptor, marks } = this.options;
    if (store.refusal !== undefined) {
      counts.refused++;
      answer(REFUSED);
      return;
    }
    if (store.writeDelayMs > 0) {
      if (group === undefined) deferred.untilWritable(request, epoch, answer);
      return;
    }
    const { row, ballot, next, value, builtOn } = request;
    // A damaged state is refused before anything is decided.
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
    const verdict = refusal ?? (isBaseLost ? NEED : acceptor.accept(row, ballot, next, rows.floor, base));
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

  /**
   * Applies a delta whose base this owner does not hold: after the changes that lead there, or to a copy of the base, if
   * there is either.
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
      // Whoever names a version only, without changes, does not send it whole (Coordinator.deliverName).
      // Changes can only be applied to cells.
      const have = rows.isInCells ? held : ZERO_VERSION;
      if (copies?.isCopied(value) === true || equalVersions(base, ballot)) copies?.missed(row, have, base);
      answer(NEED);
      return;
    }
    // The copy may have been written to since the row was looked up.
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
      // The request's bytes are gone when it has been answered.
      journals.follow(slotOfRow(row), value === undefined ? undefined : decodeJournal(pooledCopy(value)));
      return sequence;
    }
    copies?.taken(row);
    const record = state?.cells === undefined ? undefined : copies?.recordOf(row, ballot, value as Uint8Array);
    return rows.apply(ballot, state, record);
  }

  /** Whether a state of a slot's journal can be taken in this turn; else the request was dealt with. */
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
      answer(NEED);
    } else if (blocker === undefined) {
      if (rows.lookUp(row) !== lookup.MISS) return true;
      if (group === undefined) deferred.fetch(request, epoch, answer);
    } else if (group === undefined) deferred.until(request, epoch, answer, blocker);
    return false;
  }
}
