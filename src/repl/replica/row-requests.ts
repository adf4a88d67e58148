/**
 * Serves a PREPARE, ACCEPT or READ that the replica has admitted (replica.ts). The row is looked up, and the request is
 * either answered in this tick or deferred (deferred-requests.ts). ACCEPTs continue in accept-requests.ts.
 */

import { lookup, type Lookup } from '../../engine/store.ts';
import { isJournalRow, isMarkRow, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { MAX_STATE_BYTES } from '../../keyspace/state/row-state.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import type { ReplicaAnswer, ReplicaRequest, PrepareRequest, ReadRequest } from '../register/replica-message.ts';
import { AcceptRequests, type AcceptRequestsOptions } from './accept-requests.ts';
import type { DurableGroup } from './durable-answers.ts';
import type { OwnProposals } from './own-proposals.ts';

type Answered = (answer: ReplicaAnswer<Uint8Array>) => void;

const REFUSED = { kind: 'unable', reason: 'refused' } as const;

export interface RowRequestsOptions extends AcceptRequestsOptions {
  readonly proposals: OwnProposals;
  readonly counts: AcceptRequestsOptions['counts'] & { prepares: number; reads: number };
  isOwn(ballot: Version): boolean;
}

export class RowRequests {
  private readonly options: RowRequestsOptions;
  readonly accepts: AcceptRequests;

  constructor(options: RowRequestsOptions) {
    this.options = options;
    this.accepts = new AcceptRequests(options);
  }

  /**
   * Serves a PREPARE, ACCEPT or READ. Normally a request that has to wait is deferred, and an answer is held back until
   * the data that it reveals is durable. A caller that passes `group` wants only an immediate answer and waits for
   * durability itself (see `Replica.answerNow`). A request that has to wait is then left unanswered.
   */
  take(request: ReplicaRequest<Uint8Array>, epoch: number, answer: Answered, group?: DurableGroup): void {
    const { rows, journals, proposals, deferred } = this.options;
    if (!journals.isFree(slotOfRow(request.row)) && deferred.forJournal(request, epoch, answer, group)) return;
    if (deferred.forClaim(request, epoch, answer, group)) return;
    // If this node proposes the write itself, it has usually just looked the row up, and the ACCEPT can reuse that
    // lookup.
    const isLookedUp = request.kind === 'accept' && rows.isLookedUp(request.row);
    if (!isLookedUp && this.lookUp(request) === lookup.MISS) {
      if (group === undefined) deferred.fetch(request, epoch, answer);
      return;
    }
    if (proposals.holdsBack(request) && (group !== undefined || deferred.forProposals(request, epoch, answer))) return;
    if (deferred.isAnyMarkAwaited && request.kind !== 'read') {
      if (group !== undefined || deferred.forMark(request, epoch, answer)) return;
    }
    switch (request.kind) {
      case 'prepare':
        this.prepare(request, epoch, answer, group);
        break;
      case 'accept':
        this.accepts.take(request, epoch, answer, group);
        break;
      case 'read':
        this.read(request, epoch, answer, group);
        break;
    }
  }

  private lookUp(request: ReplicaRequest<Uint8Array>): Lookup {
    const { rows } = this.options;
    const isWhole = request.kind === 'read' && !request.digest;
    return isWhole ? rows.lookUpWhole(request.row) : rows.lookUp(request.row);
  }

  private prepare(request: PrepareRequest, epoch: number, answer: Answered, group?: DurableGroup): void {
    const { rows, acceptor, journals, copies, deferred, counts, give } = this.options;
    const same = equalVersions(rows.held, request.have);
    // This node's proposer reads the elements of a large collection from the store, so they need not be packed.
    if (!same && !rows.readToSend(this.options.isOwn(request.ballot) ? 0 : (copies?.resendLimit ?? Infinity))) {
      if (group === undefined) deferred.fetch(request, epoch, answer);
      return;
    }
    // Refuse the PREPARE if this replica could not accept the write. If it refused only the ACCEPT, the proposer might
    // not know whether the write took effect.
    const abstains = isJournalRow(request.row) && journals.abstaining.has(slotOfRow(request.row));
    if (!this.accepts.mayTake(request.row) || abstains) {
      counts.refused++;
      answer(REFUSED);
      return;
    }
    counts.prepares++;
    const verdict = acceptor.prepare(request.row, request.ballot, rows.floor);
    if (verdict.kind !== 'promise') {
      if (verdict.kind === 'conflict') counts.conflicts++;
      answer(verdict);
      return;
    }
    if (isMarkRow(request.row)) {
      deferred.marks.begin(slotOfRow(request.row));
      this.options.marks.promised(slotOfRow(request.row), request.ballot);
    }
    const value = same ? undefined : rows.stateRead;
    give(rows.sequence, { kind: 'promised', version: rows.held, value }, answer, group);
  }

  private read(request: ReadRequest, epoch: number, answer: Answered, group?: DurableGroup): void {
    const { rows, deferred, counts, give } = this.options;
    if (!request.digest && !(request.byReference === true ? rows.readHere() : rows.readToSend(MAX_STATE_BYTES))) {
      if (group === undefined) deferred.fetch(request, epoch, answer);
      return;
    }
    counts.reads++;
    const value = request.digest ? undefined : rows.stateRead;
    give(rows.sequence, { kind: 'held', version: rows.held, value }, answer, group);
  }
}
