/**
 * A replica: the shell that runs the acceptor rule (register/acceptor.ts) over this node's storage engine. This file
 * assembles the parts of the folder and decides whether the node may answer a request at all. Admitted requests
 * continue in row-requests.ts.
 *
 * `ask` takes any request, from this node or another, whether it is for a client, a hint, read repair or a slot move.
 * `answerNow` and `answerPlain` are shortcuts for requests that can be answered at once.
 *
 * ```
 * ask ─▶ check epoch and ownership ─▶ look the row up ─▶ acceptor decides ─▶ write ─▶ wait until durable ─▶ answer
 * ```
 *
 * Besides the acceptor's answers, a replica may give these:
 * ```
 * stale             the slot's replicas have changed since the request's epoch
 * unable, refused   the node has no topology or does not own the slot (a request from a newer epoch waits for that
 *                   topology); or the engine refuses writes, or has delayed so many that no more can wait
 * unable, amnesia   the node may have lost writes: the row may be in a damaged SSTable, the slot is recovering
 *                   (recovery/slot-recovery.ts), or the roll call after a start is not over (recovery/roll-call.ts)
 * ```
 *
 * Invariants:
 * - The lookup, the decision and the write of a row happen in one tick.
 * - An answer that reveals a version is sent only after that version is durable.
 * - The replica reveals nothing about a slot that it may not serve (replica-slots.ts).
 * - The replica answers each request once, and does not run it again afterwards.
 * - When a standalone node joins a cluster, it raises its promises above every version that it has written.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { assert } from '../../util/assert.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { isCurrent, type SlotEntry } from '../../cluster/topology.ts';
import { isCorruption, isStorageError } from '../../engine/engine-error.ts';
import { lookup, type Store, syncStore } from '../../engine/store.ts';
import type { Env } from '../../env/env.ts';
import { Acceptor } from '../register/acceptor.ts';
import type { CellMemory } from '../../keyspace/cells/cell-memory.ts';
import type { RowListener } from '../../keyspace/rows/keyspace-state.ts';
import { memberWithActor } from '../register/actors.ts';
import { DeferredRequests, MAX_WRITE_DELAY_MS } from './deferred-requests.ts';
import { DurableAnswers, type DurableGroup } from './durable-answers.ts';
import { HeldRows } from './held-rows.ts';
import { type Hlc, MAX_AHEAD_MS } from '../../keyspace/versions/hlc.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { isMarkRow, slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { ReplicaAnswer, ReplicaRequest } from '../register/replica-message.ts';
import { ACCEPTED_BYTES, isEventualRequest, nameEndOf, nameStartOf, slotOfRequest } from '../register/replica-codec.ts';
import { EventualTimes } from './eventual-times.ts';
import { ReplicaJournals } from './replica-journals.ts';
import { MarkApply } from './mark-apply.ts';
import { type DirectBase, OwnProposals, type Wanted } from './own-proposals.ts';
import { ReplicaRecall } from './replica-recall.ts';
import { ReplicaRows } from './replica-rows.ts';
import { ReplicaSlots } from './replica-slots.ts';
import { PlainRequests } from './plain-requests.ts';
import { PromiseTable } from '../register/promise-table.ts';
import type { Held } from '../register/register-deps.ts';
import { DeltaSource } from './delta-source.ts';
import { CopySource } from './copy-source.ts';
import type { RowCopies } from './row-copies.ts';
import { RowLoader } from './row-loader.ts';
import { RowRequests } from './row-requests.ts';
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
import { ClaimTable } from './claim-table.ts';
import { Hooks } from '../../util/hooks.ts';
import { latin1 } from '../../util/bytes.ts';
import { RowHistory } from './row-history.ts';
import { type DurableValues, PassingValues } from '../../schema/durable-values.ts';

type Answer = ReplicaAnswer<Uint8Array>;
export type Answered = (answer: Answer) => void;

export interface ReplicaOptions {
  readonly hooks?: Hooks;
  readonly values?: DurableValues;
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly hlc: Hlc;
  /**
   * The ballot that counts as promised for all rows after a restart. Promises are not stored on disk. Instead, the node
   * persists an upper bound on the timestamps of its clock (hlc.ts). This ballot is the highest version with that
   * timestamp, so it is at least every promise made before the restart.
   */
  readonly promisedBefore: Version;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isShared' | 'onTopology' | 'remoteRttMs'>;
  /** The caches for large collections (cell-memory.ts), which the replica keeps up to date. */
  readonly cells?: CellMemory;
  /** A listener that is called for every row that is written. */
  readonly feed?: RowListener;
  /**
   * Fetches the large collections that this node lacks. If this option is absent, collections are always sent whole.
   */
  readonly copies?: RowCopies;
  /**
   * Whether this node may have lost writes before this start. If so, it must recover every slot that it owns at
   * startup.
   */
  readonly mayHaveLostWrites?: boolean;
  /**
   * If true, the replica votes on a slot only after the slot's other replicas have confirmed that this node's data
   * directory was not rolled back. The caller must run a `RollCall` to ask them.
   */
  readonly awaitsRollCall?: boolean;
  /** Whether too many replicas of the slot are full for it to take more data. By default none are. */
  isClosed?(slot: number): boolean;
  readonly limits?: Partial<RoomLimits>;
}

const ACCEPTED = { kind: 'accepted' } as const;
const REFUSED = { kind: 'unable', reason: 'refused' } as const;
const AMNESIA = { kind: 'unable', reason: 'amnesia' } as const;

export class Replica {
  readonly store: Store;
  private readonly hlc: Hlc;
  private readonly view: ReplicaOptions['view'];
  /** A cache for `ownsAll`: for each array of slots, the last topology in which this node owned all of them. */
  private readonly ownedIn = new WeakMap<readonly SlotRange[], object>();
  readonly rows: ReplicaRows;
  readonly history: RowHistory;
  private readonly plain: PlainRequests;
  readonly promises: PromiseTable;
  private readonly acceptor: Acceptor;
  private readonly marks: MarkApply;
  private offerSequence = 0;
  private readonly answers = new DurableAnswers<Answer>();
  private readonly slots: ReplicaSlots;
  readonly recall: ReplicaRecall;
  readonly proposals: OwnProposals;
  readonly claims = new ClaimTable();
  readonly remembered: HeldRows;
  /** The replica's side of leases: the journals that are open for its slots. */
  readonly journals: ReplicaJournals;
  readonly eventualTimes: EventualTimes;
  /** Streams large collections to other nodes. */
  readonly source: CopySource;
  readonly deltaSource: DeltaSource;
  /** Stores the rows of a bulk copy. */
  readonly loader: RowLoader;
  private readonly copies: RowCopies | undefined;
  private readonly life = new Lifetime();
  /** The answer that the current call of `answerNow` has received, if any. */
  private reply: Answer | undefined = undefined;
  private readonly noteReply = (reply: Answer): void => {
    this.reply = reply;
  };
  readonly deferred: DeferredRequests;
  private readonly requests: RowRequests;
  private readonly stops: (() => void)[];
  /** Counters since the process started. */
  readonly counts = { prepares: 0, accepts: 0, reads: 0, conflicts: 0, stale: 0, refused: 0, amnesia: 0, fetches: 0 };

  constructor(options: ReplicaOptions) {
    const { env, store, state, hlc, view } = options;
    this.store = store;
    this.hlc = hlc;
    this.view = view;
    this.promises = new PromiseTable({ promisedBefore: options.promisedBefore });
    const newGeneration = (): number => hlc.next();
    const remembered = (this.remembered = new HeldRows(store, this.promises.rows));
    const { cells: memory } = options;
    if (options.feed !== undefined) state.listen(options.feed);
    const stored = { store, state, remembered, newGeneration, memory };
    this.rows = new ReplicaRows({ ...stored, applied: (row) => this.history.wrote(row) });
    this.history = new RowHistory({
      ...stored,
      rows: new ReplicaRows(stored),
      owns: (slot) => this.owns(slot),
      whenDurable: (sequence, run) => this.whenDurable(sequence, run),
      noteError: (error) => void this.unableFor(error),
    });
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
      // Recovery and copying write to a slot without raising its Paxos promises, so the promises do not show that the
      // slot has new rows.
      isFilling: (slot) => this.recall.isSlotRecovering(slot) || this.isFilling(slot),
    });
    const { rows, marks, promises } = this;
    this.loader = new RowLoader({ store, state, rows, marks, promises, clock: hlc, memory });
    this.copies = options.copies;
    const isThere = (slot: number): boolean => this.isThere(slot);
    this.journals = new ReplicaJournals({
      hooks: options.hooks ?? new Hooks(),
      values: options.values ?? new PassingValues(),
      timers: env.timers,
      clock: env.clock,
      rows: this.rows,
      promises: this.promises,
      claims: this.claims,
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
      claims: this.claims,
      limits: options.limits,
      counts: this.counts,
      ask: (request, epoch, answer) => this.ask(request, epoch, answer),
      unableFor: (error) => this.unableFor(error),
    });
    this.eventualTimes = new EventualTimes(env.clock);
    this.requests = new RowRequests({
      eventualTimes: this.eventualTimes,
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
      isClosed: (slot) => options.isClosed?.(slot) === true,
      isOwn: ({ actor }) => memberWithActor(view.topology, actor) === view.self,
      give: (sequence, reply, answer, group) => this.give(sequence, reply, answer, group),
    });
    const whenDurable = (sequence: number, run: () => void): void => this.whenDurable(sequence, run);
    const sent = { timers: env.timers, store, rows: this.rows, deltas: this.copies?.deltas, whenDurable };
    this.source = new CopySource({ ...sent, uploads: this.copies?.uploads, firstNumber: hlc.newest, isThere });
    const isIntact = (slot: number): boolean => isThere(slot) && !this.recall.isSlotRecovering(slot);
    this.deltaSource = new DeltaSource({ ...sent, isIntact });
    this.recall = new ReplicaRecall({
      rows: this.rows,
      copies: this.copies,
      marks: this.marks,
      acceptor: this.acceptor,
      promises: this.promises,
      isStopped: () => this.life.isOver || store.refusal !== undefined,
      isThere,
      whenDurable,
      waits: (row, waiter) => this.journals.waitForRow(row, waiter),
      unableFor: (error) => this.unableFor(error),
    });
    this.slots = new ReplicaSlots({
      env,
      store,
      state,
      view,
      recall: this.recall,
      mayHaveLostWrites: options.mayHaveLostWrites === true && view.topology !== undefined,
      awaitsRollCall: options.awaitsRollCall === true && view.topology !== undefined,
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

  /** Calls `run` once every record up to this sequence number is durable, which may be immediately. */
  whenDurable(sequence: number, run: () => void): void {
    if (this.isDurable(sequence)) run();
    else this.hold(sequence, ACCEPTED, run);
  }

  /** Calls `run` once everything that has been written so far is durable. */
  whenAllDurable(run: () => void): void {
    this.whenDurable(this.store.lastSequence, run);
  }

  /** The number of deferred requests and of answers that wait for durability. */
  get waiting(): number {
    return this.deferred.size + this.answers.size;
  }

  /** The number of slots whose local rows still have to be deleted, for example because the slots have moved away. */
  get slotsToDrop(): number {
    return this.slots.slotsToDrop;
  }

  /** Resolves when no slot is left to delete. */
  whenIdle(): Promise<void> {
    return this.slots.whenIdle();
  }

  /** Resolves when all background work has stopped. Requests that are still waiting are never answered. */
  async close(): Promise<void> {
    this.life.end();
    for (const stop of this.stops) stop();
    this.marks.close();
    this.journals.close();
    this.source.close();
    this.copies?.close();
    this.deferred.close();
    await this.slots.close();
  }

  /** Whether this node is a current or incoming replica of the slot, and may vote on it. */
  owns(slot: number): boolean {
    return this.isThere(slot) && this.recall.votes(slot);
  }

  /** A quick test that `owns` holds for whole ranges. It is false while any slot is being emptied or recovered. */
  ownsSteadily(slots: readonly SlotRange[]): boolean {
    // `owns` applies the latest topology, and fails if this replica votes on no slot at all.
    if (!this.owns(slots[0]?.from ?? 0) || !this.isSteady) return false;
    return slots.every(({ from, end }) => this.slots.areOwned(from, end));
  }

  private get isSteady(): boolean {
    return !this.slots.hasBlocked && this.recall.recoveringSlots + this.recall.unconfirmedSlots === 0;
  }

  /**
   * Whether this node is a replica of all these slots and may vote on them. While no slot is being emptied or
   * recovered, the answer depends only on the topology. A positive answer is therefore cached, with the `slots` array
   * as its key.
   */
  ownsAll(slots: readonly SlotRange[]): boolean {
    const { topology } = this.view;
    if (topology === undefined || this.recall.isSuspended) return false;
    if (this.isSteady && this.ownedIn.get(slots) === topology) return true;
    for (const { from, end } of slots) for (let slot = from; slot < end; slot++) if (!this.owns(slot)) return false;
    this.ownedIn.set(slots, topology);
    return true;
  }

  /**
   * Whether this node may have lost writes but has not marked its slots as recovering yet. It marks them when it
   * applies its first topology.
   */
  get isUndecided(): boolean {
    return this.slots.isUndecided;
  }

  /** Whether the slot may have cells of an unfinished copy or upload, which a range delete would destroy. */
  isFilling(slot: number): boolean {
    return this.loader.isFilling(slot) || this.copies?.isFilling(slot) === true;
  }

  /** Whether the slot is newly assigned to this node, and its stale local rows are still being deleted. */
  isBlocked(slot: number): boolean {
    return this.slots.isBlocked(slot);
  }

  /**
   * Whether this node is a replica of the slot and has deleted its stale rows. Unlike `owns`, this is true while the
   * slot is recovering too.
   */
  isThere(slot: number): boolean {
    const { topology } = this.view;
    if (topology === undefined) return false;
    if (topology !== this.slots.topology) this.slots.follow();
    return this.slots.isReady(slot);
  }

  /**
   * Serves one PREPARE, ACCEPT or READ whose sender had the topology epoch `epoch`. `answer` is called once,
   * immediately or later. The request's bytes need to be valid only during this call. A row state in the answer is a
   * copy, which the caller may keep.
   */
  ask(request: ReplicaRequest<Uint8Array>, epoch: number, answer: Answered): void {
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
   * Like `ask`, but returns the answer, and only if the answer is ready at once. If the request would have to wait, the
   * method does nothing and returns undefined. The answer may reveal data that is not durable yet. The method therefore
   * raises `group.sequence`, and the caller must not send the answer before the WAL is durable up to that number.
   */
  answerNow(request: ReplicaRequest<Uint8Array>, epoch: number, group: DurableGroup): Answer | undefined {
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
   * Like `answerNow`, but works on the encoded request in bytes[start, end) and returns the encoded answer. It handles
   * only the most common requests: version-only READs, and ACCEPTs of short strings (plain-requests.ts). For any other
   * request it changes no row and returns undefined.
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
    else if (this.takesWritesWithin(0) && plain.accept(bytes, start, end)) this.counts.accepts++;
    else return undefined;
    if (plain.sequence > group.sequence) group.sequence = plain.sequence;
    if (digest === undefined && isEventualRequest(bytes, start)) this.eventualTimes.note(slotOfRequest(bytes, start));
    if (digest === undefined && !this.history.isEmpty)
      this.history.wrote(latin1(bytes, nameStartOf(start), nameEndOf(bytes, start, end)));
    return digest ?? ACCEPTED_BYTES;
  }

  /** Announces requests for these rows. It affects nothing but speed. */
  expect(rows: readonly { readonly row: RowName }[]): void {
    if (rows.length < 2) return;
    this.rows.expect(rows);
    this.promises.touch(rows);
  }

  /**
   * Serves the ACCEPT of a batch that has claimed the row, and returns whether it is accepted. If the row must first be
   * read from disk, returns a promise instead, which says whether to try again. `group` is as in `answerNow`.
   */
  acceptClaimed(row: RowName, ballot: Version, value: Uint8Array, group: DurableGroup): boolean | Promise<boolean> {
    if (this.store.refusal === undefined && this.plain.acceptClaimed(row, ballot, value)) {
      this.counts.accepts++;
      group.sequence = Math.max(group.sequence, this.plain.sequence);
      this.history.wrote(row);
      return true;
    }
    const failed = (error: unknown): false => {
      this.unableFor(error);
      return false;
    };
    try {
      const request = { kind: 'accept', row, ballot, value, next: ballot } as const;
      return this.requests.accepts.takeClaimed(request, group) ?? this.rows.fetch(row).then(() => true, failed);
    } catch (error) {
      return failed(error);
    }
  }

  /**
   * Whether writes can proceed: no slot is holding back writes for a flush marker, and the engine neither refuses
   * writes nor delays them by more than `delayMs`.
   */
  private takesWritesWithin(delayMs: number): boolean {
    return !this.deferred.isAnyMarkAwaited && this.store.refusal === undefined && this.store.writeDelayMs <= delayMs;
  }

  /** Whether this node may vote on the slot in this epoch without waiting for a topology, a journal or a claim. */
  private mayAnswerAtOnce(slot: number, epoch: number): boolean {
    const { topology } = this.view;
    if (topology === undefined || topology !== this.slots.topology) return false;
    return this.journals.isFree(slot) && this.claims.isQuiet(slot) && this.votesOn(slot, epoch);
  }

  /** Whether this node may vote on the slot for a request that was made in the topology epoch `epoch`. */
  votesOn(slot: number, epoch: number): boolean {
    const { topology } = this.view;
    if (topology === undefined || !this.slots.isReady(slot) || !this.recall.votes(slot)) return false;
    return isCurrent(topology, slot, epoch);
  }

  /**
   * Returns the row's local version and a copy of its state. The state of a large collection has no elements; it is a
   * delta with no changes (row-delta.ts). Returns undefined if the row is not in memory, or if this node does not own
   * the slot or is recovering it.
   */
  held(row: RowName): Held<Uint8Array> | undefined {
    const slot = slotOfRow(row);
    // After a start, this method reads a slot even before the other replicas have confirmed that the data directory was
    // not rolled back. The row might be outdated then. That is safe, because callers only compare the result with the
    // version that a quorum returned.
    if (!this.isThere(slot) || this.recall.isSlotRecovering(slot)) return undefined;
    const { rows } = this;
    try {
      if (rows.lookUpWhole(row) === lookup.MISS || !rows.readHere()) return undefined;
    } catch (error) {
      this.unableFor(error);
      return undefined;
    }
    return { version: rows.held, value: rows.stateRead };
  }

  /**
   * Returns the local version and state on which a fast-path write can build (`OwnProposals.baseForDirect`). Returns
   * undefined if this node could not accept the write soon.
   */
  baseFor(row: RowName, ballot: Version, wanted: Wanted): DirectBase | undefined {
    const slot = slotOfRow(row);
    if (!this.takesWritesWithin(MAX_WRITE_DELAY_MS) || !this.owns(slot)) return undefined;
    try {
      const isFree = this.journals.learn(slot) && this.journals.isFree(slot) && this.claims.hiding(row) === undefined;
      const base = isFree ? this.proposals.baseForDirect(row, ballot, wanted) : undefined;
      return this.rows.sequence > this.offerSequence || this.isDurable(this.rows.sequence) ? base : undefined;
    } catch (error) {
      this.unableFor(error);
      return undefined;
    }
  }

  /**
   * Keeps the fast path from building on a direct batch until its writes, which end at this sequence number, are durable.
   * Only then does this replica report the batch (batch/served-offers.ts).
   */
  noteOffer(sequence: number): void {
    this.offerSequence = Math.max(this.offerSequence, sequence);
  }

  /**
   * Reads the row from disk if `baseFor` has just failed for lack of it. Returns undefined otherwise. The promise
   * never rejects: a read error shows again at the next lookup.
   */
  fetchBase(row: RowName): Promise<void> | undefined {
    if (this.proposals.missedRow !== row) return undefined;
    this.proposals.missedRow = undefined;
    return this.load(row).catch((error: unknown) => void this.unableFor(error));
  }

  /** Whether this node may vote on the slot, and nothing but a row or its claims could make a request wait or fail. */
  servesAtOnce(slot: number): boolean {
    if (!this.takesWritesWithin(MAX_WRITE_DELAY_MS) || this.copies?.hasAny === true || !this.owns(slot)) return false;
    try {
      return this.journals.learn(slot) && this.journals.isFree(slot);
    } catch (error) {
      this.unableFor(error);
      return false;
    }
  }

  /**
   * Records a write that this node has committed as the slot's only replica. Flush markers, leases and slot moves rely on
   * the promises of a slot to bound the versions of its rows.
   */
  noteOwnWrite(row: RowName, version: Version): void {
    this.promises.noteVersion(slotOfRow(row), version);
    this.history.wrote(row);
  }

  refusesAll(slot: number, ballot: Version): boolean {
    return this.promises.isSlotAbove(slot, ballot);
  }

  /**
   * Returns the sequence number that must be durable before this node may reveal that it has accepted this version.
   * Returns undefined if the local row has another version, or if the node cannot check without a disk read.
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

  /**
   * Converts a delta of a large collection into a state with all elements, by reading the unchanged ones from the local
   * store. Throws `Miss` or `EngineError`.
   */
  whole(row: RowName, state: Uint8Array): Uint8Array {
    return wholeState(this.store, row, state);
  }

  /** Returns the highest ballot that is promised for any row of these slots. A slot move asks for it. */
  highestPromise(slots: readonly SlotRange[]): Version {
    let highest = ZERO_VERSION;
    for (const { from, end } of slots) {
      for (let slot = from; slot < end; slot++) highest = maxVersion(highest, this.promises.highestIn(slot));
    }
    return highest;
  }

  isInherited(slots: readonly SlotRange[]): boolean {
    const entries = this.view.topology?.slots ?? [];
    const keepsNone = ({ replicas: { current, incoming } }: SlotEntry): boolean =>
      incoming.length > 0 && !incoming.some((id) => current.includes(id));
    return slots.some(({ from, end }) => entries.slice(from, end).some(keepsNone));
  }

  sync(): Promise<void> {
    return syncStore(this.store);
  }

  hasUploadBefore(slots: readonly SlotRange[], epoch: number): boolean {
    return this.copies?.uploads?.holdsUp(slots, epoch) === true;
  }

  /**
   * Promises at least this version for every row of these slots. Returns false, and promises nothing, if this node does
   * not serve one of the slots yet, or if the version is too far ahead of its clock.
   */
  raisePromises(slots: readonly SlotRange[], version: Version): boolean {
    for (const { from, end } of slots) {
      for (let slot = from; slot < end; slot++) if (!this.isThere(slot)) return false;
    }
    // This node's ballots will be above the version, and replicas whose clocks are behind must still accept them.
    if (version.stamp > this.hlc.newest && this.hlc.ageMs(version.stamp) < -MAX_AHEAD_MS / 2) return false;
    return this.refuseUpTo(slots, version);
  }

  /** Like `raisePromises`, but also for slots that this node does not own, since they may be assigned to it later. */
  refuseUpTo(slots: readonly SlotRange[], version: Version): boolean {
    if (!this.hlc.observe(version.stamp)) return false;
    for (const { from, end } of slots) {
      for (let slot = from; slot < end; slot++) this.promises.raiseSlot(slot, version);
    }
    return true;
  }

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
      if (this.recall.isSlotRecovering(slot)) this.counts.amnesia++;
      else if (isAlone) return undefined;
      return AMNESIA;
    }
    this.counts.refused++;
    return REFUSED;
  }

  /** Defers a request from a newer epoch, in which this node may own the slot. Returns false if it was not deferred. */
  private waitsForEpoch(request: ReplicaRequest<Uint8Array>, epoch: number, answer: Answered): boolean {
    const { topology } = this.slots;
    if (topology === undefined || epoch <= topology.epoch) return false;
    return !this.slots.isOwned(slotOfRow(request.row)) && this.deferred.forEpoch(request, epoch, answer);
  }

  /**
   * Passes `reply` to `answer` once the WAL is durable up to `sequence`. A caller that sends several answers together
   * passes `group`, and waits for the WAL itself. The reply is then passed at once, and `group.sequence` is raised to
   * `sequence`.
   */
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

  /** Loads the row from disk, so that `held` finds it in memory. */
  async load(row: RowName): Promise<void> {
    const { rows } = this;
    while (rows.lookUpWhole(row) === lookup.MISS || !rows.readHere()) await rows.fetch(row);
  }

  /**
   * Converts a storage engine error or a malformed request into the answer for the requester. Rethrows any other error,
   * which is a bug.
   */
  unableFor(error: unknown): Answer {
    if (isCorruption(error)) {
      this.counts.amnesia++;
      return AMNESIA;
    }
    if (isStorageError(error) || error instanceof DamagedError) {
      this.counts.refused++;
      return REFUSED;
    }
    throw error;
  }
}
