/** What a coordinator of changes keeps for one row: the changes that wait, and the attempt under way. */

import { assert } from '../../util/assert.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Owners } from '../../cluster/owners.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { tallyOf, type Tally } from './quorum.ts';
import type { Held, Result } from './register-deps.ts';
import { equalVersions, ZERO_VERSION, type Version } from '../../keyspace/versions/version.ts';

/** A change and the time after which nobody waits for it. */
export interface Waiting<C> {
  readonly change: C;
  readonly deadlineMs: number;
}

/** Changes that were proposed with an unknown outcome; the next PREPARE usually tells it. */
export interface Doubt<C, R> {
  readonly version: Version;
  readonly changes: readonly Waiting<C>[];
  /**
   * The replies if the proposal is in the row's state; undefined: the changes have run again since, and nobody knows
   * them.
   */
  replies: readonly R[] | undefined;
  /** The next version is built on a state without the proposal: they run again, before all others. */
  isOut: boolean;
}

/** One attempt: a ballot, a request sent to all owners, and their answers so far (masks of `tally`). */
export class Attempt<V, R> {
  readonly id: number;
  readonly ballot: Version;
  readonly owners: Owners;
  readonly tally: Tally;
  /** PREPARE: this node's copy when the attempt began. ACCEPT: the version that is built on. */
  readonly held: Held<V> | undefined;
  /** ACCEPT: what is being proposed; undefined: this is a PREPARE. */
  readonly result: Result<V, R> | undefined;
  /** ACCEPT: the next ballot. */
  readonly next: Version;
  yes = 0;
  /** Refused for good. */
  refused = 0;
  /** Refused for now: what becomes of the request is unknown. */
  unable = 0;
  /** Has been sent the whole proposal, because it asked for it. */
  needed = 0;
  conflictSeen = false;
  /** PREPARE: the highest version among the answers. */
  best: Held<V> = NEVER_WRITTEN;

  constructor(
    id: number,
    ballot: Version,
    owners: Owners,
    held: Held<V> | undefined,
    result?: Result<V, R>,
    next = ballot,
  ) {
    this.id = id;
    this.ballot = ballot;
    this.owners = owners;
    this.tally = tallyOf(owners);
    this.held = held;
    this.result = result;
    this.next = next;
  }

  /** PREPARE: whether a majority has promised. */
  get isPromised(): boolean {
    return this.tally.isQuorum(this.yes);
  }

  /** What an owner that has promised holds: it sends no state if that is this node's. */
  stateIn(answer: Held<V>): Held<V> {
    const { held } = this;
    return held !== undefined && equalVersions(held.version, answer.version) ? held : answer;
  }
}

/** A change that was begun elsewhere with its ACCEPT. */
export interface Begun<V, C, R> {
  readonly row: RowName;
  readonly waiting: Waiting<C>;
  readonly ballot: Version;
  readonly next: Version;
  readonly owners: Owners;
  readonly result: Result<V, R>;
  /** The answers so far, as in `Attempt`. */
  readonly yes: number;
  readonly refused: number;
  readonly unable: number;
  readonly dueMs: number;
}

const NEVER_WRITTEN = { version: ZERO_VERSION, value: undefined } as const;

/** The work on one row. */
export class RowWork<V, C, R> {
  readonly row: RowName;
  waiting: Waiting<C>[];
  batch: Waiting<C>[] = [];
  attempt: Attempt<V, R> | undefined = undefined;
  doubt: Doubt<C, R> | undefined = undefined;
  /** When the attempt has failed, or the wait before the next one is over. */
  dueMs = 0;
  /** Waits for data that its handlers want to read; nothing else is under way. */
  isLoading = false;
  /** Refused attempts in a row. */
  tries = 0;

  constructor(row: RowName, first: Waiting<C>) {
    this.row = row;
    this.waiting = [first];
  }
}

/** Above MAX_CHANGES, and so above the number of attempts under way. A power of two. */
const ATTEMPT_SLOTS = 2 ** 17;

/** Attempt numbers repeat after this many: no answer is that late. */
const ATTEMPT_SEQUENCES = 2 ** 32;

/** The work of the attempts under way, by their numbers. */
export class AttemptTable<V, C, R> {
  private readonly works: (RowWork<V, C, R> | undefined)[] = [];
  private readonly freeSlots: number[] = [];
  private lastSequence = 0;

  /** A new attempt's number: an increasing one × ATTEMPT_SLOTS + a slot that no other attempt under way has. */
  newId(): number {
    const slot = this.freeSlots.pop() ?? this.works.push(undefined) - 1;
    assert(slot < ATTEMPT_SLOTS, 'a slot for each attempt');
    this.lastSequence = (this.lastSequence + 1) % ATTEMPT_SEQUENCES;
    return this.lastSequence * ATTEMPT_SLOTS + slot;
  }

  enter(work: RowWork<V, C, R>, attempt: Attempt<V, R>): void {
    work.attempt = attempt;
    this.works[attempt.id & (ATTEMPT_SLOTS - 1)] = work;
  }

  /** The work on a row whose attempt was begun elsewhere. */
  adopt(begun: Begun<V, C, R>): RowWork<V, C, R> {
    const { row, waiting, ballot, next, owners, result, dueMs } = begun;
    const work = new RowWork<V, C, R>(row, waiting);
    work.batch = work.waiting;
    work.waiting = [];
    work.dueMs = dueMs;
    const attempt = new Attempt<V, R>(this.newId(), ballot, owners, undefined, result, next);
    attempt.yes = begun.yes;
    attempt.refused = begun.refused;
    attempt.unable = begun.unable;
    this.enter(work, attempt);
    return work;
  }

  /** undefined: the attempt is over. */
  workOf(attempt: number): RowWork<V, C, R> | undefined {
    const work = this.works[attempt & (ATTEMPT_SLOTS - 1)];
    return work?.attempt?.id === attempt ? work : undefined;
  }

  /** Ends the attempt under way for the row, if there is one. */
  end(work: RowWork<V, C, R>): void {
    if (work.attempt === undefined) return;
    const slot = work.attempt.id & (ATTEMPT_SLOTS - 1);
    this.works[slot] = undefined;
    this.freeSlots.push(slot);
    work.attempt = undefined;
  }
}

/**
 * Changes that only read and are in doubt run again, without harm. If a state with what they saw is found, it is not the
 * state of the version that is then chosen: that has other changes in it too.
 */
export function lookAgain<V, C, R>(work: RowWork<V, C, R>, looks: (change: C) => boolean): void {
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
 * Whether a PREPARE should hear the other owners too. Changes that only read are how owners that differ are repaired, and a write below
 * quorum may be at one of them alone: built on a majority without it, the repair would overwrite what it is to spread.
 */
export function wantsAll<V, C, R>(
  { doubt, waiting }: RowWork<V, C, R>,
  { tally, yes, refused, unable }: Attempt<V, R>,
  looks: ((change: C) => boolean) | undefined,
): boolean {
  if (looks === undefined || doubt !== undefined || !waiting.every(({ change }) => looks(change))) return false;
  return !tally.isAll(yes | refused | unable);
}

/** Whether there is no majority yet without this owner, which may still accept, and one with it. */
export function isDecisive<V, R>(attempt: Attempt<V, R>, owner: MemberId): boolean {
  if (owner === 0) return false;
  const { tally, yes, refused, unable, needed } = attempt;
  const bit = tally.bitOf(owner);
  return bit !== 0 && ((refused | unable | needed) & bit) === 0 && tally.isQuorum(yes | bit);
}

/** The doubt about those changes of a proposal that are not answered; undefined: there are none. */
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

/** A new array with one element takes less room than a push to an empty one; most have no other. */
export function changesOf<C>(again: readonly Waiting<C>[], batch: readonly Waiting<C>[]): C[] {
  const first = again[0] ?? batch[0];
  if (first === undefined) return [];
  const changes = [first.change];
  for (let i = 1; i < again.length; i++) changes.push((again[i] as Waiting<C>).change);
  for (let i = again.length === 0 ? 1 : 0; i < batch.length; i++) changes.push((batch[i] as Waiting<C>).change);
  return changes;
}
