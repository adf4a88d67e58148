/**
 * The state machine of quorum reads (docs/design/register.md).
 *
 * A version that a majority of the replicas has had during the read is chosen, and no later one was chosen before the
 * read began. The read returns such a version, but none below the highest among its first quorum of answers, so that it
 * completes a write which has stopped at a minority. Returning a version without a majority would not be linearizable:
 * it may never be chosen, and the next read may not see it.
 *
 * Replicas that disagree usually have a write in flight. If the reading node is a replica, it reports every version that
 * it accepts during the read. It therefore comes to agree with a replica that is ahead, however fast the writes follow
 * one another. A replica that is behind is asked again. Only if that does not help does the read end with `settle`.
 *
 * The first round asks only as many replicas as a quorum needs: it asks the best-ranked one for the row's state, and
 * the others for a digest (only the version). The remaining replicas are asked as soon as one replica fails, two
 * replicas disagree, or the hedging delay has passed (Dean and Barroso, "The Tail at Scale", 2013).
 *
 * The class is pure: `step(event, nowMs)` returns effects, and coordinator/row-reads.ts carries them out.
 *
 * Invariants: a read is answered once. `done` and `repair` carry only a version that a quorum reported, together with
 * the state that was read for that version.
 */

import { retryMs } from '../../background/retry.ts';
import { assert, must } from '../../util/assert.ts';
import type { MemberId } from '../../cluster/member.ts';
import { InFlight } from './in-flight.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, ReplicaAnswer, ReadRequest } from './replica-message.ts';
import { tallyOf, type Tally } from './quorum.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import type { Held } from './register-deps.ts';
import {
  compareVersions,
  equalVersions,
  maxVersion,
  ZERO_VERSION,
  type Version,
} from '../../keyspace/versions/version.ts';

/** The maximum number of concurrent reads at this coordinator. Further reads fail before anything is sent. */
export const MAX_READS = 100_000;

/** How long a round waits for a quorum of answers before it is retried. */
const READ_PHASE_TIMEOUT_MS = 1_000;

/** How often timeouts are checked while reads are in progress. One periodic check is cheaper than a timer per read. */
const READ_TICK_MS = 2;

/** How often a read asks replicas that are behind again without a pause. */
const MAX_ASKED_AGAIN = 4;

/** How many hedging delays a read at a replica waits for a write in flight. */
const MAX_WAITS = 3;

/** The most versions that a read remembers. It forgets the oldest first. */
export const MAX_READ_VERSIONS = 256;

export interface ReadDeps<V> {
  replicas(slot: number): Replicas;
  /** Orders a slot's replicas by preference: this node first, then the healthy ones, fastest first. */
  rank(members: readonly MemberId[], changingMask: number): readonly MemberId[];
  /** How long to wait for these replicas before asking others too: about the 99th percentile of their latency. */
  hedgeAfterMs(members: readonly MemberId[]): number;
  /** How long a write may take to reach these replicas, if nothing has failed. The default is no limit. */
  patienceMs?(members: readonly MemberId[]): number;
  /** Whether the state only refers to stored elements. A read then prefers a version that this node has had. */
  isReference?(value: V | undefined): boolean;
}

export type ReadEvent<V> =
  | {
      readonly kind: 'start';
      readonly id: number;
      readonly row: RowName;
      readonly deadlineMs: number;
      /** If the row is a large collection, the read returns only its head and version, without the elements. */
      readonly byReference?: boolean;
      /** This node, if it is a replica and will send the event `accepted`. */
      readonly own?: MemberId | undefined;
    }
  /** This node has durably accepted another version of the row since it answered. */
  | { readonly kind: 'accepted'; readonly attempt: number; readonly held: Held<V> }
  | { readonly kind: 'answer'; readonly attempt: number; readonly from: MemberId; readonly answer: ReplicaAnswer<V> }
  /** A replica has become late, so the hedging delays may be shorter now. */
  | { readonly kind: 'late' }
  | { readonly kind: 'wake' };

export type ReadEffect<V> =
  | {
      readonly kind: 'ask';
      readonly id: number;
      readonly attempt: number;
      readonly to: MemberId;
      readonly request: ReadRequest;
    }
  /** The read has succeeded: `value` is the row's state at `version`. */
  | {
      readonly kind: 'done';
      readonly id: number;
      readonly row: RowName;
      readonly version: Version;
      readonly value: V | undefined;
    }
  /**
   * The replicas disagree. The caller must pass the read to a replica, or else make a no-op write of the row and answer
   * the read with the state that this write finds.
   */
  | { readonly kind: 'settle'; readonly id: number; readonly row: RowName; readonly deadlineMs: number }
  /** No quorum answered before the deadline, or too many reads are in progress. */
  | { readonly kind: 'fail'; readonly id: number; readonly reason: 'no-quorum' | 'overloaded' }
  /** Read repair: the caller must send a chosen version to a replica that has an older one. */
  | { readonly kind: 'repair'; readonly to: MemberId; readonly request: AcceptRequest<V> }
  | { readonly kind: 'learn'; readonly from: MemberId; readonly epoch: number };

/** A version that replicas have reported to a read. */
interface Reported<V> {
  readonly version: Version;
  /** A bit mask of those replicas. */
  mask: number;
  /** A report that includes the state, if there was one. */
  held: Held<V> | undefined;
}

/** The state of one read. */
export class ReadWork<V> {
  readonly id: number;
  readonly row: RowName;
  readonly deadlineMs: number;
  readonly byReference: boolean;
  readonly own: MemberId | undefined;
  /**
   * `quorum`: just enough replicas were asked. `all`: all replicas were asked. `others`: a quorum has answered but
   * disagrees, and the read waits briefly for more. `backoff`: the read waits before a retry.
   */
  phase: 'quorum' | 'all' | 'others' | 'backoff' = 'quorum';
  /** The id of the read's current round of requests to the replicas. Answers to earlier rounds are ignored. */
  attempt = 0;
  /** When the read's current `phase` times out. */
  dueMs = 0;
  tally: Tally;
  ranked: readonly MemberId[] = [];
  /** How many members of `ranked` have been asked. */
  asked = 0;
  /** A bit mask of the replicas that were asked for the version only. `tally` assigns the bits. */
  digests = 0;
  /**
   * `seen` holds each replica's latest report since the read was started or retried, in the order of `tally.members`.
   * `seenMask` is a bit mask of the replicas that have answered.
   */
  readonly seen: (Held<V> | undefined)[] = [undefined, undefined, undefined];
  seenMask = 0;
  /** A bit mask of the replicas that could not answer in this round. */
  failed = 0;
  /** A bit mask of the replicas whose answer is outstanding. */
  awaited = 0;
  reported: Reported<V>[] = [];
  /** The highest version among the first quorum of answers. */
  least = ZERO_VERSION;
  askedAgain = 0;
  waits = 0;
  isAnswered = false;

  constructor(
    { id, row, deadlineMs, byReference = false, own }: Extract<ReadEvent<V>, { kind: 'start' }>,
    tally: Tally,
  ) {
    this.own = own;
    this.id = id;
    this.row = row;
    this.deadlineMs = deadlineMs;
    this.byReference = byReference;
    this.tally = tally;
  }
}

export class ReadCore<V> {
  private readonly deps: ReadDeps<V>;
  private readonly maxReads: number;
  /** All reads in progress, by the id of their current round. */
  private readonly attempts = new InFlight<number, ReadWork<V>>();
  private readonly tickMs: number;
  /** When timeouts are next checked. It is Infinity while no read is in progress. */
  private nextTickMs = Number.POSITIVE_INFINITY;
  private lastId = 0;
  private effects: ReadEffect<V>[] = [];
  /**
   * Caches which replicas a read asks first, keyed by the array that `deps.rank` returned. The cache works because
   * `rank` returns the same array for a while.
   */
  private readonly firstRounds = new WeakMap<readonly MemberId[], FirstRound>();

  constructor(options: { deps: ReadDeps<V>; maxReads?: number; tickMs?: number }) {
    this.deps = options.deps;
    this.maxReads = options.maxReads ?? MAX_READS;
    this.tickMs = options.tickMs ?? READ_TICK_MS;
  }

  /** The number of unanswered reads. */
  get pending(): number {
    return this.attempts.size;
  }

  /** When the caller must next pass the event `wake` to `step`. It is Infinity while no read is in progress. */
  get wakeAtMs(): number {
    return this.nextTickMs;
  }

  /**
   * Handles one event and returns the effects to carry out. `nowMs` is the monotonic time. The caller may keep the
   * returned array.
   */
  step(event: ReadEvent<V>, nowMs: number): ReadEffect<V>[] {
    switch (event.kind) {
      case 'start':
        this.start(event, nowMs);
        break;
      case 'answer': {
        const work = this.attempts.get(event.attempt);
        if (work !== undefined) this.take(work, event.from, event.answer, nowMs);
        break;
      }
      case 'accepted': {
        const work = this.attempts.get(event.attempt);
        if (work?.own !== undefined) this.takeOwn(work, work.tally.placeOf(work.own), event.held, nowMs);
        break;
      }
      case 'late':
        for (const work of this.attempts.values()) this.shortenWait(work, nowMs);
        break;
      case 'wake':
        this.wake(nowMs);
        break;
    }
    const effects = this.effects;
    if (effects.length > 0) this.effects = [];
    return effects;
  }

  /**
   * Adds an effect to the result of the current `step`. Most steps have only one effect, and an array literal allocates
   * less than a push to an empty array.
   */
  private emit(effect: ReadEffect<V>): void {
    if (this.effects.length === 0) this.effects = [effect];
    else this.effects.push(effect);
  }

  // --- decisions that the mutants of test/sim/cluster/mutants.ts override --------------------------------------------

  /** Returns a version that the read may return, if there is one. With `wanted`, those replicas must have had it. */
  protected chosen({ reported, tally, least }: ReadWork<V>, wanted = 0): Version | undefined {
    for (let i = reported.length - 1; i >= 0; i--) {
      const { version, mask } = reported[i] as Reported<V>;
      if (tally.isQuorum(mask) && (mask & wanted) === wanted && compareVersions(version, least) >= 0) return version;
    }
    return undefined;
  }

  // --- events ------------------------------------------------------------------------------------------------------

  private start(event: Extract<ReadEvent<V>, { kind: 'start' }>, nowMs: number): void {
    const { id, row } = event;
    if (this.attempts.size >= this.maxReads) {
      this.emit({ kind: 'fail', id, reason: 'overloaded' });
      return;
    }
    if (this.nextTickMs === Number.POSITIVE_INFINITY) this.nextTickMs = nowMs + this.tickMs;
    const tally = tallyOf(this.deps.replicas(slotOfRow(row)));
    this.begin(new ReadWork<V>(event, tally), nowMs);
  }

  private take(work: ReadWork<V>, from: MemberId, answer: ReplicaAnswer<V>, nowMs: number): void {
    const place = work.tally.placeOf(from);
    if (place < 0) return;
    const bit = 1 << place;
    if ((work.awaited & bit) === 0) return;
    work.awaited &= ~bit;
    if (answer.kind === 'held') this.record(work, place, answer, (work.digests & bit) === 0);
    else work.failed |= bit;
    if (answer.kind === 'stale') this.emit({ kind: 'learn', from, epoch: answer.epoch });
    this.judge(work, nowMs);
  }

  private takeOwn(work: ReadWork<V>, place: number, held: Held<V>, nowMs: number): void {
    // Only an answer has waited for the claims and journal entries that may hide a newer version.
    const answered = work.seen[place];
    if (answered === undefined || compareVersions(held.version, answered.version) <= 0) return;
    this.record(work, place, held, true);
    this.judge(work, nowMs);
  }

  private record(work: ReadWork<V>, place: number, held: Held<V>, hasState: boolean): void {
    const { version } = held;
    const isFirst = work.seen[place] === undefined && !work.tally.isQuorum(work.seenMask);
    if (isFirst) work.least = maxVersion(work.least, version);
    work.seen[place] = held;
    work.seenMask |= 1 << place;
    let reported = reportOf(work, version);
    if (reported === undefined) {
      if (work.reported.length >= MAX_READ_VERSIONS) work.reported.shift();
      work.reported.push((reported = { version, mask: 0, held: undefined }));
    }
    reported.mask |= 1 << place;
    if (hasState) reported.held ??= held;
  }

  private shortenWait(work: ReadWork<V>, nowMs: number): void {
    if (work.phase !== 'quorum' && work.phase !== 'others') return;
    work.dueMs = Math.min(work.dueMs, nowMs + this.waitMs(work));
  }

  /**
   * Only a replica asks others again. It waits for a write in flight, so slow reads in the past must not prolong that. Any
   * other reader gains nothing from the replicas that have answered, however slow they are.
   */
  private waitMs({ phase, own, ranked, tally, awaited }: ReadWork<V>): number {
    const { deps } = this;
    if (phase === 'others' && own !== undefined)
      return Math.min(deps.hedgeAfterMs(ranked), deps.patienceMs?.(ranked) ?? Number.POSITIVE_INFINITY);
    return deps.hedgeAfterMs(ranked.filter((member) => (tally.bitOf(member) & awaited) !== 0));
  }

  private wake(nowMs: number): void {
    if (nowMs < this.nextTickMs) return;
    for (const work of this.attempts.values()) {
      if (this.isOutdated(work)) this.begin(work, nowMs);
      else if (work.dueMs > nowMs) continue;
      else if (work.phase === 'quorum') this.askAll(work, nowMs);
      else if (work.phase === 'backoff') this.begin(work, nowMs);
      else if (work.phase === 'others' && this.mayWait(work, nowMs) && this.chosen(work) === undefined) {
        work.askedAgain = 0;
        this.awaitOthers(work, nowMs);
        this.askBehind(work);
      } else this.conclude(work, nowMs);
    }
    this.nextTickMs = this.attempts.size > 0 ? nowMs + this.tickMs : Number.POSITIVE_INFINITY;
  }

  // --- decisions ---------------------------------------------------------------------------------------------------

  /**
   * Whether a replica has refused the round, and the slot has other replicas by now. The round might otherwise wait until
   * its timeout for a silent replica that the new ones do not need.
   */
  private isOutdated({ phase, failed, tally, row }: ReadWork<V>): boolean {
    return phase === 'all' && failed !== 0 && tally !== tallyOf(this.deps.replicas(slotOfRow(row)));
  }

  /** Starts a round by asking just enough replicas for a quorum. */
  private begin(work: ReadWork<V>, nowMs: number): void {
    this.attempts.delete(work.attempt);
    if (work.deadlineMs <= nowMs) {
      this.finish(work, { kind: 'fail', id: work.id, reason: 'no-quorum' });
      return;
    }
    work.phase = 'quorum';
    work.attempt = ++this.lastId;
    this.attempts.set(work.attempt, work);
    const tally = tallyOf(this.deps.replicas(slotOfRow(work.row)));
    work.tally = tally;
    work.ranked = this.deps.rank(tally.members, tally.changingMask);
    for (let place = 0; place < tally.members.length; place++) work.seen[place] = undefined;
    work.seen.length = tally.members.length;
    work.seenMask = 0;
    work.failed = 0;
    work.awaited = 0;
    work.reported = [];
    work.least = ZERO_VERSION;
    const { members, digests } = this.firstRoundOf(tally, work.ranked);
    work.asked = 0;
    work.digests = digests;
    while (work.asked < members.length) this.askNext(work);
    work.dueMs = nowMs + this.deps.hedgeAfterMs(members);
  }

  private firstRoundOf(tally: Tally, ranked: readonly MemberId[]): FirstRound {
    let round = this.firstRounds.get(ranked);
    if (round === undefined) this.firstRounds.set(ranked, (round = firstRound(tally, ranked)));
    return round;
  }

  private judge(work: ReadWork<V>, nowMs: number): void {
    const version = this.preferred(work, nowMs);
    if (version !== undefined) this.deliver(work, version);
    else if (work.phase === 'quorum') {
      if (work.failed !== 0 || work.awaited === 0) this.askAll(work, nowMs);
    } else if (work.phase !== 'backoff') {
      const hasQuorum = work.tally.isQuorum(work.seenMask);
      if (hasQuorum && work.phase === 'all') this.awaitOthers(work, nowMs);
      const mayWait = hasQuorum && this.mayWait(work, nowMs);
      if (mayWait) this.askBehind(work);
      if (work.awaited === 0 && (!mayWait || awaitsOnlyMove(work))) this.conclude(work, nowMs);
    }
  }

  /** Like `chosen`, but waits for a version of a large collection whose elements this node has. */
  private preferred(work: ReadWork<V>, nowMs: number): Version | undefined {
    const version = this.chosen(work);
    if (version === undefined || !this.mayWait(work, nowMs)) return version;
    const needsOwn = this.deps.isReference?.(this.stateOf(work, version)) === true;
    return needsOwn ? this.chosen(work, work.tally.bitOf(work.own as MemberId)) : version;
  }

  /** Whether the read may still wait for a write in flight. After a change of replicas, their votes would not count. */
  private mayWait({ own, tally, failed, waits, deadlineMs, row }: ReadWork<V>, nowMs: number): boolean {
    if (own === undefined || (tally.bitOf(own) & ~failed) === 0 || waits > MAX_WAITS) return false;
    return nowMs < deadlineMs && tally === tallyOf(this.deps.replicas(slotOfRow(row)));
  }

  /** Asks the replicas again whose version is older than another's. */
  private askBehind(work: ReadWork<V>): void {
    const highest = work.reported.reduce((most, { version }) => maxVersion(most, version), ZERO_VERSION);
    for (const [place, held] of work.seen.entries()) {
      const member = work.tally.members[place] as MemberId;
      const isIdle = ((work.awaited | work.failed) & (1 << place)) === 0;
      if (held === undefined || !isIdle || compareVersions(held.version, highest) >= 0) continue;
      // This node reports nearly all its versions by itself, so it is asked only after a wait.
      if ((member !== work.own || work.waits > 1) && work.askedAgain++ < MAX_ASKED_AGAIN) this.ask(work, member);
    }
  }

  /** Called when a quorum has answered with different versions. Waits briefly for further reports. */
  private awaitOthers(work: ReadWork<V>, nowMs: number): void {
    work.waits++;
    work.phase = 'others';
    work.dueMs = Math.min(work.deadlineMs, nowMs + this.waitMs(work));
  }

  /** Completes the read with the state of a chosen version, and repairs replicas that have an older one. */
  private deliver(work: ReadWork<V>, version: Version): void {
    const value = this.stateOf(work, version);
    const { seen } = work;
    for (let place = 0; place < seen.length; place++) {
      const held = seen[place];
      if (held === undefined || compareVersions(held.version, version) >= 0) continue;
      const member = work.tally.members[place] as MemberId;
      const request = { kind: 'accept', row: work.row, ballot: version, value, next: version } as const;
      this.emit({ kind: 'repair', to: member, request });
    }
    this.finish(work, { kind: 'done', id: work.id, row: work.row, version, value });
  }

  /**
   * Returns the state of a version that a quorum has reported. The replicas that were asked for the version only do not
   * form a quorum, so at least one member of any quorum has sent the state.
   */
  private stateOf(work: ReadWork<V>, version: Version): V | undefined {
    return must(reportOf(work, version)?.held, 'a quorum reported the version, but no replica sent its state').value;
  }

  /** Asks the remaining replicas for the complete row. */
  private askAll(work: ReadWork<V>, nowMs: number): void {
    work.phase = 'all';
    while (work.asked < work.ranked.length) this.askNext(work);
    work.dueMs = Math.min(work.deadlineMs, nowMs + READ_PHASE_TIMEOUT_MS);
    this.judge(work, nowMs);
  }

  /**
   * Ends a round that waits no longer. If a quorum has answered without agreeing, the read ends with `settle`. If none
   * has answered, the round is retried after a delay.
   */
  private conclude(work: ReadWork<V>, nowMs: number): void {
    const version = this.chosen(work);
    if (version !== undefined) {
      this.deliver(work, version);
      return;
    }
    if (work.deadlineMs > nowMs && work.tally.isQuorum(work.seenMask)) {
      this.finish(work, { kind: 'settle', id: work.id, row: work.row, deadlineMs: work.deadlineMs });
      return;
    }
    work.phase = 'backoff';
    work.dueMs = Math.min(work.deadlineMs, nowMs + retryMs.REQUEST);
  }

  // --- helpers -------------------------------------------------------------------------------------------------------

  private askNext(work: ReadWork<V>): void {
    this.ask(work, work.ranked[work.asked++] as MemberId);
  }

  private ask(work: ReadWork<V>, to: MemberId): void {
    assert((work.awaited & work.tally.bitOf(to)) === 0, 'a read has one request at a time in flight to a replica');
    work.awaited |= work.tally.bitOf(to);
    const digest = (work.digests & work.tally.bitOf(to)) !== 0;
    const { row, byReference } = work;
    const request =
      byReference && !digest
        ? ({ kind: 'read', row, digest, byReference } as const)
        : ({ kind: 'read', row, digest } as const);
    this.emit({ kind: 'ask', id: work.id, attempt: work.attempt, to, request });
  }

  private finish(work: ReadWork<V>, effect: ReadEffect<V>): void {
    assert(!work.isAnswered, 'a read is answered once');
    work.isAnswered = true;
    this.attempts.delete(work.attempt);
    this.emit(effect);
  }
}

/** Whether only the new replicas of a move lack a version. No write need be in flight then, and the move may take long. */
function awaitsOnlyMove<V>({ reported, tally, least }: ReadWork<V>): boolean {
  const incoming = ~tally.currentMask;
  return reported.some(
    ({ version, mask }) =>
      !tally.isQuorum(mask) && tally.isQuorum(mask | incoming) && compareVersions(version, least) >= 0,
  );
}

function reportOf<V>({ reported }: ReadWork<V>, version: Version): Reported<V> | undefined {
  return reported.findLast((each) => equalVersions(each.version, version));
}

/**
 * The replicas that a quorum read asks first. `digests` is a bit mask of those that are asked only for the row's
 * version, without its state.
 */
interface FirstRound {
  readonly members: readonly MemberId[];
  readonly digests: number;
}

/**
 * Picks the replicas that a read asks first: the shortest prefix of `ranked` that is a quorum. The first replica is
 * asked for the state, and the others for a digest (only the version). The replicas that send digests must not form a
 * quorum by themselves, or a quorum could agree on a version whose state nobody has sent. If they would form one, the
 * last replica is asked for the state too.
 */
function firstRound(tally: Tally, ranked: readonly MemberId[]): FirstRound {
  let mask = 0;
  let first = 0;
  while (!tally.isQuorum(mask))
    mask |= tally.bitOf(must(ranked[first++], 'the ranking must contain a quorum of replicas'));
  const firstBit = tally.bitOf(ranked[0] as MemberId);
  const lastBit = tally.bitOf(ranked[first - 1] as MemberId);
  // At least one member of every possible quorum must send the row's state, not just its version. The first replica
  // always does. If the others form a quorum without it, the last replica must send the state too.
  const digests = tally.isQuorum(mask & ~firstBit) ? mask & ~firstBit & ~lastBit : mask & ~firstBit;
  assert(!tally.isQuorum(digests), 'every quorum of answers includes the state');
  return { members: ranked.slice(0, first), digests };
}
