/** One eventual write. level-runner.ts describes the protocol. */

import { retryMs } from '../../background/retry.ts';
import { assert } from '../../util/assert.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { ReadFailure } from '../coordinator/coordinator.ts';
import { type Level, levelText } from '../coordinator/level.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, ReplicaAnswer } from '../register/replica-message.ts';
import { tallyOf, type Tally } from '../register/quorum.ts';
import { type Run, WRITE_PHASE_MS } from '../coordinator/timed-run.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import type { LevelRunDeps } from './run-deps.ts';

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

export class WriteRun implements Run {
  readonly deadlineMs: number;
  dueMs = Number.POSITIVE_INFINITY;
  isOver = false;
  private readonly levels: LevelRunDeps;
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

  constructor(levels: LevelRunDeps, row: RowName, level: Level, task: WriteTask, deadlineMs: number) {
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
    else this.dueMs = Math.min(this.deadlineMs, nowMs + retryMs.REQUEST);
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
    const mayRetry = this.refused !== 0 && this.tries < MAX_TRIES && !isLate;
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
      this.dueMs = Math.min(this.deadlineMs, levels.nowMs() + retryMs.REQUEST * Math.min(this.tries - 1, 4));
      return;
    }
    if (!isAnswered && !isLate) return;
    this.end();
    const silent = ~(this.written | this.refused | this.missed);
    const mayBeStored = this.touched !== 0 || !tally.isAll(~silent);
    this.task.failed(mayBeStored ? 'uncertain' : 'no-quorum');
  }
}
