/**
 * Runs reads at consistency levels other than `quorum`, and eventual writes. See docs/design/eventual-writes.md.
 *
 * ```
 * read     Ask as many replicas as the level needs, and the others after the hedging delay. The highest version wins.
 *            At `local-quorum`, other data centres are asked only if the replicas in this one fail or stay silent.
 * write    Send an ACCEPT with a new stamp to every replica, without a PREPARE. Succeed when enough have it.
 *            A replica has promised a higher ballot:  try again with a higher stamp.
 *            A replica has a newer version:           the write has lost. It counts as written, and goes to the ledger.
 *            A replica is unreachable:                store a hint. At `available`, a durable hint counts as written.
 * confirm  Poll the replicas until enough have a given version or a newer one.
 * ```
 *
 * Below `quorum` the last write wins. The order of writes comes from the nodes' hybrid logical clocks, which may be up
 * to 500 ms apart. An acknowledged write may therefore lose to an earlier write that got a higher timestamp.
 *
 * Invariants: each operation ends exactly once, at the latest soon after its deadline. The number of reads and writes
 * in progress is bounded. Each attempt of a write has a new, higher stamp.
 */

import { assert } from '../../util/assert.ts';
import { priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { monotonicMs, type Env, type Timer } from '../../env/env.ts';
import type { Coordinator, ReadFailure } from '../coordinator/coordinator.ts';
import type { CoordinatorView } from '../coordinator/coordinator-deps.ts';
import { HolderRun } from './holder-run.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import type { Ledger } from './ledger.ts';
import { centresOf, type Level, levelText } from '../coordinator/level.ts';
import type { KeepHint } from '../coordinator/missed-writes.ts';
import type { Answered } from '../coordinator/replica-asks.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, ReplicaAnswer, ReplicaRequest } from '../register/replica-message.ts';
import { tallyOf, type Tally } from '../register/quorum.ts';
import { type ElementsSent, type ReadDone, readOutcome } from '../coordinator/row-tasks.ts';
import { RETRY_MS, type Run, WRITE_PHASE_MS } from '../coordinator/timed-run.ts';
import { compareVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';

/**
 * The most reads and writes at levels other than `quorum` that may be in progress. Further ones are refused before
 * anything is sent.
 */
const MAX_LEVEL_RUNS = 100_000;

/** How often timeouts are checked while an operation is in progress. */
const TICK_MS = 4;

/**
 * An eventual write gives up after this many refused attempts. So many refusals mean that another node keeps writing
 * the row.
 */
const MAX_TRIES = 8;

/**
 * At level `available`, durable hints alone can acknowledge a write, but reads do not see hints. So the write waits
 * this much longer for a replica to accept it. The time allows for a replica that first waits 100 ms for a lease's
 * journal to close (handoff/parked-writes.ts).
 */
const AFTER_HINTS_MS = 150;

export interface WriteTask {
  /** Returns the state to write under this version. It is called again, with a higher version, for each retry. */
  stateFor(version: Version): Uint8Array | undefined;
  written(version: Version): void;
  /** Reports that the write has failed. The reason is `uncertain` if some replica has the write or may have it. */
  failed(reason: ReadFailure | 'uncertain'): void;
}

export type Deliver = (to: MemberId, request: ReplicaRequest<Uint8Array>, answered: Answered) => void;

export interface LevelOptions {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly view: CoordinatorView;
  readonly coordinator: Coordinator;
  readonly hlc: Hlc;
  readonly actor: number;
  readonly ledger: Ledger;
  /** Returns the data centre of a member. */
  centreOf(id: MemberId): string;
  /** Whether a replica of the slot is so new that it may still lack rows (new-replicas.ts). */
  hasNewReplica?(slot: number): boolean;
  /**
   * Called for each eventual write. The tombstone purge must know whether there are any (modules/purge/weak-writes.ts).
   */
  readonly onWrite?: () => void;
  /** Sends a request to a replica. The default is `Coordinator.deliver`. */
  readonly deliver?: Deliver;
  readonly keepHint?: KeepHint;
  /** Calls `run` once all hints stored so far are durable. This option is required if `keepHint` is given. */
  whenKept?(run: () => void): void;
}

export class LevelRunner {
  readonly view: CoordinatorView;
  readonly coordinator: Coordinator;
  readonly hlc: Hlc;
  readonly actor: number;
  readonly ledger: Ledger;
  readonly deliver: Deliver;
  readonly keepHint: KeepHint | undefined;
  readonly whenKept: (run: () => void) => void;
  readonly hasNewReplica: (slot: number) => boolean;
  private readonly env: LevelOptions['env'];
  private readonly centreOf: (id: MemberId) => string;
  private readonly onWrite: LevelOptions['onWrite'];
  private readonly runs = new Set<Run>();
  private timer: Timer | undefined = undefined;
  /** Totals since this node started. `standIns` counts hints that took the place of a replica's acknowledgement. */
  readonly counts = { levelReads: 0, levelWrites: 0, discarded: 0, standIns: 0 };

  constructor(options: LevelOptions) {
    this.env = options.env;
    this.view = options.view;
    this.coordinator = options.coordinator;
    this.hlc = options.hlc;
    this.actor = options.actor;
    this.ledger = options.ledger;
    this.deliver =
      options.deliver ?? ((to, request, answered) => this.coordinator.deliver(to, request, priority.CLIENT, answered));
    this.keepHint = options.keepHint;
    this.onWrite = options.onWrite;
    this.whenKept = (run) => options.whenKept?.(run);
    this.hasNewReplica = (slot) => options.hasNewReplica?.(slot) === true;
    this.centreOf = (id) => options.centreOf(id);
  }

  /**
   * Reads a row from as many replicas as `level` needs, and reports the highest version. At level `all`, if the
   * replicas disagree, a quorum read decides the result.
   */
  read(row: RowName, level: Level, elements: ElementsSent, deadlineMs: number, done: ReadDone): void {
    if (this.runs.size >= MAX_LEVEL_RUNS) {
      done({ kind: 'overloaded' });
      return;
    }
    this.counts.levelReads++;
    new ReadRun(this, row, level, elements, deadlineMs, done).start();
  }

  /** Makes an eventual write. `level` must be one that needs fewer replicas than a majority. */
  write(row: RowName, level: Level, task: WriteTask, deadlineMs: number): void {
    if (this.runs.size >= MAX_LEVEL_RUNS) {
      task.failed('overloaded');
      return;
    }
    if (!this.coordinator.isReady || !this.hlc.isOnTime()) {
      this.coordinator.whenReady(
        deadlineMs,
        () => this.write(row, level, task, deadlineMs),
        () => task.failed('no-quorum'),
      );
      return;
    }
    this.counts.levelWrites++;
    this.onWrite?.();
    new WriteRun(this, row, level, task, deadlineMs).start();
  }

  /**
   * Polls until as many replicas as a write at this level needs have `version` or a newer one. Calls `done` with false
   * if the deadline passes first.
   */
  confirm(row: RowName, level: Level, version: Version, deadlineMs: number, done: (confirmed: boolean) => void): void {
    const { view } = this;
    this.holders(row, version, deadlineMs, (mask, isLast) => {
      const tally = tallyOf(view.replicas(slotOfRow(row)));
      const enough = level.isEnoughToWrite(tally, mask, this.centres);
      if (!enough && !isLast) return false;
      done(enough);
      return true;
    });
  }

  /**
   * Polls which replicas have `version` or a newer one. After each round of polling, `report` is called with a bit mask
   * of those replicas, and can return true to stop. At the deadline, `report` is called with `isLast` set.
   */
  holders(
    row: RowName,
    version: Version,
    deadlineMs: number,
    report: (mask: number, isLast: boolean) => boolean,
  ): void {
    new HolderRun(this, row, version, deadlineMs, report).start();
  }

  close(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.runs.clear();
  }

  // --- used by ReadRun, WriteRun and HolderRun -----------------------------------------------------------------------

  nowMs(): number {
    return monotonicMs(this.env.clock);
  }

  /** Advances this node's clock past the version. Returns false if the version is too far in the future. */
  follow(version: Version): boolean {
    return this.hlc.observe(version.stamp);
  }

  /** Returns a new version, higher than any that this node has issued or observed. */
  newVersion(): Version {
    return { stamp: this.hlc.next(), actor: this.actor };
  }

  /**
   * Returns a new version, or undefined if the clock has run out of timestamps. The clock issues timestamps only up to
   * a ceiling that is stored on disk, so it runs out when the disk refuses to store a higher ceiling.
   */
  tryVersion(): Version | undefined {
    try {
      return this.newVersion();
    } catch (error) {
      if (error instanceof EngineError && error.code === 'refused') return undefined;
      throw error;
    }
  }

  wallMs(): number {
    return this.env.clock.wallMs();
  }

  readonly centres = (tally: Tally): readonly number[] => centresOf(tally, this.view.self, this.centreOf);

  begin(run: Run): void {
    this.runs.add(run);
    this.timer ??= this.env.timers.after(TICK_MS, this.onTimer);
  }

  end(run: Run): void {
    assert(!run.isOver, 'a read or write at a consistency level ended twice');
    run.isOver = true;
    this.runs.delete(run);
  }

  private readonly onTimer = (): void => {
    this.timer = undefined;
    const nowMs = this.nowMs();
    for (const run of this.runs) if (run.dueMs <= nowMs) run.wake(nowMs);
    if (this.runs.size > 0) this.timer = this.env.timers.after(TICK_MS, this.onTimer);
  };
}

class ReadRun implements Run {
  readonly deadlineMs: number;
  dueMs = Number.POSITIVE_INFINITY;
  isOver = false;
  private readonly levels: LevelRunner;
  private readonly row: RowName;
  private readonly level: Level;
  private readonly elements: ElementsSent;
  private readonly done: ReadDone;
  private tally!: Tally;
  private round = 0;
  private ranked: readonly MemberId[] = [];
  /**
   * At level `local-quorum`, the number of replicas in this node's data centre, which come first in `ranked` and are
   * asked before any others. It is 0 if the read does not prefer the local data centre.
   */
  private nearby = 0;
  private asked = 0;
  private answered = 0;
  private failed = 0;
  /** A bit mask of the replicas that this read does not ask, because the slot is still moving to them. */
  private spared = 0;
  private best: Version = ZERO_VERSION;
  private state: Uint8Array | undefined = undefined;
  /** A bit mask of the replicas that have `best`, the highest version that this read has found so far. */
  private holders = 0;

  constructor(
    levels: LevelRunner,
    row: RowName,
    level: Level,
    elements: ElementsSent,
    deadlineMs: number,
    done: ReadDone,
  ) {
    this.levels = levels;
    this.row = row;
    this.level = level;
    this.elements = elements;
    this.done = done;
    this.deadlineMs = deadlineMs;
  }

  start(): void {
    this.levels.begin(this);
    this.ask();
  }

  wake(nowMs: number): void {
    if (nowMs >= this.deadlineMs) {
      this.giveUp();
      return;
    }
    const missing = this.ranked.length - this.asked;
    // At level `available`, one answer is enough once the read has waited the usual time for the others (the hedging
    // delay), even if a slower replica has a newer version.
    if (this.level.name === 'available' && this.answered !== 0) this.finish();
    else if (this.level.isEnoughToRead(this.tally, this.answered, this.levels.centres)) this.finish();
    else if (this.asked < this.nearby) {
      this.dueMs = Math.min(this.deadlineMs, nowMs + this.levels.coordinator.hedgeAfterMs(this.ranked));
      this.askUpTo(this.nearby);
    } else if (missing > 0) {
      this.askUpTo(this.ranked.length);
      this.dueMs = Math.min(this.deadlineMs, nowMs + WRITE_PHASE_MS);
    } else this.ask();
  }

  private ask(): void {
    const { levels } = this;
    this.round++;
    const replicas = levels.view.replicas(slotOfRow(this.row));
    const tally = (this.tally = tallyOf(replicas));
    // A replica to which the slot is still moving may lack rows. It is asked only if the current replicas are not
    // enough for the consistency level.
    const isEnough = this.level.isEnoughToRead(tally, tally.currentMask, levels.centres);
    this.ranked = levels.coordinator.rank(isEnough ? replicas.current : tally.members);
    this.nearby = this.level.name === 'local-quorum' ? this.rankNearbyFirst() : 0;
    this.spared = isEnough ? ~tally.currentMask : 0;
    this.asked = this.answered = this.failed = 0;
    this.best = ZERO_VERSION;
    this.state = undefined;
    this.holders = 0;
    let mask = 0;
    let needed = 0;
    while (needed < this.ranked.length && !this.level.isEnoughToRead(tally, mask, levels.centres)) {
      mask |= tally.bitOf(this.ranked[needed++] as MemberId);
    }
    this.dueMs = Math.min(
      this.deadlineMs,
      levels.nowMs() + levels.coordinator.hedgeAfterMs(this.ranked.slice(0, needed)),
    );
    this.askUpTo(needed);
  }

  /**
   * Moves the healthy replicas in this node's data centre to the front of `ranked`, and returns their number. Returns 0
   * and changes nothing if they cannot satisfy the level alone, or if there are no other replicas.
   */
  private rankNearbyFirst(): number {
    const { levels, tally, ranked } = this;
    const [local = 0] = levels.centres(tally);
    const nearby = ranked.filter((id) => (tally.bitOf(id) & local) !== 0 && levels.view.isHealthy(id));
    if (nearby.length === ranked.length || !this.isEnough(tally.maskOf(nearby))) return 0;
    this.ranked = [...nearby, ...ranked.filter((id) => !nearby.includes(id))];
    return nearby.length;
  }

  private isEnough(mask: number): boolean {
    return this.level.isEnoughToRead(this.tally, mask, this.levels.centres);
  }

  private get nearbyMask(): number {
    return this.tally.maskOf(this.ranked.slice(0, this.nearby));
  }

  private askUpTo(count: number): void {
    const { levels, row, round, level, tally } = this;
    while (this.asked < count && !this.isOver && round === this.round) {
      const to = this.ranked[this.asked++] as MemberId;
      const isAlone = level.takesAnyCopy === true || level.isEnoughToRead(tally, tally.bitOf(to), levels.centres);
      const byReference = this.elements === 'none';
      levels.deliver(to, { kind: 'read', row, digest: false, byReference, isEventual: true, isAlone }, (answer) => {
        if (!this.isOver && round === this.round) this.take(to, answer);
      });
    }
  }

  private take(from: MemberId, answer: ReplicaAnswer<Uint8Array>): void {
    const { levels } = this;
    const bit = this.tally.bitOf(from);
    if (answer.kind === 'held') {
      this.answered |= bit;
      const order = compareVersions(answer.version, this.best);
      if (order > 0) this.holders = 0;
      if (order >= 0) {
        this.best = answer.version;
        this.state = answer.value;
        this.holders |= bit;
      }
    } else {
      this.failed |= bit;
      if (answer.kind === 'stale') levels.view.learn(from, answer.epoch);
    }
    if (this.level.isEnoughToRead(this.tally, this.answered, levels.centres)) {
      if (this.mayBeElsewhere()) this.askOthers();
      else this.finish();
    } else if (this.failed !== 0 && this.asked < this.ranked.length) {
      this.askUpTo(this.isEnough(this.nearbyMask & ~this.failed) ? this.nearby : this.ranked.length);
    } else if (this.tally.isAll(this.answered | this.failed | this.spared)) {
      if (this.level.name === 'available' && this.answered !== 0) this.finish();
      else this.dueMs = Math.min(this.deadlineMs, levels.nowMs() + RETRY_MS);
    }
  }

  /**
   * Returns whether the read must wait for more answers before it concludes that the row does not exist. That is the
   * case if no answer so far has the row, the slot has a new replica that may still lack rows, and some replicas have
   * yet to answer.
   *
   * A read that prefers its own data centre stops waiting once the replicas that have not answered are fewer than a
   * majority. A slot move leaves each row on a majority, so one of the answers would have had the row.
   */
  private mayBeElsewhere(): boolean {
    if (this.best.stamp !== 0 || !this.levels.hasNewReplica(slotOfRow(this.row))) return false;
    if (this.nearby > 0 && this.tally.isHopeless(this.answered)) return false;
    return !this.tally.isAll(this.answered | this.failed | this.spared);
  }

  private askOthers(): void {
    const count = this.tally.isHopeless(this.nearbyMask & ~this.failed) ? this.nearby : this.ranked.length;
    if (this.asked >= count) return;
    this.dueMs = Math.min(this.deadlineMs, this.levels.nowMs() + WRITE_PHASE_MS);
    this.askUpTo(count);
  }

  private finish(): void {
    const { levels, tally, elements, done, row } = this;
    levels.end(this);
    // Level `all` must not miss any replica's version. If the replicas disagree, a quorum read decides.
    const decides = this.level.name === 'all' && !tally.isAll(this.holders);
    if (decides) levels.coordinator.read(row, elements, this.deadlineMs, done);
    else done(readOutcome(this.best, this.state, elements));
  }

  private giveUp(): void {
    this.levels.end(this);
    this.done({ kind: 'no-quorum' });
  }
}

class WriteRun implements Run {
  readonly deadlineMs: number;
  dueMs = Number.POSITIVE_INFINITY;
  isOver = false;
  private readonly levels: LevelRunner;
  private readonly row: RowName;
  private readonly level: Level;
  private readonly task: WriteTask;
  private tally!: Tally;
  private request!: AcceptRequest<Uint8Array>;
  private tries = 0;
  private written = 0;
  /** A bit mask of the replicas that count as written only because a durable hint is stored for them. */
  private hinted = 0;
  /** A bit mask of the replicas that refused the current attempt to write. */
  private refused = 0;
  private missed = 0;
  /**
   * A bit mask of the replicas that the write may reach: each may have accepted some attempt, or has a hint stored for
   * it. While it is 0, a failure is certain to have had no effect.
   */
  private touched = 0;
  private isDiscarded = false;

  constructor(levels: LevelRunner, row: RowName, level: Level, task: WriteTask, deadlineMs: number) {
    this.levels = levels;
    this.row = row;
    this.level = level;
    this.task = task;
    this.deadlineMs = deadlineMs;
  }

  start(): void {
    this.levels.begin(this);
    this.ask();
  }

  wake(nowMs: number): void {
    if (this.refused === 0 || nowMs >= this.deadlineMs || this.tries >= MAX_TRIES) this.judge(true);
    else if (this.levels.hlc.isOnTime()) this.ask();
    else this.dueMs = Math.min(this.deadlineMs, nowMs + RETRY_MS);
  }

  private ask(): void {
    const { levels, row } = this;
    const ballot = levels.tryVersion();
    if (ballot === undefined) {
      levels.end(this);
      this.task.failed(this.touched === 0 ? 'no-quorum' : 'uncertain');
      return;
    }
    const isNew = this.tries === 0 || compareVersions(ballot, this.request.ballot) > 0;
    assert(isNew, 'each attempt of an eventual write must have a higher version');
    this.tries++;
    this.tally = tallyOf(levels.view.replicas(slotOfRow(row)));
    this.written = 0;
    this.hinted = 0;
    this.refused = 0;
    this.missed = 0;
    const request: AcceptRequest<Uint8Array> = {
      kind: 'accept',
      row,
      ballot,
      value: this.task.stateFor(ballot),
      next: ballot,
      isEventual: true,
      isAlone: this.tally.members.every((to) =>
        this.level.isEnoughToWrite(this.tally, this.tally.bitOf(to), levels.centres),
      ),
    };
    this.request = request;
    this.dueMs = Math.min(this.deadlineMs, levels.nowMs() + WRITE_PHASE_MS);
    for (const to of this.tally.members) {
      if (levels.view.isHealthy(to)) levels.deliver(to, request, (answer) => this.take(to, request, answer));
      else this.take(to, request, { kind: 'unsent' });
    }
  }

  private take(from: MemberId, request: AcceptRequest<Uint8Array>, answer: ReplicaAnswer<Uint8Array>): void {
    const { levels } = this;
    if (request !== this.request) return;
    const bit = this.tally.bitOf(from);
    switch (answer.kind) {
      case 'accepted':
        this.written |= bit;
        this.touched |= bit;
        break;
      case 'conflict':
        levels.hlc.observe(answer.max.stamp);
        if (compareVersions(answer.held, request.ballot) > 0) {
          this.written |= bit;
          this.discard(answer.held, from);
        } else this.refuse(from, bit);
        break;
      case 'stale':
        levels.view.learn(from, answer.epoch);
        this.refuse(from, bit);
        break;
      case 'unable':
        this.touched |= bit;
        this.miss(from, bit);
        break;
      default:
        this.miss(from, bit);
        break;
    }
    if (!this.isOver) this.judge(false);
  }

  private refuse(from: MemberId, bit: number): void {
    this.refused |= bit;
    if (this.isOver) this.leaveHint(from);
  }

  /**
   * Ends the write, and stores hints for the replicas that lack it. If no replica can have accepted the write, no hint
   * is stored, so that the failed write never takes effect.
   */
  private end(): void {
    const { levels, tally } = this;
    levels.end(this);
    if ((this.written | this.touched) === 0) return;
    const lacking = this.refused | this.missed;
    for (const replica of tally.members) if ((lacking & tally.bitOf(replica)) !== 0) this.leaveHint(replica);
  }

  private leaveHint(target: MemberId): boolean {
    return this.levels.keepHint?.(target, this.row, this.request.ballot, this.request.value, true) === true;
  }

  /**
   * Handles a replica that is unreachable or cannot write. At level `available`, a durable hint for that replica counts
   * as its acknowledgement.
   */
  private miss(target: MemberId, bit: number): void {
    const { levels, request } = this;
    const isKept = (this.isOver || this.level.name === 'available') && this.leaveHint(target);
    if (!isKept) {
      this.missed |= bit;
      return;
    }
    this.touched |= bit;
    levels.whenKept(() => {
      if (this.isOver || request !== this.request) return;
      this.written |= bit;
      this.hinted |= bit;
      levels.counts.standIns++;
      this.judge(false);
    });
  }

  /**
   * Records in the ledger of discarded writes that `holder` has a newer version than this write. The newer version may
   * only be a repair of an older value, in which case this write should still win. So a hint is stored too, and its
   * delivery decides which write wins (handoff/late-hints.ts).
   */
  private discard(newer: Version, holder: MemberId): void {
    const { levels, request, row } = this;
    if (this.isDiscarded) return;
    this.isDiscarded = true;
    if (this.leaveHint(holder)) this.touched |= this.tally.bitOf(holder);
    levels.counts.discarded++;
    const { ballot: version, value: state } = request;
    levels.ledger.add({ row, version, newer, level: levelText(this.level), atMs: levels.wallMs(), state });
  }

  private judge(isLate: boolean): void {
    const { levels, tally } = this;
    const isAnswered = tally.isAll(this.written | this.refused | this.missed);
    const mayRetry = this.refused !== 0 && this.tries < MAX_TRIES;
    // Reads do not see hints. So a write that is so far stored only in hints keeps waiting for a replica to accept it,
    // until every replica has failed or the time is up.
    const awaitsReplica = this.written === this.hinted && !isLate && (!isAnswered || mayRetry);
    if (this.level.isEnoughToWrite(tally, this.written, levels.centres)) {
      if (!awaitsReplica) {
        this.end();
        this.task.written(this.request.ballot);
        return;
      }
      this.dueMs = Math.min(this.dueMs, levels.nowMs() + AFTER_HINTS_MS);
    }
    if (isAnswered && mayRetry) {
      this.dueMs = Math.min(this.deadlineMs, levels.nowMs() + RETRY_MS * Math.min(this.tries - 1, 4));
      return;
    }
    if (!isAnswered && !isLate) return;
    this.end();
    const silent = ~(this.written | this.refused | this.missed);
    const mayBeStored = this.touched !== 0 || !tally.isAll(~silent);
    this.task.failed(mayBeStored ? 'uncertain' : 'no-quorum');
  }
}
