/**
 * The Paxos proposer. Every row is a CASPaxos register (Rystsov 2018) on its replicas: see docs/design/register.md.
 *
 * ```
 * change(row, f)   PREPARE(B) at a majority → take the value with the highest version → run f
 *                  → ACCEPT(B, f(value), next ballot) at a majority → reply
 * ```
 *
 * PREPARE is skipped if the row's next ballot is cached and this node's copy still has the version that the replicas
 * accepted when they promised that ballot. Writes that arrive during an attempt are queued, and all queued writes go
 * into the next ACCEPT.
 *
 * The class is pure: `step(event, nowMs)` returns effects, and time, randomness, the clock and the local copies are
 * passed in. The shell (coordinator/coordinator.ts) carries out `ask` effects, also those addressed to this node, and
 * passes the answers back as events.
 *
 * Invariants:
 * - A row has at most one attempt in progress. Answers to any other attempt are ignored.
 * - A ballot is used for at most one ACCEPT. It is removed from the cache before use, and put back only if nothing was
 *   sent because the handlers had to wait for data (`later`).
 * - A proposal may be a delta against the version that it builds on (row-delta.ts). A replica with another version
 *   answers `need` and is sent the complete state, once (effect `whole`). Until it answers again, or if the state
 *   cannot be sent, the outcome at that replica is unknown.
 * - f runs again only if its earlier proposal can never be chosen. An ACCEPT(B) can never be chosen if every replica
 *   refused it permanently, or if a majority has promised a higher ballot and stores only versions below B. If that
 *   majority's highest version is B, the next version builds on B, and the write succeeds when that version is chosen.
 *   If the highest version is above B, the proposer cannot know whether that version includes the write, and the
 *   outcome is `uncertain`. A write is also `uncertain` if its second proposal has an unknown outcome too.
 * - A write is answered once, at the latest one phase timeout after its deadline.
 *
 * Requires: a request is delivered at most once (the bus never resends a frame). Otherwise a replica could accept the
 * first copy, be overwritten, and refuse the second copy, and "every replica refused" would prove nothing.
 */

import { assert } from '../../util/assert.ts';
import type { MemberId } from '../../cluster/member.ts';
import { BallotCache, type CachedBallot, isOld } from './ballot-cache.ts';
import { STAMPS_PER_MS } from '../../keyspace/versions/hlc.ts';
import { InFlight } from './in-flight.ts';
import { isMarkRow, slotOfRow, speaksForSlot, type RowName } from '../../keyspace/rows/row-name.ts';
import type { ReplicaAnswer, ReplicaRequest } from './replica-message.ts';
import { Attempt, AttemptTable, type Begun, type Doubt, RowWork, type Waiting } from './register-attempt.ts';
import {
  awaitsOnlyLate,
  awaitsOnlySilent,
  changesOf,
  doubtOf,
  isDecisive,
  lastReplicasMs,
  leftOutOf,
  requeueNoOps,
  shouldYield,
  wantsAll,
} from './register-attempt.ts';
import { backoffMs, CEILING_TRIES, DEFAULT_LIMITS, MAX_MARK_AHEAD_MS, PROMPT_RETRIES } from './register-limits.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import { EngineError } from '../../engine/engine-error.ts';
import type {
  ChangeOutcome,
  Chosen,
  Held,
  RegisterEffect,
  RegisterEvent,
  RegisterLimits,
  RegisterDeps,
  Result,
} from './register-deps.ts';
import {
  compareVersions,
  equalVersions,
  isCeiling,
  ZERO_VERSION,
  type Version,
} from '../../keyspace/versions/version.ts';

const UNCERTAIN = { kind: 'uncertain' } as const;
const NONE: readonly never[] = [];

export class RegisterCore<V, C, R> {
  protected readonly ballots: BallotCache;
  private readonly deps: RegisterDeps<V, C, R>;
  private readonly limits: RegisterLimits;
  private readonly rows = new InFlight<RowName, RowWork<V, C, R>>();
  private readonly attempts = new AttemptTable<V, C, R>();
  /** When timeouts are next checked. It is Infinity while no write is in progress. */
  private nextTickMs = Number.POSITIVE_INFINITY;
  private changes = 0;
  /**
   * While `hold` is in effect, the rows whose new writes wait for the event `begin`, so that several writes of a row
   * can share one ACCEPT. It is undefined at all other times.
   */
  private held: RowWork<V, C, R>[] | undefined = undefined;
  private effects: RegisterEffect<V, C, R>[] = [];

  constructor(options: { deps: RegisterDeps<V, C, R>; limits?: Partial<RegisterLimits>; ballots?: BallotCache }) {
    this.deps = options.deps;
    this.limits = { ...DEFAULT_LIMITS, ...options.limits };
    this.ballots = options.ballots ?? new BallotCache();
  }

  /** The number of unanswered writes, including those on the fast path. */
  get pending(): number {
    return this.changes;
  }

  /** When the caller must next pass the event `wake` to `step`. It is Infinity while no write is in progress. */
  get wakeAtMs(): number {
    return this.nextTickMs;
  }

  /** Whether the row has writes that are queued or in progress. */
  isAtWork(row: RowName): boolean {
    return this.rows.has(row);
  }

  /** Whether a write of the row could start immediately. */
  isIdle(row: RowName): boolean {
    return this.held === undefined && !this.rows.has(row);
  }

  /**
   * Counts one more write towards the limit on pending writes. Returns false, without counting it, if the limit is
   * reached. The fast path calls this for its writes too. It must then either call `release`, or hand the write over to
   * this class with `adopt`.
   */
  reserve(): boolean {
    if (this.changes >= this.limits.maxChanges) return false;
    this.changes++;
    return true;
  }

  release(count = 1): void {
    assert(this.changes >= count, 'a write must end only once');
    this.changes -= count;
  }

  /** Takes over a write whose ACCEPT the fast path has sent or will send. Returns the attempt's id. */
  adopt(begun: Begun<V, C, R>, nowMs: number): number {
    assert(!this.rows.has(begun.row), 'the core must not adopt a write of a row that it is already writing');
    const work = this.attempts.adopt(begun);
    this.rows.set(begun.row, work);
    this.tickFrom(nowMs);
    return (work.attempt as Attempt<V, R>).id;
  }

  /** Whether any row that matches the predicate has writes that are queued or in progress. */
  hasWork(isSuch: (row: RowName) => boolean): boolean {
    for (const { row } of this.rows.values()) if (isSuch(row)) return true;
    return false;
  }

  /** Whether answers to this attempt still matter. */
  isUnderWay(attempt: number): boolean {
    return this.attempts.workOf(attempt) !== undefined;
  }

  /**
   * Whether the attempt's ACCEPT may still be sent to a replica. It may not once the attempt has ended or the slot's
   * replica set has changed. In the latter case the request would carry the new topology epoch, so the recipient would
   * vote as a member of the new set, while the attempt counts a majority of the old one.
   */
  mayStillAsk(attempt: number): boolean {
    const work = this.attempts.workOf(attempt);
    return work?.attempt !== undefined && this.mayAccept(work, work.attempt);
  }

  /** Whether the attempt has no majority yet, but can still reach one. */
  isOpen(attempt: number): boolean {
    const under = this.attempts.workOf(attempt)?.attempt;
    return under !== undefined && !under.tally.isHopeless(under.refused | under.unable);
  }

  /**
   * Called when a replica has refused a write of the row because it had promised the ballot `max` to another node,
   * although the other replicas may have accepted the write. That replica would refuse the row's cached ballot too. So
   * the cached ballot is dropped, and the row's next write starts with a PREPARE.
   */
  outpromised(row: RowName, max: Version): void {
    // A replica that has crashed refuses every ballot for a while, and no other node is writing the row.
    if (isCeiling(max)) return;
    this.deps.clock.observe(max.stamp);
    this.ballots.drop(row);
    const attempt = this.rows.get(row)?.attempt;
    if (attempt !== undefined) attempt.conflictSeen = true;
  }

  /**
   * Delays new writes until the event `begin`, which must follow in the same tick. The delayed writes of one row then
   * share one ACCEPT.
   */
  hold(): void {
    this.held ??= [];
  }

  /**
   * Handles one event and returns the effects to carry out. `nowMs` is the monotonic time. The caller may keep the
   * returned array.
   */
  step(event: RegisterEvent<V, C>, nowMs: number): RegisterEffect<V, C, R>[] {
    switch (event.kind) {
      case 'submit':
        this.submit(event.row, { change: event.change, deadlineMs: event.deadlineMs }, nowMs);
        break;
      case 'answer': {
        const work = this.attempts.workOf(event.attempt);
        if (work !== undefined) this.take(work, work.attempt as Attempt<V, R>, event.from, event.answer, nowMs);
        break;
      }
      case 'loaded': {
        const work = this.rows.get(event.row);
        if (work?.isLoading === true) this.begin(work, nowMs);
        break;
      }
      case 'begin': {
        const { held } = this;
        this.held = undefined;
        for (const work of held ?? []) this.begin(work, nowMs);
        break;
      }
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
  private emit(effect: RegisterEffect<V, C, R>): void {
    if (this.effects.length === 0) this.effects = [effect];
    else this.effects.push(effect);
  }

  // --- decisions that the mutants of test/sim/cluster/mutants.ts override --------------------------------------------

  /** Whether a failed ACCEPT can never take effect, because every replica has refused it permanently. */
  protected leftNoTrace(attempt: Attempt<V, R>): boolean {
    return attempt.tally.isAll(attempt.refused);
  }

  /**
   * Whether the ballot that was promised along with this ACCEPT may be cached for the row's next write. It may not
   * after a conflict, which means that another node is writing the row. A direct write asks for no such promise, so it
   * has no ballot to cache.
   */
  protected mayCache(attempt: Attempt<V, R>): boolean {
    return !attempt.conflictSeen && !equalVersions(attempt.next, attempt.ballot);
  }

  /**
   * Whether the replicas that promised may be asked to accept. They may not if the slot's replica set has changed since
   * the PREPARE, because their majority is then no longer a quorum. The replicas cannot detect this themselves: the
   * ACCEPT would carry the new epoch, so those that remain replicas would accept it.
   */
  protected mayAccept(work: RowWork<V, C, R>, attempt: Attempt<V, R>): boolean {
    return this.deps.mayAccept(slotOfRow(work.row), attempt.replicas);
  }

  /** Returns whichever of two answers to a PREPARE has the higher version. The proposal is computed from that state. */
  protected choose(best: Held<V>, answered: Held<V>): Held<V> {
    return compareVersions(answered.version, best.version) > 0 ? answered : best;
  }

  /**
   * Determines whether the row's state includes an earlier proposal whose outcome was unknown (`in`) or does not
   * (`out`). `found` is the highest version stored by a majority that has since promised a later ballot.
   */
  protected fateOf({ version }: Doubt<C, R>, found: Version): 'in' | 'out' | 'unknown' {
    const order = compareVersions(found, version);
    return order === 0 ? 'in' : order < 0 ? 'out' : 'unknown';
  }

  /** Whether the write's deadline leaves time for another PREPARE, which would reveal whether the write took effect. */
  protected mayAskAgain({ deadlineMs }: Waiting<C>, nowMs: number): boolean {
    return deadlineMs > nowMs;
  }

  /**
   * Called when an ACCEPT has failed with an unknown outcome. It exists only so that a mutant (a deliberately broken
   * subclass in the tests) can override it to reuse the ballot.
   */
  protected abandon(_work: RowWork<V, C, R>, _attempt: Attempt<V, R>): void {}

  // --- events ------------------------------------------------------------------------------------------------------

  private submit(row: RowName, waiting: Waiting<C>, nowMs: number): void {
    if (!this.reserve()) {
      this.emit({ kind: 'reply', change: waiting.change, outcome: { kind: 'overloaded' } });
      return;
    }
    let work = this.rows.get(row);
    if (work !== undefined) {
      work.waiting.push(waiting);
      // A PREPARE that waits for the last replica on behalf of no-op writes must not hold this write up.
      const { attempt } = work;
      if (attempt?.isPromised === true && attempt.result === undefined) this.judgePrepare(work, attempt, nowMs);
      return;
    }
    work = new RowWork(row, waiting);
    this.rows.set(row, work);
    this.tickFrom(nowMs);
    if (this.held === undefined) this.begin(work, nowMs);
    else this.held.push(work);
  }

  private tickFrom(nowMs: number): void {
    if (this.nextTickMs === Number.POSITIVE_INFINITY) this.nextTickMs = nowMs + this.limits.tickMs;
  }

  private take(
    work: RowWork<V, C, R>,
    attempt: Attempt<V, R>,
    from: MemberId,
    answer: ReplicaAnswer<V>,
    nowMs: number,
  ): void {
    const bit = attempt.tally.bitOf(from);
    if (bit === 0 || ((attempt.yes | attempt.refused | attempt.unable) & bit) !== 0) return;
    switch (answer.kind) {
      case 'promised':
        if (attempt.result !== undefined) return;
        attempt.yes |= bit;
        attempt.best = this.choose(attempt.best, attempt.stateIn(answer));
        break;
      case 'accepted':
        if (attempt.result === undefined) return;
        attempt.yes |= bit;
        break;
      case 'conflict':
        attempt.refused |= bit;
        attempt.conflictSeen ||= !isCeiling(answer.max);
        attempt.ceilingSeen ||= isCeiling(answer.max);
        if (!isCeiling(answer.max) || work.tries >= CEILING_TRIES) this.deps.clock.observe(answer.max.stamp);
        break;
      case 'stale':
        attempt.refused |= bit;
        this.emit({ kind: 'learn', from, epoch: answer.epoch });
        break;
      case 'unsent':
        attempt.refused |= bit;
        break;
      case 'need':
        if (attempt.result === undefined) return;
        if ((attempt.needed & bit) === 0) {
          // The replica could not apply the delta, and will not be sent the complete state because the replica set has
          // changed. It has accepted nothing, so its answer counts as a permanent refusal.
          if (!this.mayAccept(work, attempt)) {
            attempt.refused |= bit;
            break;
          }
          this.sendWhole(work, attempt, from, bit);
          return;
        }
        attempt.unable |= bit;
        break;
      case 'unable':
        attempt.unable |= bit;
        attempt.aheadSeen ||= answer.reason === 'ahead';
        break;
      case 'held':
        return;
    }
    if (attempt.result === undefined) this.judgePrepare(work, attempt, nowMs);
    else this.judgeAccept(work, attempt, nowMs);
  }

  private sendWhole(work: RowWork<V, C, R>, attempt: Attempt<V, R>, to: MemberId, bit: number): void {
    attempt.needed |= bit;
    const { ballot, next, result } = attempt;
    const request = { kind: 'accept', row: work.row, ballot, value: result?.value, next } as const;
    this.emit({ kind: 'whole', attempt: attempt.id, to, request });
  }

  private wake(nowMs: number): void {
    if (nowMs < this.nextTickMs) return;
    for (const work of this.rows.values()) {
      const attempt = work.attempt;
      const isDue = work.dueMs <= nowMs || awaitsOnlySilent(work, this.deps);
      if (!isDue && !awaitsOnlyLate(work, this.deps, nowMs)) continue;
      if (attempt?.result !== undefined) this.fail(work, attempt, nowMs);
      else if (attempt?.isPromised === true) this.promised(work, attempt, nowMs);
      else if (isDue) this.begin(work, nowMs);
      else this.backOff(work, nowMs);
    }
    this.nextTickMs = this.rows.size > 0 ? nowMs + this.limits.tickMs : Number.POSITIVE_INFINITY;
  }

  // --- phases ------------------------------------------------------------------------------------------------------

  /** Starts the row's next attempt, or forgets the row if it has no more writes. */
  private begin(work: RowWork<V, C, R>, nowMs: number): void {
    this.attempts.end(work);
    work.isLoading = false;
    this.dropOverdue(work, nowMs);
    if (work.waiting.length === 0 && work.doubt === undefined) {
      this.rows.delete(work.row);
      return;
    }
    if (shouldYield(work, this.deps)) {
      work.batch = work.waiting.splice(0);
      this.passOn(work, nowMs);
      return;
    }
    const replicas = this.deps.replicas(slotOfRow(work.row));
    const local = this.deps.held(work.row);
    const cached = this.ballots.take(work.row, replicas, nowMs);
    if (
      cached !== undefined &&
      work.doubt === undefined &&
      local !== undefined &&
      equalVersions(local.version, cached.version)
    ) {
      this.startAccept(work, replicas, cached, local, nowMs);
    } else {
      this.startPrepare(work, replicas, local, nowMs);
    }
  }

  private startPrepare(work: RowWork<V, C, R>, replicas: Replicas, local: Held<V> | undefined, nowMs: number): void {
    if (work.tries > 0 && !work.isTooFarAhead && speaksForSlot(work.row)) this.advanceClock(work.tries);
    const ballot = this.newBallot();
    if (ballot === undefined) {
      this.backOff(work, nowMs);
      return;
    }
    const attempt = new Attempt<V, R>(this.attempts.newId(), ballot, replicas, local);
    attempt.unable = leftOutOf(work, attempt, this.deps);
    attempt.leftOut = attempt.unable;
    const have = local?.version ?? ZERO_VERSION;
    let dueMs = nowMs + this.limits.phaseTimeoutMs;
    for (const waiting of work.waiting) if (waiting.deadlineMs < dueMs) dueMs = waiting.deadlineMs;
    for (const waiting of work.doubt?.changes ?? NONE) if (waiting.deadlineMs < dueMs) dueMs = waiting.deadlineMs;
    this.ask(work, attempt, { kind: 'prepare', row: work.row, ballot, have }, dueMs);
  }

  private judgePrepare(work: RowWork<V, C, R>, attempt: Attempt<V, R>, nowMs: number): void {
    if (!attempt.isPromised) {
      if (attempt.tally.isHopeless(attempt.refused | attempt.unable)) this.backOff(work, nowMs);
    } else if (wantsAll(work, attempt, this.deps)) work.dueMs = Math.min(work.dueMs, nowMs + lastReplicasMs(this.deps));
    else this.promised(work, attempt, nowMs);
  }

  private promised(work: RowWork<V, C, R>, attempt: Attempt<V, R>, nowMs: number): void {
    if (!this.mayAccept(work, attempt)) {
      this.begin(work, nowMs);
      return;
    }
    this.attempts.end(work);
    if (work.doubt !== undefined) this.judgeDoubt(work, work.doubt, attempt.best.version);
    if (work.doubt === undefined && work.waiting.length === 0) this.begin(work, nowMs);
    else this.startAccept(work, attempt.replicas, { ballot: attempt.ballot, sinceMs: nowMs }, attempt.best, nowMs);
  }

  private judgeDoubt(work: RowWork<V, C, R>, doubt: Doubt<C, R>, found: Version): void {
    const fate = this.fateOf(doubt, found);
    doubt.isOut = fate === 'out';
    // Do not answer yet, even if the PREPARE has shown whether the earlier proposal took effect. That proposal may be
    // stored by only a minority of the replicas, so the finding becomes final only when the row's next version is
    // chosen.
    if (doubt.isOut || (fate === 'in' && doubt.replies !== undefined)) return;
    work.doubt = undefined;
    for (const waiting of doubt.changes) this.reply(waiting, UNCERTAIN);
  }

  /**
   * Runs the queued writes and proposes the result. Requires: a majority has promised `ballot`, and `held` is the state
   * with the highest version in that majority.
   */
  private startAccept(
    work: RowWork<V, C, R>,
    replicas: Replicas,
    { ballot, sinceMs }: Pick<CachedBallot, 'ballot' | 'sinceMs'>,
    held: Held<V>,
    nowMs: number,
  ): void {
    const isOutdated = this.deps.needsNewStamp?.(work.row, ballot, held.value) === true || isOld({ sinceMs }, nowMs);
    // If the write cannot use its ballot as the row's modification time, it gets a fresh timestamp. That timestamp must
    // differ from `next`, because the row's next write may use `next` as its own modification time.
    const modified = isOutdated ? this.newBallot() : ballot;
    const next = this.newBallot();
    if (next === undefined || modified === undefined) {
      this.backOff(work, nowMs);
      return;
    }
    const { doubt } = work;
    const again = doubt?.isOut === true ? doubt.changes : NONE;
    const room = Math.min(
      this.limits.maxBatch - again.length,
      this.deps.maxBatchOn?.(work.row, held.value) ?? Infinity,
    );
    if (work.waiting.length <= room) {
      work.batch = work.waiting;
      work.waiting = [];
    } else work.batch = work.waiting.splice(0, room);
    const changes = changesOf(again, work.batch);
    if (doubt?.isOut === true) doubt.replies = undefined;
    let result = this.deps.run(work.row, changes, held.value, modified, held.version);
    if (result === 'elsewhere' && doubt === undefined) {
      this.passOn(work, nowMs);
      return;
    }
    if (typeof result === 'string') {
      work.waiting = [...work.batch, ...work.waiting];
      work.batch = [];
    } else assert(result.replies.length === changes.length, 'a proposal must have one reply for each write');
    // Writes that are in doubt can be passed on only once a chosen version has settled that.
    if (result === 'behind' || result === 'elsewhere') result = { value: held.value, replies: NONE };
    if (typeof result === 'string') {
      if (result === 'moved') this.backOff(work, nowMs);
      else this.load(work, { ballot, version: held.version, replicas, sinceMs }, nowMs);
      return;
    }
    assert(compareVersions(next, ballot) > 0, 'the next ballot must be higher than the current one');
    const attempt = new Attempt<V, R>(this.attempts.newId(), ballot, replicas, held, result, next);
    const request = { kind: 'accept', row: work.row, ballot, value: result.value, next } as const;
    const wayMs = this.deps.transferMs?.(result.value) ?? 0;
    this.ask(work, attempt, request, nowMs + this.limits.phaseTimeoutMs + wayMs);
  }

  private passOn(work: RowWork<V, C, R>, nowMs: number): void {
    const { batch } = work;
    work.batch = [];
    this.release(batch.length);
    for (const { change } of batch) this.emit({ kind: 'pass-on', change });
    this.begin(work, nowMs);
  }

  /**
   * Suspends the row's writes until the event `loaded` reports that their data is in memory. Nothing was sent under the
   * promised ballot, so the ballot goes back into the cache.
   */
  private load(work: RowWork<V, C, R>, promised: CachedBallot, nowMs: number): void {
    this.ballots.put(work.row, promised);
    work.isLoading = true;
    work.dueMs = nowMs + this.limits.phaseTimeoutMs;
  }

  private judgeAccept(work: RowWork<V, C, R>, attempt: Attempt<V, R>, nowMs: number): void {
    const { tally } = attempt;
    if (tally.isQuorum(attempt.yes)) this.succeed(work, attempt, nowMs);
    else if (tally.isAll(attempt.yes | attempt.refused | attempt.unable)) this.fail(work, attempt, nowMs);
    else if (this.deps.learnersOf !== undefined) this.tellLearners(work, attempt);
  }

  /**
   * Sends an early reply to each learner whose own vote would complete the majority. A learner is a replica that
   * forwarded one of the writes, and answers its client once it has accepted the proposal
   * (coordinator/learner-reply.ts).
   */
  private tellLearners({ batch }: RowWork<V, C, R>, attempt: Attempt<V, R>): void {
    for (let i = 0; i < batch.length; i++) {
      const { change } = batch[i] as Waiting<C>;
      for (const learner of this.deps.learnersOf?.(change) ?? [])
        if (isDecisive(attempt, learner)) this.emit({ kind: 'tell-learner', change, version: attempt.ballot, learner });
    }
  }

  private succeed(work: RowWork<V, C, R>, attempt: Attempt<V, R>, nowMs: number): void {
    const { batch, doubt } = work;
    const { replies, value } = attempt.result as Result<V, R>;
    const chosen = { row: work.row, version: attempt.ballot, value };
    work.batch = [];
    work.tries = 0;
    work.outbid = 0;
    let first = 0;
    if (doubt !== undefined) {
      work.doubt = undefined;
      // A proposal that only lets the local copy catch up has not run them again, but has ruled their first run out.
      if (doubt.isOut && replies.length === 0) work.waiting = [...doubt.changes, ...work.waiting];
      else this.replyDone(doubt.changes, doubt.replies ?? replies, 0, chosen);
      if (doubt.isOut) first = doubt.changes.length;
    }
    this.replyDone(batch, replies, first, chosen);
    if (this.mayCache(attempt)) {
      const { next: ballot, ballot: version, replicas } = attempt;
      this.ballots.put(work.row, { ballot, version, replicas, sinceMs: nowMs });
    }
    this.begin(work, nowMs);
  }

  /** Answers each of `changes` with `done`. `first` is the index in `replies` of the first write's reply. */
  private replyDone(changes: readonly Waiting<C>[], replies: readonly R[], first: number, chosen: Chosen<V>): void {
    const { version } = chosen;
    for (let i = 0; i < changes.length; i++) {
      this.reply(changes[i] as Waiting<C>, { kind: 'done', reply: replies[first + i] as R, version }, chosen);
    }
  }

  private fail(work: RowWork<V, C, R>, attempt: Attempt<V, R>, nowMs: number): void {
    if (this.leftNoTrace(attempt)) {
      work.waiting = [...work.batch, ...work.waiting];
      work.batch = [];
      this.backOff(work, nowMs);
      return;
    }
    this.abandon(work, attempt);
    const { batch, doubt } = work;
    work.batch = [];
    for (const waiting of doubt?.changes ?? []) this.reply(waiting, UNCERTAIN);
    const replies = (attempt.result as Result<V, R>).replies.slice(doubt?.isOut === true ? doubt.changes.length : 0);
    work.doubt = undefined;
    // If the ACCEPT of a flush marker has an unknown outcome, the flush is answered `uncertain` at once. Even if a
    // later PREPARE found the marker, the flush would not have succeeded: the marker keeps its original timestamp, so
    // it does not delete rows written since. The flush cannot be retried either, because a replica that has accepted
    // the marker may already have deleted rows.
    if (isMarkRow(work.row)) for (const waiting of batch) this.reply(waiting, UNCERTAIN);
    else work.doubt = this.doubtOf(batch, replies, attempt.ballot, nowMs);
    if (this.deps.looks !== undefined) requeueNoOps(work, this.deps.looks);
    // A doubt is best resolved before the row changes again. But two proposers that are each one of the only two prompt
    // replicas would outbid each other's ACCEPTs in turn for ever, unless they pause.
    if (attempt.conflictSeen && ++work.outbid > PROMPT_RETRIES) this.backOffBy(work, nowMs, work.outbid);
    else this.begin(work, nowMs);
  }

  /**
   * Handles writes whose proposal has an unknown outcome. Writes that are past their deadline are answered `uncertain`.
   * The others are returned, so that another PREPARE can find out whether they took effect. Returns undefined if no
   * write is left.
   */
  private doubtOf(
    batch: readonly Waiting<C>[],
    replies: readonly R[] | undefined,
    version: Version,
    nowMs: number,
  ): Doubt<C, R> | undefined {
    const mayAsk = batch.map((waiting) => this.mayAskAgain(waiting, nowMs));
    for (const [i, waiting] of batch.entries()) if (mayAsk[i] !== true) this.reply(waiting, UNCERTAIN);
    return doubtOf(batch, replies, version, mayAsk);
  }

  /** Backs off exponentially and with jitter, so that one of several competing proposers succeeds. */
  private backOff(work: RowWork<V, C, R>, nowMs: number): void {
    this.backOffBy(work, nowMs, work.tries++);
  }

  private backOffBy(work: RowWork<V, C, R>, nowMs: number, tries: number): void {
    work.isTooFarAhead = work.attempt?.aheadSeen === true && !work.attempt.conflictSeen;
    work.hasMetCeiling = work.attempt?.ceilingSeen === true;
    this.attempts.end(work);
    work.dueMs = nowMs + backoffMs(tries, this.deps.random(), this.deps.remoteRttMs?.());
  }

  // --- helpers -------------------------------------------------------------------------------------------------------

  /**
   * Returns a new ballot. Returns undefined if the clock cannot issue a timestamp, which happens when it has reached
   * the upper bound that it stored on disk and cannot store a higher one.
   */
  newBallot(): Version | undefined {
    try {
      return { stamp: this.deps.clock.next(), actor: this.deps.actor };
    } catch (error) {
      if (error instanceof EngineError && error.code === 'refused') return undefined;
      throw error;
    }
  }

  /**
   * Moves this node's hybrid logical clock ahead, by an amount that doubles with each refused attempt. This is used for
   * writes of a flush marker or a lease's journal, whose ballot must exceed every promise in the slot. Without it, such
   * a write could be outbid forever by nodes whose clocks are ahead and that keep writing rows of the slot.
   */
  private advanceClock(tries: number): void {
    const from = this.newBallot();
    if (from === undefined) return;
    this.deps.clock.observe(from.stamp + Math.min(MAX_MARK_AHEAD_MS, 2 ** Math.min(tries, 20)) * STAMPS_PER_MS);
  }

  private ask(work: RowWork<V, C, R>, attempt: Attempt<V, R>, request: ReplicaRequest<V>, dueMs: number): void {
    this.attempts.enter(work, attempt);
    work.dueMs = dueMs;
    this.emit({ kind: 'ask', attempt: attempt.id, to: attempt.recipients, request });
  }

  private dropOverdue(work: RowWork<V, C, R>, nowMs: number): void {
    const { doubt } = work;
    if (doubt?.changes.some((waiting) => waiting.deadlineMs <= nowMs) === true) {
      work.doubt = this.doubtOf(doubt.changes, doubt.replies, doubt.version, nowMs);
    }
    if (work.waiting.every((waiting) => waiting.deadlineMs > nowMs)) return;
    const all = work.waiting;
    work.waiting = all.filter((waiting) => waiting.deadlineMs > nowMs);
    for (const waiting of all) if (waiting.deadlineMs <= nowMs) this.reply(waiting, { kind: 'no-quorum' });
  }

  private reply(waiting: Waiting<C>, outcome: ChangeOutcome<R>, chosen?: Chosen<V>): void {
    this.release();
    this.emit({ kind: 'reply', change: waiting.change, outcome, chosen });
  }
}
