/**
 * An owner of rows: the shell of `acceptor` over this node's engine. Every request may come through `ask`, whichever
 * node sent it, this one included, and whatever it is for (client, hint, read repair, move). `answerNow` and `answerPlain` are
 * shorter ways for those that can be answered at once.
 *
 * ```
 * ask ─▶ epoch and ownership ─▶ owner-rows (look up, fetch) ─▶ acceptor decides ─▶ owner-rows writes ─▶ durable ─▶ answer
 * ```
 *
 * What an owner says besides the rule's own answers:
 * ```
 * stale             the slot's owners have changed since the epoch of the request
 * unable, refused   it knows no document, or by its document it is no owner (a request of a newer epoch waits for its
 *                   document); the engine refuses writes, now or for so long that too many wait
 * unable, amnesia   the row may stand in a damaged table, or its slot is suspect: this owner may have forgotten what it
 *                   took (slot-recovery.ts); or it was just started (roll-call.ts)
 * ```
 *
 * Invariants:
 * - Deciding and writing happen in one turn, on the row as it was looked up in that turn.
 * - No answer that reveals a version leaves before that version is durable.
 * - Nothing is said about a slot that this owner may not answer for (owner-slots.ts).
 * - Each request is answered once, and never taken up again after that.
 * - Before rows are shared with others, every version that this node gave on its own is below what counts as
 *   promised.
 */

import { assert } from '../../util/assert.ts';
import { DamagedError } from '../../cluster/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { isCurrent } from '../../cluster/topology.ts';
import { EngineError, isCorruption } from '../../engine/engine-error.ts';
import { lookup, type Store } from '../../engine/store.ts';
import type { Env } from '../../env/env.ts';
import { Acceptor } from '../register/acceptor.ts';
import type { CellMemory } from '../../keyspace/cells/cell-memory.ts';
import type { RowListener } from '../../keyspace/rows/keyspace-state.ts';
import { DeferredRequests } from './deferred-requests.ts';
import { DurableAnswers, type DurableGroup } from './durable-answers.ts';
import { HeldRows } from './held-rows.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { isMarkRow, slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { OwnerAnswer, OwnerRequest } from '../register/owner-message.ts';
import { ACCEPTED_BYTES, slotOfRequest } from '../register/owner-codec.ts';
import { OwnerJournals } from './owner-journals.ts';
import { MarkApply } from './mark-apply.ts';
import { OwnProposals, type Wanted } from './own-proposals.ts';
import { OwnerRecall } from './owner-recall.ts';
import { OwnerRows } from './owner-rows.ts';
import { OwnerSlots } from './owner-slots.ts';
import { PlainRequests } from './plain-requests.ts';
import { PromiseTable } from '../register/promise-table.ts';
import type { Held } from '../register/register-deps.ts';
import { CopySource } from './copy-source.ts';
import type { RowCopies } from './row-copies.ts';
import { RowRequests } from './row-requests.ts';
import { RowsAhead } from './rows-ahead.ts';
import { wholeState } from '../../keyspace/state/row-whole.ts';
import type { SlotRange } from './slot-list.ts';
import {
  ceilingVersion,
  equalVersions,
  maxVersion,
  ZERO_VERSION,
  type Version,
} from '../../keyspace/versions/version.ts';
import type { RoomLimits } from './waiting-room.ts';

type Answer = OwnerAnswer<Uint8Array>;
export type Answered = (answer: Answer) => void;

export interface OwnerOptions {
  readonly env: Pick<Env, 'timers' | 'log'>;
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly hlc: Hlc;
  /**
   * What counts as promised by earlier processes: the highest version at the clock ceiling that the last one
   * persisted.
   */
  readonly promisedBefore: Version;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isShared' | 'onTopology'>;
  /** What is remembered of collections in cells; the owner keeps it up to date. */
  readonly cells?: CellMemory;
  /** Is told of every row that is written. */
  readonly feed?: RowListener;
  /** Large collections that this node lacks; without it they are always sent whole. */
  readonly copies?: RowCopies;
  /** Writes of earlier processes may have been forgotten: every slot owned at the start is suspect. */
  readonly mayHaveForgotten?: boolean;
  /** It votes only on slots whose other owners were heard since the start: somebody runs a `RollCall`. */
  readonly awaitsOthers?: boolean;
  readonly limits?: Partial<RoomLimits>;
}

const ACCEPTED = { kind: 'accepted' } as const;
const REFUSED = { kind: 'unable', reason: 'refused' } as const;
const AMNESIA = { kind: 'unable', reason: 'amnesia' } as const;

export class Owner {
  private readonly store: Store;
  private readonly hlc: Hlc;
  private readonly view: OwnerOptions['view'];
  private readonly rows: OwnerRows;
  private readonly plain: PlainRequests;
  private readonly promises: PromiseTable;
  private readonly acceptor: Acceptor;
  private readonly marks: MarkApply;
  private readonly answers = new DurableAnswers<Answer>();
  private readonly slots: OwnerSlots;
  readonly recall: OwnerRecall;
  readonly proposals: OwnProposals;
  readonly remembered: HeldRows;
  readonly ahead: RowsAhead;
  /** Rows that change together (journal/). */
  readonly journals: OwnerJournals;
  /** Shows large collections to other nodes. */
  readonly source: CopySource;
  private readonly copies: RowCopies | undefined;
  private isClosed = false;
  /** The answer that `answerNow` is waiting for. */
  private reply: Answer | undefined = undefined;
  private readonly noteReply = (reply: Answer): void => {
    this.reply = reply;
  };
  private readonly deferred: DeferredRequests;
  private readonly requests: RowRequests;
  private readonly stops: (() => void)[];
  /** Since the start. */
  readonly counts = { prepares: 0, accepts: 0, reads: 0, conflicts: 0, stale: 0, refused: 0, amnesia: 0, fetches: 0 };

  constructor(options: OwnerOptions) {
    const { env, store, state, hlc, view } = options;
    this.store = store;
    this.hlc = hlc;
    this.view = view;
    this.promises = new PromiseTable({ promisedBefore: options.promisedBefore });
    this.ahead = new RowsAhead(store, this.promises);
    const newGeneration = (): number => hlc.next();
    const remembered = (this.remembered = new HeldRows(store, this.promises.rows));
    const { cells: memory } = options;
    if (options.feed !== undefined) state.listen(options.feed);
    this.rows = new OwnerRows({ store, state, remembered, newGeneration, memory });
    const proposals = (this.proposals = new OwnProposals(this.rows, this.promises));
    const isCopying = (): boolean => options.copies?.hasAny === true;
    this.plain = new PlainRequests({
      store,
      state,
      promises: this.promises,
      remembered,
      proposals,
      clock: hlc,
      isCopying,
    });
    this.acceptor = new Acceptor({ promises: this.promises, clock: hlc });
    this.marks = new MarkApply({
      timers: env.timers,
      store,
      state,
      promises: this.promises,
      rows: this.rows,
      // Rows of a suspect slot are restored whatever was promised; copies have no vote until they are complete.
      isFilling: (slot) => this.recall.isSuspect(slot) || this.copies?.isBehind(slot) === true,
    });
    this.copies = options.copies;
    const isThere = (slot: number): boolean => this.isThere(slot);
    this.journals = new OwnerJournals({
      timers: env.timers,
      rows: this.rows,
      promises: this.promises,
      copies: this.copies,
      view,
      isThere,
    });
    state.listen(this.journals);
    this.deferred = new DeferredRequests({
      timers: env.timers,
      store,
      rows: this.rows,
      journals: this.journals,
      promises: this.promises,
      proposals,
      limits: options.limits,
      counts: this.counts,
      ask: (request, epoch, answer) => this.ask(request, epoch, answer),
      unableFor: (error) => this.unableFor(error),
    });
    this.requests = new RowRequests({
      store,
      proposals,
      rows: this.rows,
      promises: this.promises,
      acceptor: this.acceptor,
      marks: this.marks,
      journals: this.journals,
      copies: this.copies,
      deferred: this.deferred,
      counts: this.counts,
      votesOn: (slot, epoch) => this.votesOn(slot, epoch),
      give: (sequence, reply, answer, group) => this.give(sequence, reply, answer, group),
    });
    const whenDurable = (sequence: number, run: () => void): void => this.whenDurable(sequence, run);
    this.source = new CopySource({
      timers: env.timers,
      store,
      rows: this.rows,
      deltas: this.copies?.deltas,
      firstNumber: hlc.newest,
      isThere,
      whenDurable,
    });
    this.recall = new OwnerRecall({
      rows: this.rows,
      copies: this.copies,
      marks: this.marks,
      acceptor: this.acceptor,
      isStopped: () => this.isClosed || store.refusal !== undefined,
      isThere,
      whenDurable,
      waits: (row, waiter) => this.journals.waitForRow(row, waiter),
      unableFor: (error) => this.unableFor(error),
    });
    this.slots = new OwnerSlots({
      env,
      store,
      state,
      view,
      recall: this.recall,
      mayHaveForgotten: options.mayHaveForgotten === true && view.topology !== undefined,
      awaitsOthers: options.awaitsOthers === true && view.topology !== undefined,
      onShare: () => this.promises.raiseAll(ceilingVersion(this.hlc.newest)),
      onFollowed: ({ epoch }) => {
        this.copies?.leave((slot) => !this.slots.isReady(slot));
        this.deferred.takeUpEpoch(epoch);
      },
      noteError: (error) => this.unableFor(error),
    });
    this.stops = [
      store.onDurable(() => this.answers.release(store.durableSequence)),
      view.onTopology(() => this.slots.follow()),
    ];
    this.slots.follow();
  }

  isDurable(sequence: number): boolean {
    return sequence <= this.store.durableSequence;
  }

  /** Calls `run` once every record up to this sequence is durable, at once if it is. */
  whenDurable(sequence: number, run: () => void): void {
    if (this.isDurable(sequence)) run();
    else this.hold(sequence, ACCEPTED, run);
  }

  /** Calls `run` once everything that was written until now is durable. */
  whenAllDurable(run: () => void): void {
    this.whenDurable(this.store.lastSequence, run);
  }

  /** Requests that wait for the disk. */
  get waiting(): number {
    return this.deferred.size + this.answers.size;
  }

  /** Slots whose rows are still to be deleted here, since this node no longer owns them. */
  get slotsToDrop(): number {
    return this.slots.slotsToDrop;
  }

  /** Settles once nothing is left to delete. */
  whenIdle(): Promise<void> {
    return this.slots.whenIdle();
  }

  /** Settles when nothing runs in the background any more. Waiting requests are never answered. */
  async close(): Promise<void> {
    this.isClosed = true;
    for (const stop of this.stops) stop();
    this.marks.close();
    this.journals.close();
    this.source.close();
    this.copies?.close();
    this.deferred.close();
    await this.slots.close();
  }

  /** Whether this node owns the slot, now or at the end of a move, and may answer for it. */
  owns(slot: number): boolean {
    return this.isThere(slot) && this.recall.votes(slot);
  }

  /** Whether it is still unknown which slots are suspect. */
  get isUndecided(): boolean {
    return this.slots.isUndecided;
  }

  /** Whether it is being emptied of rows from an earlier ownership. */
  isBlocked(slot: number): boolean {
    return this.slots.isBlocked(slot);
  }

  /** Whether it is owned and emptied of old rows; this node may not vote on it yet. */
  isThere(slot: number): boolean {
    const { topology } = this.view;
    if (topology === undefined) return false;
    if (topology !== this.slots.topology) this.slots.follow();
    return this.slots.isReady(slot);
  }

  /**
   * Handles one request under the one rule, made in this epoch of the topology. `answer` is called once, at once or
   * later. The request's bytes need to be valid only during the call; states in answers are copies.
   */
  ask(request: OwnerRequest<Uint8Array>, epoch: number, answer: Answered): void {
    const refusal = this.refusalOf(request.row, epoch, request.isAlone);
    if (refusal !== undefined) {
      if (refusal !== REFUSED || !this.waitsForEpoch(request, epoch, answer)) answer(refusal);
      return;
    }
    try {
      this.requests.take(request, epoch, answer);
    } catch (error) {
      answer(this.unableFor(error));
    }
  }

  /**
   * As `ask`, but only if the answer is ready at once; undefined: it would have to wait, and nothing was done. The
   * answer may reveal what is not durable yet: it must not leave before `group.sequence`, which this raises, is
   * durable.
   */
  answerNow(request: OwnerRequest<Uint8Array>, epoch: number, group: DurableGroup): Answer | undefined {
    if (isMarkRow(request.row)) return undefined;
    const refusal = this.refusalOf(request.row, epoch);
    if (refusal === REFUSED) return undefined;
    if (refusal !== undefined) return refusal;
    this.reply = undefined;
    try {
      this.requests.take(request, epoch, this.noteReply, group);
    } catch (error) {
      return this.unableFor(error);
    }
    return this.reply;
  }

  /**
   * As `answerNow`, for the request in bytes[start, end), if it is plain (plain-requests.ts): returns the encoded answer.
   * undefined: it is for `answerNow`, and no row was changed.
   */
  answerPlain(
    bytes: Uint8Array,
    start: number,
    end: number,
    epoch: number,
    group: DurableGroup,
  ): Uint8Array | undefined {
    const { plain } = this;
    if (!this.mayAnswerAtOnce(slotOfRequest(bytes, start), epoch)) return undefined;
    const digest = plain.digest(bytes, start, end);
    if (digest !== undefined) this.counts.reads++;
    else if (this.takesWrites && plain.accept(bytes, start, end)) this.counts.accepts++;
    else return undefined;
    if (plain.sequence > group.sequence) group.sequence = plain.sequence;
    return digest ?? ACCEPTED_BYTES;
  }

  /** Whether nothing holds up writes in general. */
  private get takesWrites(): boolean {
    return !this.deferred.isAnyMarkAwaited && this.store.refusal === undefined && this.store.writeDelayMs <= 0;
  }

  /** Whether this node may answer a request of this epoch about the slot, as far as the documents say. */
  private mayAnswerAtOnce(slot: number, epoch: number): boolean {
    const { topology } = this.view;
    if (topology === undefined || topology !== this.slots.topology) return false;
    return this.journals.isFree(slot) && this.votesOn(slot, epoch);
  }

  private votesOn(slot: number, epoch: number): boolean {
    const { topology } = this.view;
    if (topology === undefined || !this.slots.isReady(slot) || !this.recall.votes(slot)) return false;
    return isCurrent(topology, slot, epoch);
  }

  /**
   * A copy of this node's state of the row, a large collection as an empty delta (row-delta.ts); undefined: it is not
   * in memory, or not this node's to tell.
   */
  held(row: RowName): Held<Uint8Array> | undefined {
    const slot = slotOfRow(row);
    // No vote: it counts only beside the version that a quorum has told.
    if (!this.isThere(slot) || this.recall.isSuspect(slot)) return undefined;
    const { rows } = this;
    try {
      if (rows.lookUpWhole(row) === lookup.MISS || !rows.readHere()) return undefined;
    } catch (error) {
      this.unableFor(error);
      return undefined;
    }
    return { version: rows.held, value: rows.stateRead };
  }

  /** As `OwnProposals.baseForDirect`, if this node could take the change now. */
  baseFor(row: RowName, ballot: Version, wanted: Wanted): Held<Uint8Array> | undefined {
    const slot = slotOfRow(row);
    if (!this.takesWrites || !this.owns(slot)) return undefined;
    try {
      const isFree = this.journals.learn(slot) && this.journals.isFree(slot);
      return isFree ? this.proposals.baseForDirect(row, ballot, wanted) : undefined;
    } catch (error) {
      this.unableFor(error);
      return undefined;
    }
  }

  refusesAll(slot: number, ballot: Version): boolean {
    return this.promises.isSlotAbove(slot, ballot);
  }

  /**
   * The sequence that must be durable before anybody may learn that this node accepted this version of the row;
   * undefined: it has another one, or cannot tell.
   */
  acceptedAt(row: RowName, version: Version): number | undefined {
    if (!this.owns(slotOfRow(row))) return undefined;
    const { rows } = this;
    try {
      if (rows.lookUp(row) === lookup.MISS) return undefined;
    } catch (error) {
      this.unableFor(error);
      return undefined;
    }
    return equalVersions(rows.held, version) ? rows.sequence : undefined;
  }

  /** The whole state, made from a delta against this node's copy. Throws `Miss`, `EngineError`. */
  whole(row: RowName, state: Uint8Array): Uint8Array {
    return wholeState(this.store, row, state);
  }

  /** The highest promise for any row of these slots, for a move. */
  highestPromise(slots: readonly SlotRange[]): Version {
    let highest = ZERO_VERSION;
    for (const { from, end } of slots) {
      for (let slot = from; slot < end; slot++) highest = maxVersion(highest, this.promises.highestIn(slot));
    }
    return highest;
  }

  /** Promises at least this version for every row of these slots. False: it cannot yet; nothing is promised. */
  raisePromises(slots: readonly SlotRange[], version: Version): boolean {
    for (const { from, end } of slots) {
      for (let slot = from; slot < end; slot++) if (!this.isThere(slot)) return false;
    }
    return this.refuseUpTo(slots, version);
  }

  /** As `raisePromises`, for slots that this node may not own yet: it may get them later. */
  refuseUpTo(slots: readonly SlotRange[], version: Version): boolean {
    if (!this.hlc.observe(version.stamp)) return false;
    for (const { from, end } of slots) {
      for (let slot = from; slot < end; slot++) this.promises.raiseSlot(slot, version);
    }
    return true;
  }

  // --- requests ----------------------------------------------------------------------------------------------------

  private refusalOf(row: RowName, epoch: number, isAlone = false): Answer | undefined {
    const { topology } = this.view;
    if (topology === undefined) return REFUSED;
    if (topology !== this.slots.topology) this.slots.follow();
    const slot = slotOfRow(row);
    if (slot >= topology.slots.length) return REFUSED;
    if (!isCurrent(topology, slot, epoch)) {
      this.counts.stale++;
      return { kind: 'stale', epoch: topology.epoch };
    }
    if (this.slots.isReady(slot)) {
      if (this.recall.votes(slot)) return undefined;
      if (this.recall.isSuspect(slot)) this.counts.amnesia++;
      else if (isAlone) return undefined;
      return AMNESIA;
    }
    this.counts.refused++;
    return REFUSED;
  }

  /** Whether the request waits for the document of its epoch, by which this node may own the slot. */
  private waitsForEpoch(request: OwnerRequest<Uint8Array>, epoch: number, answer: Answered): boolean {
    const { topology } = this.slots;
    if (topology === undefined || epoch <= topology.epoch) return false;
    return !this.slots.isOwned(slotOfRow(request.row)) && this.deferred.forEpoch(request, epoch, answer);
  }

  /** Answers once this sequence is durable; with a group at once, and the group waits. */
  private give(sequence: number, reply: Answer, answer: Answered, group?: DurableGroup): void {
    if (group !== undefined) {
      if (sequence > group.sequence) group.sequence = sequence;
      answer(reply);
    } else if (this.isDurable(sequence)) answer(reply);
    else this.hold(sequence, reply, answer);
  }

  private hold(sequence: number, reply: Answer, answer: Answered): void {
    assert(sequence <= this.store.lastSequence, 'an answer must wait only for a record that has been written');
    this.answers.hold(sequence, reply, answer);
  }

  /** Fetches what is needed to look the row up. */
  async load(row: RowName): Promise<void> {
    const { rows } = this;
    while (rows.lookUpWhole(row) === lookup.MISS || !rows.readHere()) await rows.fetch(row);
  }

  /** The answer for an error of the engine, or for a damaged request. Rethrows what is a bug. */
  private unableFor(error: unknown): Answer {
    if (isCorruption(error)) {
      this.counts.amnesia++;
      return AMNESIA;
    }
    if (error instanceof EngineError || error instanceof DamagedError) {
      this.counts.refused++;
      return REFUSED;
    }
    throw error;
  }
}
