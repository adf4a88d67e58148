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
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { CoordinatorView } from '../coordinator/coordinator-deps.ts';
import { HolderRun } from './holder-run.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import type { Ledger } from './ledger.ts';
import { centresOf, type Level } from '../coordinator/level.ts';
import type { KeepHint } from '../coordinator/missed-writes.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import { tallyOf, type Tally } from '../register/quorum.ts';
import type { ElementsSent, ReadDone } from '../coordinator/row-tasks.ts';
import type { Run } from '../coordinator/timed-run.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { ReadRun } from './read-run.ts';
import { type WriteTask, WriteRun } from './write-run.ts';
import type { Deliver } from './run-deps.ts';

/**
 * The most reads and writes at levels other than `quorum` that may be in progress. Further ones are refused before
 * anything is sent.
 */
const MAX_LEVEL_RUNS = 100_000;

/** How often timeouts are checked while an operation is in progress. */
const TICK_MS = 4;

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
   * Called for each eventual write. The tombstone purge must know whether there are any (wiring/purge/weak-writes.ts).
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
    return { stamp: this.hlc.nextCurrent(), actor: this.actor };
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
