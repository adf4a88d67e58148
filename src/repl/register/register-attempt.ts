/** The proposer's state for one row (register-core.ts): the queued writes and the attempt in progress. */

import { assert } from '../../util/assert.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import { isJournalRow, type RowName } from '../../keyspace/rows/row-name.ts';
import { tallyOf, type Tally } from './quorum.ts';
import type { Held, RegisterDeps, Result } from './register-deps.ts';
import { LAST_REPLICAS_MS } from './register-limits.ts';
import { equalVersions, ZERO_VERSION, type Version } from '../../keyspace/versions/version.ts';

/** A write and its deadline. */
export interface Waiting<C> {
  readonly change: C;
  readonly deadlineMs: number;
}

/**
 * Writes whose ACCEPT failed in a way that leaves it unknown whether they took effect. The row's next PREPARE usually
 * reveals the outcome.
 */
export interface Doubt<C, R> {
  readonly version: Version;
  readonly changes: readonly Waiting<C>[];
  /**
   * The replies to send if the proposal turns out to have taken effect. This field is cleared when the writes' handlers
   * run a second time, which overwrites the replies of the first run.
   */
  replies: readonly R[] | undefined;
  /**
   * Whether a later PREPARE has found a state that does not include the proposal. The proposal's writes then run again,
   * before all other queued writes.
   */
  isOut: boolean;
}

/**
 * One Paxos phase (PREPARE or ACCEPT): a ballot, a request that was sent to all replicas, and their answers so far. The
 * answers are bit masks with one bit per replica, which `tally` assigns.
 */
export class Attempt<V, R> {
  readonly id: number;
  readonly ballot: Version;
  readonly replicas: Replicas;
  readonly tally: Tally;
  /**
   * For a PREPARE, this node's copy of the row when the attempt began. For an ACCEPT, the state from which the proposal
   * was computed.
   */
  readonly held: Held<V> | undefined;
  /** The proposal of an ACCEPT; undefined for a PREPARE. */
  readonly result: Result<V, R> | undefined;
  /** For an ACCEPT, the next ballot, which the replicas promise when they accept. */
  readonly next: Version;
  yes = 0;
  /** A bit mask of the replicas that have refused permanently. */
  refused = 0;
  /** A bit mask of the replicas that have refused temporarily, and may still accept the request. */
  unable = 0;
  /** Those of them that were not asked, because they were late. */
  leftOut = 0;
  /** A bit mask of the replicas that could not apply a delta and were sent the complete state. */
  needed = 0;
  conflictSeen = false;
  /** Whether a replica has found the ballot too far ahead of its clock. */
  aheadSeen = false;
  /** Whether a replica has refused because it has crashed, so that it will refuse the next ballots too. */
  ceilingSeen = false;
  /** For a PREPARE, the answer with the highest version. */
  best: Held<V> = NEVER_WRITTEN;

  constructor(
    id: number,
    ballot: Version,
    replicas: Replicas,
    held: Held<V> | undefined,
    result?: Result<V, R>,
    next = ballot,
  ) {
    this.id = id;
    this.ballot = ballot;
    this.replicas = replicas;
    this.tally = tallyOf(replicas);
    this.held = held;
    this.result = result;
    this.next = next;
  }

  /** The replicas to ask when the attempt starts. */
  get recipients(): readonly MemberId[] {
    const { tally, unable } = this;
    return unable === 0 ? tally.members : tally.members.filter((member) => (tally.bitOf(member) & unable) === 0);
  }

  /** For a PREPARE, whether a majority has promised. */
  get isPromised(): boolean {
    return this.tally.isQuorum(this.yes);
  }

  /**
   * Returns the version and state that a replica has reported in its answer to a PREPARE. A replica omits the state if
   * this node has the same version, so this node's copy is returned in that case.
   */
  stateIn(answer: Held<V>): Held<V> {
    const { held } = this;
    return held !== undefined && equalVersions(held.version, answer.version) ? held : answer;
  }
}

/** A write whose ACCEPT was sent by the fast path, and that `RegisterCore` takes over. */
export interface Begun<V, C, R> {
  readonly row: RowName;
  readonly waiting: Waiting<C>;
  readonly ballot: Version;
  readonly next: Version;
  readonly replicas: Replicas;
  readonly result: Result<V, R>;
  /** The answers so far, as bit masks of the replicas that accepted, refused permanently and refused temporarily. */
  readonly yes: number;
  readonly refused: number;
  readonly unable: number;
  readonly dueMs: number;
}

const NEVER_WRITTEN = { version: ZERO_VERSION, value: undefined } as const;

/** The queue and the current attempt of one row. */
export class RowWork<V, C, R> {
  readonly row: RowName;
  waiting: Waiting<C>[];
  batch: Waiting<C>[] = [];
  attempt: Attempt<V, R> | undefined = undefined;
  doubt: Doubt<C, R> | undefined = undefined;
  /** When the attempt times out, or the backoff before the next attempt ends. */
  dueMs = 0;
  /**
   * Whether the row's writes are suspended while data that their command handlers need is being loaded. No attempt is
   * in progress meanwhile.
   */
  isLoading = false;
  /** The number of consecutive refused attempts. */
  tries = 0;
  /** Whether the last refused ballot was too high rather than too low. Advancing the clock would then prolong the refusals. */
  isTooFarAhead = false;
  /** `Attempt.ceilingSeen` of the last refused attempt. */
  hasMetCeiling = false;
  /** How many ACCEPTs with an unknown outcome have been outbid since the last success. */
  outbid = 0;

  constructor(row: RowName, first: Waiting<C>) {
    this.row = row;
    this.waiting = [first];
  }
}

/**
 * The maximum number of Paxos attempts in progress. It is a power of two above the limit on pending writes
 * (MAX_CHANGES), so it is never reached.
 */
const ATTEMPT_SLOTS = 2 ** 17;

/**
 * The sequence number in an attempt's id wraps around at this value. No replica's answer is delayed for that many
 * attempts, so reusing an id is safe.
 */
const ATTEMPT_SEQUENCES = 2 ** 32;

/** Finds the row of an attempt in progress by the attempt's id. */
export class AttemptTable<V, C, R> {
  private readonly works: (RowWork<V, C, R> | undefined)[] = [];
  private readonly freeSlots: number[] = [];
  private lastSequence = 0;

  /**
   * Returns a new attempt id. Its low bits are a free index in `works`. Its high bits are a sequence number, which
   * distinguishes the attempt from earlier ones that used the same index.
   */
  newId(): number {
    const slot = this.freeSlots.pop() ?? this.works.push(undefined) - 1;
    assert(slot < ATTEMPT_SLOTS, 'too many Paxos attempts in progress');
    this.lastSequence = (this.lastSequence + 1) % ATTEMPT_SEQUENCES;
    return this.lastSequence * ATTEMPT_SLOTS + slot;
  }

  enter(work: RowWork<V, C, R>, attempt: Attempt<V, R>): void {
    assert(work.attempt === undefined, 'a row must have at most one Paxos attempt in progress');
    work.attempt = attempt;
    this.works[attempt.id & (ATTEMPT_SLOTS - 1)] = work;
  }

  /**
   * Creates the row's `RowWork` for a write that the fast path began, with that write's ACCEPT as the attempt in
   * progress.
   */
  adopt(begun: Begun<V, C, R>): RowWork<V, C, R> {
    const { row, waiting, ballot, next, replicas, result, dueMs } = begun;
    const work = new RowWork<V, C, R>(row, waiting);
    work.batch = work.waiting;
    work.waiting = [];
    work.dueMs = dueMs;
    const attempt = new Attempt<V, R>(this.newId(), ballot, replicas, undefined, result, next);
    attempt.yes = begun.yes;
    attempt.refused = begun.refused;
    attempt.unable = begun.unable;
    this.enter(work, attempt);
    return work;
  }

  /** Returns the `RowWork` of the row to which the attempt belongs, or undefined if the attempt has ended. */
  workOf(attempt: number): RowWork<V, C, R> | undefined {
    const work = this.works[attempt & (ATTEMPT_SLOTS - 1)];
    return work?.attempt?.id === attempt ? work : undefined;
  }

  /** Ends the row's current attempt, if there is one. */
  end(work: RowWork<V, C, R>): void {
    if (work.attempt === undefined) return;
    const slot = work.attempt.id & (ATTEMPT_SLOTS - 1);
    this.works[slot] = undefined;
    this.freeSlots.push(slot);
    work.attempt = undefined;
  }
}

/**
 * After an ACCEPT with an unknown outcome, moves the no-op writes among its writes back to the row's queue. Running
 * them again is harmless. It is also necessary, because they must return the state that is finally chosen, which may
 * include other writes. `looks` says whether a write is a no-op.
 */
export function requeueNoOps<V, C, R>(work: RowWork<V, C, R>, looks: (change: C) => boolean): void {
  const { doubt } = work;
  if (doubt === undefined) return;
  const isLook = doubt.changes.map(({ change }) => looks(change));
  if (!isLook.includes(true)) return;
  work.waiting = [...doubt.changes.filter((_, i) => isLook[i]), ...work.waiting];
  const changes = doubt.changes.filter((_, i) => isLook[i] !== true);
  const replies = doubt.replies?.filter((_, i) => isLook[i] !== true);
  work.doubt = changes.length === 0 ? undefined : { ...doubt, changes, replies };
}

/**
 * Whether a PREPARE that a majority has answered should also wait for the remaining replicas. It should if all queued
 * writes are no-op writes, because repair uses those to copy a row's newest version to all replicas. The newest version
 * may be an eventual write that only one replica has. A no-op write that did not wait for that replica would overwrite
 * it with an older value.
 */
export function wantsAll<V, C, R>(
  { row, doubt, waiting }: RowWork<V, C, R>,
  { tally, yes, refused, unable }: Attempt<V, R>,
  { looks, isFence }: Pick<RegisterDeps<V, C, R>, 'looks' | 'isFence'>,
): boolean {
  if (looks === undefined || doubt !== undefined || !waiting.every(({ change }) => looks(change))) return false;
  // A journal has no eventual writes, and all writes of its lease would wait.
  if (isJournalRow(row)) return false;
  if (isFence !== undefined && waiting.every(({ change }) => isFence(change))) return false;
  return !tally.isAll(yes | refused | unable);
}

/** Returns how long a PREPARE that `wantsAll` waits for a replica. */
export function lastReplicasMs(deps: { remoteRttMs?(): number }): number {
  return LAST_REPLICAS_MS + (deps.remoteRttMs?.() ?? 0);
}

/**
 * Whether a PREPARE that has its majority waits only for replicas that have been silent for all the time that it would
 * give them. Otherwise each no-op write during a pause would wait that time anew, and a read may need several.
 */
export function awaitsOnlySilent<V, C, R>(
  { attempt }: RowWork<V, C, R>,
  deps: Pick<RegisterDeps<V, C, R>, 'silentMs' | 'remoteRttMs'>,
): boolean {
  if (attempt === undefined || attempt.result !== undefined || !attempt.isPromised) return false;
  const { tally, yes, refused, unable } = attempt;
  const awaited = tally.members.filter((member) => (tally.bitOf(member) & (yes | refused | unable)) === 0);
  return awaited.every((member) => (deps.silentMs?.(member) ?? 0) >= lastReplicasMs(deps));
}

/** One failed attempt usually means only that the ballot was too low. */
const FAILURES_BEFORE_YIELDING = 2;

/**
 * Whether the row's writes should go to its coordinator instead of being tried again. They may have begun here while this
 * node was cut off, or during a change of the coordinator, and two proposers would keep outbidding each other.
 */
export function shouldYield<V, C, R>(
  { row, tries, outbid, doubt, waiting }: RowWork<V, C, R>,
  { mayPassOn }: Pick<RegisterDeps<V, C, R>, 'mayPassOn'>,
): boolean {
  if (tries + outbid < FAILURES_BEFORE_YIELDING || doubt !== undefined) return false;
  return mayPassOn?.(row, changesOf([], waiting)) === true;
}

/** After this many refused attempts, a write waits for late replicas too, because it may not succeed without them. */
const MAX_HASTY_TRIES = 8;

/**
 * Returns the late replicas that a row's first PREPARE does without, as a mask. What only such a replica has accepted is
 * then dropped in all rows alike, so that a batch which it has taken too late is not partly applied.
 */
export function leftOutOf<V, C, R>(
  work: RowWork<V, C, R>,
  attempt: Attempt<V, R>,
  deps: RegisterDeps<V, C, R>,
): number {
  // A replica that has crashed is prompt, but cannot take the place of a late one.
  const late = work.tries > (work.hasMetCeiling ? 0 : 1) ? 0 : (deps.lateOf?.(attempt.tally) ?? 0);
  return late === 0 || wantsAll(work, attempt, deps) ? 0 : late;
}

/** Whether only late or unhealthy replicas have yet to answer the row's attempt, and it is better ended than waited for. */
export function awaitsOnlyLate<V, C, R>(
  work: RowWork<V, C, R>,
  { lateOf, downOf, isImpatient }: Pick<RegisterDeps<V, C, R>, 'lateOf' | 'downOf' | 'isImpatient'>,
  nowMs: number,
): boolean {
  const { attempt, tries } = work;
  if (attempt === undefined || lateOf === undefined || tries >= MAX_HASTY_TRIES) return false;
  const { tally, yes, refused, unable } = attempt;
  // If a replica that was left out is no longer spared, another one has probably failed in its place.
  const isNeededAgain = attempt.leftOut !== 0 && (attempt.leftOut & ~lateOf(tally) & ~(downOf?.(tally) ?? 0)) !== 0;
  if (isNeededAgain && !tally.isQuorum(yes)) return true;
  if (tally.isQuorum(yes) || !tally.isQuorum(yes | refused | unable)) return false;
  // A silent replica stops being late when it is found unhealthy, but the requests that it was sent stay open.
  if (!tally.isAll(yes | refused | unable | lateOf(tally) | (downOf?.(tally) ?? 0))) return false;
  if (tally.isQuorum(yes | refused)) return true;
  // A new replica refuses only until it has emptied the slot, so the next PREPARE may have its promise.
  if (attempt.result === undefined) return tally.isQuorum(yes | refused | (unable & ~tally.currentMask));
  // A replica may never be able to accept a journal entry that is proposed a second time, or an opening, because it has
  // promised a higher ballot for a row since. All writes of the lease wait meanwhile, and revoking the lease needs no late replica.
  if (!isJournalRow(work.row)) return false;
  // A revocation proposes an entry again too, and has a short deadline so that it can try anew.
  const isOverdue = work.batch.every(({ deadlineMs }) => deadlineMs <= nowMs);
  return isOverdue || work.doubt !== undefined || work.batch.some(({ change }) => isImpatient?.(change) === true);
}

/** Whether the replica `replica` can still accept the attempt's proposal, and its vote would complete a majority. */
export function isDecisive<V, R>(attempt: Attempt<V, R>, replica: MemberId): boolean {
  if (replica === 0) return false;
  const { tally, yes, refused, unable, needed } = attempt;
  const bit = tally.bitOf(replica);
  return bit !== 0 && ((refused | unable | needed) & bit) === 0 && tally.isQuorum(yes | bit);
}

/**
 * Records that the proposal with this `version` has an unknown outcome. The result holds those writes of `batch` that
 * are still unanswered, as marked by `isOpen`. Returns undefined if there are none.
 */
export function doubtOf<C, R>(
  batch: readonly Waiting<C>[],
  replies: readonly R[] | undefined,
  version: Version,
  isOpen: readonly boolean[],
): Doubt<C, R> | undefined {
  const changes = batch.filter((_, i) => isOpen[i]);
  if (changes.length === 0) return undefined;
  return { version, changes, replies: replies?.filter((_, i) => isOpen[i]), isOut: false };
}

/**
 * Returns the writes of `again`, followed by those of `batch`. Most batches have only one write, and an array literal
 * allocates less than a push to an empty array.
 */
export function changesOf<C>(again: readonly Waiting<C>[], batch: readonly Waiting<C>[]): C[] {
  const first = again[0] ?? batch[0];
  if (first === undefined) return [];
  const changes = [first.change];
  for (let i = 1; i < again.length; i++) changes.push((again[i] as Waiting<C>).change);
  for (let i = again.length === 0 ? 1 : 0; i < batch.length; i++) changes.push((batch[i] as Waiting<C>).change);
  return changes;
}
