/**
 * The coordinator of changes: every row is a register on its owners (DESIGN.md, section 8; CASPaxos, Rystsov 2018).
 *
 * ```
 * change(row, f)   PREPARE(B) at a majority → take the value with the highest version → run f
 *                  → ACCEPT(B, f(value), next ballot) at a majority → reply
 * ```
 *
 * If the row's next ballot is cached, and this node's copy is the version it was promised with, PREPARE is skipped.
 * Changes that arrive while one is under way wait, and all that wait go into one ACCEPT.
 *
 * A pure state machine: `step(event, nowMs)` returns effects; time, randomness, the clock and the local copies are
 * passed in. The shell carries out `ask` effects (also to this node) and returns the answers as events.
 *
 * Invariants:
 * - At most one attempt is under way for a row; an answer to any other attempt is ignored.
 * - A ballot is used for one ACCEPT at most. It is taken out of the cache before use, and put back only if nothing
 *   was sent with it because the handlers had to wait for data (`later`).
 * - A proposal may be a delta against the version that it is built on (row-delta.ts). An owner that holds another
 *   version answers `need` and is sent the whole proposal, once (effect `whole`). Until then, or if that is
 *   impossible, the outcome at that owner is unknown.
 * - f runs again only if what an earlier run proposed can never be chosen. In PREPARE nothing was proposed. After an
 *   ACCEPT(B) it cannot be if every owner refused it for good, or if a majority has promised a higher ballot and
 *   holds neither B nor a higher version. If the highest version it holds is B, the next version is built on B, and
 *   the change is done when that is chosen. If it is higher than B, nobody can tell what it was built on:
 *   `uncertain`, as is a change whose second proposal has an unknown outcome too.
 * - A change is answered once, at the latest one phase after its deadline.
 *
 * Requires: a request is delivered at most once (the bus sends a frame on one connection only, and never again).
 * Otherwise an owner that took the first copy, and was overwritten since, could refuse the second one, and "all
 * refused" would be wrong.
 */

import { assert } from '../../util/assert.ts';
import type { MemberId } from '../../cluster/member.ts';
import { BallotCache, type CachedBallot, isOld } from './ballot-cache.ts';
import { STAMPS_PER_MS } from '../../keyspace/versions/hlc.ts';
import { InFlight } from './in-flight.ts';
import { isMarkRow, slotOfRow, speaksForSlot, type RowName } from '../../keyspace/rows/row-name.ts';
import type { OwnerAnswer, OwnerRequest } from './owner-message.ts';
import { Attempt, AttemptTable, type Begun, type Doubt, RowWork, type Waiting } from './register-attempt.ts';
import { changesOf, doubtOf, isDecisive, lookAgain, wantsAll } from './register-attempt.ts';
import { backoffMs, DEFAULT_LIMITS, LAST_OWNERS_MS, MAX_MARK_AHEAD_MS } from './register-limits.ts';
import type { Owners } from '../../cluster/owners.ts';
import { EngineError } from '../../engine/engine-error.ts';
import type {
  ChangeOutcome,
  Held,
  RegisterEffect,
  RegisterEvent,
  RegisterLimits,
  RegisterDeps,
  Result,
} from './register-deps.ts';
import { compareVersions, equalVersions, ZERO_VERSION, type Version } from '../../keyspace/versions/version.ts';

const UNCERTAIN = { kind: 'uncertain' } as const;
const NONE: readonly never[] = [];

export class RegisterCore<V, C, R> {
  protected readonly ballots: BallotCache;
  private readonly deps: RegisterDeps<V, C, R>;
  private readonly limits: RegisterLimits;
  private readonly rows = new InFlight<RowName, RowWork<V, C, R>>();
  private readonly attempts = new AttemptTable<V, C, R>();
  /** Infinity when nothing is under way. */
  private nextTickMs = Number.POSITIVE_INFINITY;
  private changes = 0;
  /** Rows whose work begins with the event `begin`; undefined: at once. */
  private held: RowWork<V, C, R>[] | undefined = undefined;
  private effects: RegisterEffect<V, C, R>[] = [];

  constructor(options: { deps: RegisterDeps<V, C, R>; limits?: Partial<RegisterLimits>; ballots?: BallotCache }) {
    this.deps = options.deps;
    this.limits = { ...DEFAULT_LIMITS, ...options.limits };
    this.ballots = options.ballots ?? new BallotCache();
  }

  /** Changes not answered yet. */
  get pending(): number {
    return this.changes;
  }

  /** When `step({ kind: 'wake' })` is wanted next; Infinity when nothing is under way. */
  get wakeAtMs(): number {
    return this.nextTickMs;
  }

  /** Whether changes of the row are under way or wait. */
  isAtWork(row: RowName): boolean {
    return this.rows.has(row);
  }

  /** Whether nothing is under way for the row, and a change of it may begin at once. */
  isIdle(row: RowName): boolean {
    return this.held === undefined && !this.rows.has(row);
  }

  /** Counts a change that begins elsewhere (coordinator/fast-path.ts) until `release` or `adopt`; false: there are too many. */
  reserve(): boolean {
    if (this.changes >= this.limits.maxChanges) return false;
    this.changes++;
    return true;
  }

  release(): void {
    this.changes--;
  }

  /** Takes over a change of an idle row whose ACCEPT others have sent, or will send. Returns the attempt's number. */
  adopt(begun: Begun<V, C, R>, nowMs: number): number {
    const work = this.attempts.adopt(begun);
    this.rows.set(begun.row, work);
    this.tickFrom(nowMs);
    return (work.attempt as Attempt<V, R>).id;
  }

  /** Whether changes of such a row are under way or wait. */
  hasWork(isSuch: (row: RowName) => boolean): boolean {
    for (const { row } of this.rows.values()) if (isSuch(row)) return true;
    return false;
  }

  /** Whether answers to this attempt still matter. */
  isUnderWay(attempt: number): boolean {
    return this.attempts.workOf(attempt) !== undefined;
  }

  /**
   * Whether an owner may still be asked to accept this attempt's proposal. A request carries the epoch in force when
   * it is sent; under a later one the owner might vote among other owners than those whose majority is counted.
   */
  mayStillAsk(attempt: number): boolean {
    const work = this.attempts.workOf(attempt);
    return work?.attempt !== undefined && this.mayAccept(work, work.attempt);
  }

  /** Whether an attempt may still get a majority, but not without this owner. */
  isNeeded(attempt: number, owner: MemberId): boolean {
    const under = this.attempts.workOf(attempt)?.attempt;
    if (under === undefined) return false;
    const { tally } = under;
    const no = under.refused | under.unable;
    return !tally.isHopeless(no) && tally.isHopeless(no | tally.bitOf(owner));
  }

  /**
   * An owner has refused a change of this row that the others have accepted, since it had promised `max` to somebody. It would
   * refuse every change under a ballot from before that: so the next one asks for promises again.
   */
  outpromised(row: RowName, max: Version): void {
    this.deps.clock.observe(max.stamp);
    this.ballots.drop(row);
    const attempt = this.rows.get(row)?.attempt;
    if (attempt !== undefined) attempt.conflictSeen = true;
  }

  /** What is submitted before the event `begin`, in the same turn, begins then: all changes of a row in one ACCEPT. */
  hold(): void {
    this.held ??= [];
  }

  /** `nowMs`: monotonic milliseconds. The returned effects belong to the caller. */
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

  /** A new array with one effect takes less room than a push to an empty one; most steps have no other effect. */
  private emit(effect: RegisterEffect<V, C, R>): void {
    if (this.effects.length === 0) this.effects = [effect];
    else this.effects.push(effect);
  }

  // --- what the mutants of test/sim/cluster/mutants.ts break -------------------------------------------------------

  /** A failed ACCEPT has left no trace, now or later: every owner has refused it for good. */
  protected leftNoTrace(attempt: Attempt<V, R>): boolean {
    return attempt.tally.isAll(attempt.refused);
  }

  /** Whether the next ballot may be cached: a refusal means that another coordinator is at work, and a direct change has none. */
  protected mayCache(attempt: Attempt<V, R>): boolean {
    return !attempt.conflictSeen && !equalVersions(attempt.next, attempt.ballot);
  }

  /**
   * Whether those who promised may be asked to accept. If they are former owners their majority is no longer a
   * quorum, and those that still are owners would take a request that carries the new epoch.
   */
  protected mayAccept(work: RowWork<V, C, R>, attempt: Attempt<V, R>): boolean {
    return this.deps.mayAccept(slotOfRow(work.row), attempt.owners);
  }

  /** The state to build on: that of the higher version. */
  protected choose(best: Held<V>, answered: Held<V>): Held<V> {
    return compareVersions(answered.version, best.version) > 0 ? answered : best;
  }

  /** What became of a proposal in doubt, by the highest version that a majority holds after promising to take nothing lower. */
  protected fateOf({ version }: Doubt<C, R>, found: Version): 'in' | 'out' | 'unknown' {
    const order = compareVersions(found, version);
    return order === 0 ? 'in' : order < 0 ? 'out' : 'unknown';
  }

  /** Whether there is time to find out what became of a change. */
  protected mayAskAgain({ deadlineMs }: Waiting<C>, nowMs: number): boolean {
    return deadlineMs > nowMs;
  }

  /** An ACCEPT has failed with an unknown outcome. Its ballot must not be used again. */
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
    answer: OwnerAnswer<V>,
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
        attempt.conflictSeen = true;
        this.deps.clock.observe(answer.max.stamp);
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
          // The owner took nothing, and is not asked again.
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
      if (work.dueMs > nowMs) continue;
      const attempt = work.attempt;
      if (attempt?.result !== undefined) this.fail(work, attempt, nowMs);
      else if (attempt?.isPromised === true) this.promised(work, attempt, nowMs);
      else this.begin(work, nowMs);
    }
    this.nextTickMs = this.rows.size > 0 ? nowMs + this.limits.tickMs : Number.POSITIVE_INFINITY;
  }

  // --- phases ------------------------------------------------------------------------------------------------------

  /** Starts the next attempt for a row, or ends its work if nobody waits. */
  private begin(work: RowWork<V, C, R>, nowMs: number): void {
    this.attempts.end(work);
    work.isLoading = false;
    this.dropOverdue(work, nowMs);
    if (work.waiting.length === 0 && work.doubt === undefined) {
      this.rows.delete(work.row);
      return;
    }
    const owners = this.deps.owners(slotOfRow(work.row));
    const local = this.deps.held(work.row);
    const cached = this.ballots.take(work.row, owners, nowMs);
    if (
      cached !== undefined &&
      work.doubt === undefined &&
      local !== undefined &&
      equalVersions(local.version, cached.version)
    ) {
      this.startAccept(work, owners, cached, local, nowMs);
    } else {
      this.startPrepare(work, owners, local, nowMs);
    }
  }

  private startPrepare(work: RowWork<V, C, R>, owners: Owners, local: Held<V> | undefined, nowMs: number): void {
    if (work.tries > 0 && speaksForSlot(work.row)) this.goAhead(work.tries);
    const ballot = this.newBallot();
    if (ballot === undefined) {
      this.rest(work, nowMs);
      return;
    }
    const attempt = new Attempt<V, R>(this.attempts.newId(), ballot, owners, local);
    const have = local?.version ?? ZERO_VERSION;
    let dueMs = nowMs + this.limits.phaseTimeoutMs;
    for (const waiting of work.waiting) if (waiting.deadlineMs < dueMs) dueMs = waiting.deadlineMs;
    for (const waiting of work.doubt?.changes ?? NONE) if (waiting.deadlineMs < dueMs) dueMs = waiting.deadlineMs;
    this.ask(work, attempt, { kind: 'prepare', row: work.row, ballot, have }, dueMs);
  }

  private judgePrepare(work: RowWork<V, C, R>, attempt: Attempt<V, R>, nowMs: number): void {
    if (!attempt.isPromised) {
      if (attempt.tally.isHopeless(attempt.refused | attempt.unable)) this.rest(work, nowMs);
    } else if (wantsAll(work, attempt, this.deps.looks)) work.dueMs = Math.min(work.dueMs, nowMs + LAST_OWNERS_MS);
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
    else this.startAccept(work, attempt.owners, { ballot: attempt.ballot, sinceMs: nowMs }, attempt.best, nowMs);
  }

  private judgeDoubt(work: RowWork<V, C, R>, doubt: Doubt<C, R>, found: Version): void {
    const fate = this.fateOf(doubt, found);
    doubt.isOut = fate === 'out';
    // Nothing is decided before the next version is chosen: a minority may have the proposal.
    if (doubt.isOut || (fate === 'in' && doubt.replies !== undefined)) return;
    work.doubt = undefined;
    for (const waiting of doubt.changes) this.reply(waiting, UNCERTAIN);
  }

  /** Runs the waiting changes and proposes the result. Requires: a majority has promised `ballot` and holds `held`. */
  private startAccept(
    work: RowWork<V, C, R>,
    owners: Owners,
    { ballot, sinceMs }: Pick<CachedBallot, 'ballot' | 'sinceMs'>,
    held: Held<V>,
    nowMs: number,
  ): void {
    const isOutdated = this.deps.needsNewStamp?.(work.row, ballot, held.value) === true || isOld({ sinceMs }, nowMs);
    // Not that of the next ballot, under which the next change may be made.
    const modified = isOutdated ? this.newBallot() : ballot;
    const next = this.newBallot();
    if (next === undefined || modified === undefined) {
      this.rest(work, nowMs);
      return;
    }
    const { doubt } = work;
    const again = doubt?.isOut === true ? doubt.changes : NONE;
    const room = this.limits.maxBatch - again.length;
    if (work.waiting.length <= room) {
      work.batch = work.waiting;
      work.waiting = [];
    } else work.batch = work.waiting.splice(0, room);
    const changes = changesOf(again, work.batch);
    if (doubt?.isOut === true) doubt.replies = undefined;
    const result = this.deps.run(work.row, changes, held.value, modified, held.version);
    if (result === 'elsewhere' && doubt === undefined) {
      this.passOn(work, nowMs);
      return;
    }
    if (result === 'later' || result === 'moved' || result === 'elsewhere') {
      work.waiting = [...work.batch, ...work.waiting];
      work.batch = [];
      if (result === 'moved') this.rest(work, nowMs);
      else this.load(work, { ballot, version: held.version, owners, sinceMs }, nowMs);
      return;
    }
    assert(result.replies.length === changes.length, 'one reply for each change');
    assert(compareVersions(next, ballot) > 0, 'ballots of this node only grow');
    const attempt = new Attempt<V, R>(this.attempts.newId(), ballot, owners, held, result, next);
    const request = { kind: 'accept', row: work.row, ballot, value: result.value, next } as const;
    const wayMs = this.deps.transferMs?.(result.value) ?? 0;
    this.ask(work, attempt, request, nowMs + this.limits.phaseTimeoutMs + wayMs);
  }

  private passOn(work: RowWork<V, C, R>, nowMs: number): void {
    const { batch } = work;
    work.batch = [];
    this.changes -= batch.length;
    for (const { change } of batch) this.emit({ kind: 'pass-on', change });
    this.begin(work, nowMs);
  }

  /** Waits for `loaded`; the promised ballot stays usable. */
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

  /** Tells the learners without which there is no majority yet, and with which there is one. */
  private tellLearners({ batch }: RowWork<V, C, R>, attempt: Attempt<V, R>): void {
    for (let i = 0; i < batch.length; i++) {
      const { change } = batch[i] as Waiting<C>;
      for (const learner of this.deps.learnersOf?.(change) ?? [])
        if (isDecisive(attempt, learner)) this.emit({ kind: 'tell-learner', change, version: attempt.ballot, learner });
    }
  }

  private succeed(work: RowWork<V, C, R>, attempt: Attempt<V, R>, nowMs: number): void {
    const { batch, doubt } = work;
    const { replies } = attempt.result as Result<V, R>;
    work.batch = [];
    work.tries = 0;
    let first = 0;
    if (doubt !== undefined) {
      work.doubt = undefined;
      this.replyDone(doubt.changes, doubt.replies ?? replies, 0, attempt.ballot);
      if (doubt.isOut) first = doubt.changes.length;
    }
    this.replyDone(batch, replies, first, attempt.ballot);
    if (this.mayCache(attempt)) {
      const { next: ballot, ballot: version, owners } = attempt;
      this.ballots.put(work.row, { ballot, version, owners, sinceMs: nowMs });
    }
    this.begin(work, nowMs);
  }

  /** `first`: index in `replies` of the first change's reply. */
  private replyDone(changes: readonly Waiting<C>[], replies: readonly R[], first: number, version: Version): void {
    for (let i = 0; i < changes.length; i++) {
      this.reply(changes[i] as Waiting<C>, { kind: 'done', reply: replies[first + i] as R, version });
    }
  }

  private fail(work: RowWork<V, C, R>, attempt: Attempt<V, R>, nowMs: number): void {
    if (this.leftNoTrace(attempt)) {
      work.waiting = [...work.batch, ...work.waiting];
      work.batch = [];
      this.rest(work, nowMs);
      return;
    }
    this.abandon(work, attempt);
    const { batch, doubt } = work;
    work.batch = [];
    for (const waiting of doubt?.changes ?? []) this.reply(waiting, UNCERTAIN);
    const replies = (attempt.result as Result<V, R>).replies.slice(doubt?.isOut === true ? doubt.changes.length : 0);
    work.doubt = undefined;
    // The version of a flush mark is its ballot, so a mark found later does not cover what was written since; and if
    // one owner has it, rows may be gone already, so it must not be set again.
    if (isMarkRow(work.row)) for (const waiting of batch) this.reply(waiting, UNCERTAIN);
    else work.doubt = this.doubtOf(batch, replies, attempt.ballot, nowMs);
    if (this.deps.looks !== undefined) lookAgain(work, this.deps.looks);
    this.begin(work, nowMs);
  }

  /** The changes whose outcome the next PREPARE may tell in time; the others are answered `uncertain`. */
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

  /** Waits before the next attempt, longer each time and at random, so that one coordinator gets through. */
  private rest(work: RowWork<V, C, R>, nowMs: number): void {
    this.attempts.end(work);
    work.dueMs = nowMs + backoffMs(work.tries++, this.deps.random());
  }

  // --- parts -------------------------------------------------------------------------------------------------------

  /** undefined: there are no stamps left, since the disk does not take the clock's next ceiling. */
  newBallot(): Version | undefined {
    try {
      return { stamp: this.deps.clock.next(), actor: this.deps.actor };
    } catch (error) {
      if (error instanceof EngineError && error.code === 'refused') return undefined;
      throw error;
    }
  }

  /**
   * The ballot of a flush mark must be above all promises made to the slot's rows meanwhile, by clocks that may be
   * ahead of this one: after each refusal this node's ballots go further ahead.
   */
  private goAhead(tries: number): void {
    const from = this.newBallot();
    if (from === undefined) return;
    this.deps.clock.observe(from.stamp + Math.min(MAX_MARK_AHEAD_MS, 2 ** Math.min(tries, 20)) * STAMPS_PER_MS);
  }

  private ask(work: RowWork<V, C, R>, attempt: Attempt<V, R>, request: OwnerRequest<V>, dueMs: number): void {
    this.attempts.enter(work, attempt);
    work.dueMs = dueMs;
    this.emit({ kind: 'ask', attempt: attempt.id, to: attempt.tally.members, request });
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

  private reply(waiting: Waiting<C>, outcome: ChangeOutcome<R>): void {
    this.changes--;
    this.emit({ kind: 'reply', change: waiting.change, outcome });
  }
}
