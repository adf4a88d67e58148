/** One read at a level other than `quorum`. level-runner.ts describes the protocol. */

import { retryMs } from '../../background/retry.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Level } from '../coordinator/level.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { ReplicaAnswer } from '../register/replica-message.ts';
import { tallyOf, type Tally } from '../register/quorum.ts';
import { type ElementsSent, type ReadDone, readOutcome } from '../coordinator/row-tasks.ts';
import { type Run, WRITE_PHASE_MS } from '../coordinator/timed-run.ts';
import { compareVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { LevelRunDeps } from './run-deps.ts';

export class ReadRun implements Run {
  readonly deadlineMs: number;
  dueMs = Number.POSITIVE_INFINITY;
  isOver = false;
  private readonly levels: LevelRunDeps;
  private readonly row: RowName;
  private readonly level: Level;
  private readonly elements: ElementsSent;
  private readonly done: ReadDone;
  private tally!: Tally;
  private round = 0;
  private roundEndMs = 0;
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
    levels: LevelRunDeps,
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
    } else if (this.failed === 0 && nowMs < this.roundEndMs) {
      // A new round would ignore the answers that are on their way, so a slow replica could never be heard.
      this.dueMs = Math.min(this.deadlineMs, nowMs + this.levels.coordinator.hedgeAfterMs(this.ranked));
    } else this.ask();
  }

  private ask(): void {
    const { levels } = this;
    this.round++;
    this.roundEndMs = levels.nowMs() + WRITE_PHASE_MS;
    const replicas = levels.view.replicas(slotOfRow(this.row));
    const tally = (this.tally = tallyOf(replicas));
    // A replica to which the slot is still moving may lack rows. It is asked only if the current replicas are not
    // enough for the consistency level.
    const isEnough = this.level.isEnoughToRead(tally, tally.currentMask, levels.centres);
    this.ranked = levels.coordinator.rank(isEnough ? replicas.current : tally.members, tally.changingMask);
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
      else this.dueMs = Math.min(this.deadlineMs, levels.nowMs() + retryMs.REQUEST);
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
