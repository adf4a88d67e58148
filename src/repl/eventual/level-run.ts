/**
 * Reads and writes at levels other than `quorum`.
 *
 * ```
 * read     ask as many owners as the level needs, and the others after the hedging delay; the highest version answers
 * write    ACCEPT with a fresh stamp at every owner, without a PREPARE; done when enough have it
 *          a promise is higher             try again with a higher stamp
 *          a newer version is held         this write is discarded and noted in the ledger; it counts as written
 *          an owner is out of reach        keep a hint; at `available` that counts as written once it is durable
 * confirm  ask the owners until enough hold a version at least this high
 * ```
 *
 * Below `quorum` the last write wins, by the clocks of the nodes (at most 500 ms apart): an acknowledged write may
 * lose to one with a higher stamp. Its coordinator notes that in the ledger, if an owner tells it so.
 *
 * Invariants: each task ends once, soon after its deadline at the latest; the number under way is bounded; a stamp is
 * used for one ACCEPT at an owner only.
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
import type { Answered } from '../coordinator/owner-asks.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, OwnerAnswer, OwnerRequest } from '../register/owner-message.ts';
import { tallyOf, type Tally } from '../register/quorum.ts';
import { type ElementsSent, type ReadDone, readOutcome } from '../coordinator/row-tasks.ts';
import { RETRY_MS, type Run, WRITE_PHASE_MS } from '../coordinator/timed-run.ts';
import { compareVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';

/** Reads, writes and confirmations under way; more are refused before anything is sent. */
const MAX_LEVEL_RUNS = 100_000;

/** How often timeouts are checked while anything is under way. */
const TICK_MS = 4;

/** A write gives up after meeting promises this often: another coordinator is at work on the row. */
const MAX_TRIES = 8;

export interface WriteTask {
  /** The state to write under this version. May be called again with a higher one. */
  stateFor(version: Version): Uint8Array | undefined;
  written(version: Version): void;
  /** `uncertain`: some owner has it, or may have it. */
  failed(reason: ReadFailure | 'uncertain'): void;
}

export type Deliver = (to: MemberId, request: OwnerRequest<Uint8Array>, answered: Answered) => void;

export interface LevelOptions {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly view: CoordinatorView;
  readonly coordinator: Coordinator;
  readonly hlc: Hlc;
  readonly actor: number;
  readonly ledger: Ledger;
  /** Data centre of a member. */
  centreOf(id: MemberId): string;
  /** Whether an owner of the slot may not have all its rows yet (new-owners.ts). */
  hasNewOwner?(slot: number): boolean;
  /** Hears of each write (weak-writes.ts). */
  readonly onWrite?: () => void;
  /** Sends a request to an owner. The default is `Coordinator.deliver`. */
  readonly deliver?: Deliver;
  readonly keepHint?: KeepHint;
  /** Calls `run` once all hints that were kept are durable. Required with `keepHint`. */
  whenKept?(run: () => void): void;
}

export class LevelRun {
  readonly view: CoordinatorView;
  readonly coordinator: Coordinator;
  readonly hlc: Hlc;
  readonly actor: number;
  readonly ledger: Ledger;
  readonly deliver: Deliver;
  readonly keepHint: KeepHint | undefined;
  readonly whenKept: (run: () => void) => void;
  readonly hasNewOwner: (slot: number) => boolean;
  private readonly env: LevelOptions['env'];
  private readonly centreOf: (id: MemberId) => string;
  private readonly onWrite: LevelOptions['onWrite'];
  private readonly runs = new Set<Run>();
  private timer: Timer | undefined = undefined;
  /** Since the start. */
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
    this.hasNewOwner = (slot) => options.hasNewOwner?.(slot) === true;
    this.centreOf = (id) => options.centreOf(id);
  }

  /** The highest version among the owners that the level needs. `all`: the same from all owners, else a quorum read. */
  read(row: RowName, level: Level, elements: ElementsSent, deadlineMs: number, done: ReadDone): void {
    if (this.runs.size >= MAX_LEVEL_RUNS) {
      done({ kind: 'overloaded' });
      return;
    }
    this.counts.levelReads++;
    new ReadRun(this, row, level, elements, deadlineMs, done).start();
  }

  /** Writes without a PREPARE. Requires: a level below quorum. */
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
   * Asks until enough owners for a write at this level hold `version` or a newer one; false: not before the deadline.
   */
  confirm(row: RowName, level: Level, version: Version, deadlineMs: number, done: (confirmed: boolean) => void): void {
    const { view } = this;
    this.holders(row, version, deadlineMs, (mask, isLast) => {
      const tally = tallyOf(view.owners(slotOfRow(row)));
      const enough = level.isEnoughToWrite(tally, mask, this.centres);
      if (!enough && !isLast) return false;
      done(enough);
      return true;
    });
  }

  /**
   * Asks the owners repeatedly which of them hold `version` or a newer one. `tell` gets their mask after each round
   * and returns true to stop; at the deadline it is called with `isLast`.
   */
  holders(row: RowName, version: Version, deadlineMs: number, tell: (mask: number, isLast: boolean) => boolean): void {
    new HolderRun(this, row, version, deadlineMs, tell).start();
  }

  close(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.runs.clear();
  }

  // --- for runs ----------------------------------------------------------------------------------------------------

  nowMs(): number {
    return monotonicMs(this.env.clock);
  }

  /** Makes this node's versions exceed this one from now on. False: it is too far ahead of this node's clock. */
  follow(version: Version): boolean {
    return this.hlc.observe(version.stamp);
  }

  /** A version of this node, above all that it gave and heard of. */
  newVersion(): Version {
    return { stamp: this.hlc.next(), actor: this.actor };
  }

  /** As `newVersion`; undefined: there are no stamps left, since the disk does not take the clock's next ceiling. */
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
  private readonly host: LevelRun;
  private readonly row: RowName;
  private readonly level: Level;
  private readonly elements: ElementsSent;
  private readonly done: ReadDone;
  private tally!: Tally;
  private round = 0;
  private ranked: readonly MemberId[] = [];
  private asked = 0;
  private answered = 0;
  private failed = 0;
  /** Owners that are not asked. */
  private spared = 0;
  private best: Version = ZERO_VERSION;
  private state: Uint8Array | undefined = undefined;
  /** Owners that hold `best`. */
  private holders = 0;

  constructor(host: LevelRun, row: RowName, level: Level, elements: ElementsSent, deadlineMs: number, done: ReadDone) {
    this.host = host;
    this.row = row;
    this.level = level;
    this.elements = elements;
    this.done = done;
    this.deadlineMs = deadlineMs;
  }

  start(): void {
    this.host.begin(this);
    this.ask();
  }

  wake(nowMs: number): void {
    if (nowMs >= this.deadlineMs) {
      this.giveUp();
      return;
    }
    const missing = this.ranked.length - this.asked;
    // At this level any answer will do: late ones are not waited for. Nor are those that might know a row better.
    if (this.level.name === 'available' && this.answered !== 0) this.finish();
    else if (this.level.isEnoughToRead(this.tally, this.answered, this.host.centres)) this.finish();
    else if (missing > 0) {
      this.askUpTo(this.ranked.length);
      this.dueMs = Math.min(this.deadlineMs, nowMs + WRITE_PHASE_MS);
    } else this.ask();
  }

  private ask(): void {
    const { host } = this;
    this.round++;
    const owners = host.view.owners(slotOfRow(this.row));
    const tally = (this.tally = tallyOf(owners));
    // Who the slot moves to may not have its rows yet, and is asked only where the level needs it.
    const isEnough = this.level.isEnoughToRead(tally, tally.currentMask, host.centres);
    this.ranked = host.coordinator.rank(isEnough ? owners.current : tally.members);
    this.spared = isEnough ? ~tally.currentMask : 0;
    this.asked = this.answered = this.failed = 0;
    this.best = ZERO_VERSION;
    this.state = undefined;
    this.holders = 0;
    let mask = 0;
    let needed = 0;
    while (needed < this.ranked.length && !this.level.isEnoughToRead(tally, mask, host.centres)) {
      mask |= tally.bitOf(this.ranked[needed++] as MemberId);
    }
    this.dueMs = Math.min(this.deadlineMs, host.nowMs() + host.coordinator.hedgeAfterMs(this.ranked.slice(0, needed)));
    this.askUpTo(needed);
  }

  private askUpTo(count: number): void {
    const { host, row, round, level, tally } = this;
    while (this.asked < count && !this.isOver && round === this.round) {
      const to = this.ranked[this.asked++] as MemberId;
      const isAlone = level.takesAnyCopy === true || level.isEnoughToRead(tally, tally.bitOf(to), host.centres);
      const byReference = this.elements === 'none';
      host.deliver(to, { kind: 'read', row, digest: false, byReference, isEventual: true, isAlone }, (answer) => {
        if (!this.isOver && round === this.round) this.take(to, answer);
      });
    }
  }

  private take(from: MemberId, answer: OwnerAnswer<Uint8Array>): void {
    const { host } = this;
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
      if (answer.kind === 'stale') host.view.learn(from, answer.epoch);
    }
    if (this.level.isEnoughToRead(this.tally, this.answered, host.centres)) {
      if (this.mayBeElsewhere()) this.askOthers();
      else this.finish();
    } else if (this.failed !== 0 && this.asked < this.ranked.length) this.askUpTo(this.ranked.length);
    else if (this.tally.isAll(this.answered | this.failed | this.spared)) {
      if (this.level.name === 'available' && this.answered !== 0) this.finish();
      else this.dueMs = Math.min(this.deadlineMs, host.nowMs() + RETRY_MS);
    }
  }

  /** Nobody who answered has ever heard of the row, one of them perhaps because it is a new owner. */
  private mayBeElsewhere(): boolean {
    if (this.best.stamp !== 0 || !this.host.hasNewOwner(slotOfRow(this.row))) return false;
    return !this.tally.isAll(this.answered | this.failed | this.spared);
  }

  private askOthers(): void {
    if (this.asked === this.ranked.length) return;
    this.dueMs = Math.min(this.deadlineMs, this.host.nowMs() + WRITE_PHASE_MS);
    this.askUpTo(this.ranked.length);
  }

  private finish(): void {
    const { host, tally, elements, done, row } = this;
    host.end(this);
    // Level `all` must not miss anybody's version: where owners differ, a quorum decides.
    const decides = this.level.name === 'all' && !tally.isAll(this.holders);
    if (decides) host.coordinator.read(row, elements, this.deadlineMs, done);
    else done(readOutcome(this.best, this.state, elements));
  }

  private giveUp(): void {
    this.host.end(this);
    this.done({ kind: 'no-quorum' });
  }
}

class WriteRun implements Run {
  readonly deadlineMs: number;
  dueMs = Number.POSITIVE_INFINITY;
  isOver = false;
  private readonly host: LevelRun;
  private readonly row: RowName;
  private readonly level: Level;
  private readonly task: WriteTask;
  private tally!: Tally;
  private request!: AcceptRequest<Uint8Array>;
  private tries = 0;
  private written = 0;
  /** Owners that refused this version. */
  private refused = 0;
  private missed = 0;
  /** Owners that may have taken some version of it. */
  private touched = 0;
  private isDiscarded = false;

  constructor(host: LevelRun, row: RowName, level: Level, task: WriteTask, deadlineMs: number) {
    this.host = host;
    this.row = row;
    this.level = level;
    this.task = task;
    this.deadlineMs = deadlineMs;
  }

  start(): void {
    this.host.begin(this);
    this.ask();
  }

  wake(nowMs: number): void {
    if (this.refused === 0 || nowMs >= this.deadlineMs || this.tries >= MAX_TRIES) this.judge(true);
    else if (this.host.hlc.isOnTime()) this.ask();
    else this.dueMs = Math.min(this.deadlineMs, nowMs + RETRY_MS);
  }

  private ask(): void {
    const { host, row } = this;
    const ballot = host.tryVersion();
    if (ballot === undefined) {
      host.end(this);
      this.task.failed(this.touched === 0 ? 'no-quorum' : 'uncertain');
      return;
    }
    const isNew = this.tries === 0 || compareVersions(ballot, this.request.ballot) > 0;
    assert(isNew, 'each attempt of an eventual write must have a higher version');
    this.tries++;
    this.tally = tallyOf(host.view.owners(slotOfRow(row)));
    this.written = 0;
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
        this.level.isEnoughToWrite(this.tally, this.tally.bitOf(to), host.centres),
      ),
    };
    this.request = request;
    this.dueMs = Math.min(this.deadlineMs, host.nowMs() + WRITE_PHASE_MS);
    for (const to of this.tally.members) {
      if (host.view.isHealthy(to)) host.deliver(to, request, (answer) => this.take(to, request, answer));
      else this.take(to, request, { kind: 'unsent' });
    }
  }

  private take(from: MemberId, request: AcceptRequest<Uint8Array>, answer: OwnerAnswer<Uint8Array>): void {
    const { host } = this;
    if (request !== this.request) return;
    const bit = this.tally.bitOf(from);
    switch (answer.kind) {
      case 'accepted':
        this.written |= bit;
        this.touched |= bit;
        break;
      case 'conflict':
        host.hlc.observe(answer.max.stamp);
        if (compareVersions(answer.held, request.ballot) > 0) {
          this.written |= bit;
          this.discard(answer.held, from);
        } else this.refuse(from, bit);
        break;
      case 'stale':
        host.view.learn(from, answer.epoch);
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

  /** No further try brings the write to an owner that lacks it. What nobody has taken leaves no hint: it has not happened. */
  private end(): void {
    const { host, tally } = this;
    host.end(this);
    if ((this.written | this.touched) === 0) return;
    const lacking = this.refused | this.missed;
    for (const owner of tally.members) if ((lacking & tally.bitOf(owner)) !== 0) this.leaveHint(owner);
  }

  private leaveHint(target: MemberId): boolean {
    return this.host.keepHint?.(target, this.row, this.request.ballot, this.request.value, true) === true;
  }

  /** An owner is out of reach. At level `available` a hint stands in for it. */
  private miss(target: MemberId, bit: number): void {
    const { host, request } = this;
    const isKept = (this.isOver || this.level.name === 'available') && this.leaveHint(target);
    if (!isKept) {
      this.missed |= bit;
      return;
    }
    this.touched |= bit;
    host.whenKept(() => {
      if (this.isOver || request !== this.request) return;
      this.written |= bit;
      host.counts.standIns++;
      this.judge(false);
    });
  }

  /** A newer version won over this write. It may be a repair's, of an older write: a hint finds that out (handoff/late-hints.ts). */
  private discard(newer: Version, holder: MemberId): void {
    const { host, request, row } = this;
    if (this.isDiscarded) return;
    this.isDiscarded = true;
    if (this.leaveHint(holder)) this.touched |= this.tally.bitOf(holder);
    host.counts.discarded++;
    const { ballot: version, value: state } = request;
    host.ledger.add({ row, version, newer, level: levelText(this.level), atMs: host.wallMs(), state });
  }

  private judge(isLate: boolean): void {
    const { host, tally } = this;
    if (this.level.isEnoughToWrite(tally, this.written, host.centres)) {
      this.end();
      this.task.written(this.request.ballot);
      return;
    }
    const isAnswered = tally.isAll(this.written | this.refused | this.missed);
    if (isAnswered && this.refused !== 0 && this.tries < MAX_TRIES) {
      this.dueMs = Math.min(this.deadlineMs, host.nowMs() + RETRY_MS * Math.min(this.tries - 1, 4));
      return;
    }
    if (!isAnswered && !isLate) return;
    this.end();
    const silent = ~(this.written | this.refused | this.missed);
    const mayStand = this.touched !== 0 || !tally.isAll(~silent);
    this.task.failed(mayStand ? 'uncertain' : 'no-quorum');
  }
}
