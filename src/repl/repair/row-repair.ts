/**
 * Repairs the rows that a comparison has found to be missing or stale at a replica.
 *
 * ```
 * lacking-rows ─▶ read the replica's version ─▶ new enough: done
 *      ▲                                    └─▶ no-op write of the row ─▶ read the version again ─▶ new enough: done
 *      └────────────────────────────── retry with backoff ◀────────────────────────────┘
 * ```
 *
 * The row is not copied from one replica to the other. Instead the row's coordinator makes a no-op write at a quorum,
 * and sends that write to all replicas. So repair spreads only a state that is chosen. As with any write, a large
 * collection is copied in parts (replica/row-copies.ts).
 */

import { Lifetime } from '../../background/lifetime.ts';
import { PacedQueue } from '../../background/paced-queue.ts';
import type { MemberId } from '../../cluster/member.ts';
import { WakeTimer } from '../../cluster/wake-timer.ts';
import { type Env, monotonicMs } from '../../env/env.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import { type LackingRow, LackingRows } from './lacking-rows.ts';

export interface RowRepairDeps {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  /** Reads a replica's version of a row. Reports undefined if the replica does not answer. */
  versionAt(replica: MemberId, row: RowName, done: (version: Version | undefined) => void): void;
  /** Makes a no-op write of the row. Calls `done` once, whatever the outcome. */
  writeNoOp(row: RowName, done: () => void): void;
  /** Whether the replica is reachable and accepts writes. */
  isWritable(replica: MemberId): boolean;
  /**
   * Called when the repair of the replica's rows in `slots` is given up, so that those slots are compared again later.
   */
  abandoned(replica: MemberId, slots: Iterable<number>): void;
}

export class RowRepair {
  readonly lacking: LackingRows = new LackingRows();
  /** The number of rows repaired since this node started. */
  rowsRepaired = 0;
  private readonly deps: RowRepairDeps;
  private readonly timer: WakeTimer;
  private readonly repairs: PacedQueue;
  private readonly life = new Lifetime();
  /** Whether the log has reported the start of a repair, but not yet its end. */
  private isStartLogged = false;

  constructor(deps: RowRepairDeps) {
    this.deps = deps;
    this.repairs = new PacedQueue(deps.env, { name: 'repair', priority: 'high' });
    this.timer = new WakeTimer(deps.env, () => this.repairDue());
  }

  add(row: LackingRow): void {
    if (this.life.isOver) return;
    this.lacking.add(row, monotonicMs(this.deps.env.clock));
    this.timer.wakeAt(this.lacking.wakeAtMs);
  }

  /** Logs the end of a repair if no row is left. Call it only when no slot awaits a comparison after missed writes. */
  logIfComplete(): void {
    if (!this.isStartLogged || this.lacking.size > 0) return;
    this.isStartLogged = false;
    this.deps.env.log.info('anti-entropy repair is complete: no replica is known to be missing keys', {
      event: 'repair',
      copied: this.rowsRepaired,
    });
  }

  close(): void {
    this.life.end();
    this.repairs.clear();
    this.timer.cancel();
    for (const replica of this.lacking.replicas) this.abandon(replica);
  }

  private abandon(replica: MemberId): void {
    this.deps.abandoned(replica, this.lacking.drop(replica));
  }

  private repairDue(): void {
    if (this.life.isOver) return;
    // Give up on a replica that cannot take writes. It is compared again once it takes writes, and by then hints may
    // have delivered the rows.
    for (const replica of this.lacking.replicas) if (!this.deps.isWritable(replica)) this.abandon(replica);
    for (;;) {
      const row = this.lacking.next(monotonicMs(this.deps.env.clock));
      if (row === undefined) break;
      this.repairs.add(() => this.repair(row));
    }
    this.timer.wakeAt(this.lacking.wakeAtMs);
  }

  private repair(lacking: LackingRow): void {
    const { deps } = this;
    const { row, to, version } = lacking;
    const isNewEnough = (held: Version | undefined): boolean =>
      held !== undefined && compareVersions(held, version) >= 0;
    const end = (held: Version | undefined): void => {
      if (this.life.isOver) return;
      this.lacking.brought(lacking, isNewEnough(held), monotonicMs(deps.env.clock));
      this.timer.wakeAt(this.lacking.wakeAtMs);
    };
    deps.versionAt(to, row, (held) => {
      if (held === undefined || isNewEnough(held)) {
        end(held);
        return;
      }
      if (!this.isStartLogged)
        deps.env.log.info('anti-entropy found missing or stale keys at a replica; repairing them', { event: 'repair' });
      this.isStartLogged = true;
      const check = (): void =>
        deps.versionAt(to, row, (after) => {
          if (isNewEnough(after)) this.rowsRepaired++;
          end(after);
        });
      this.repairs.add(() => deps.writeNoOp(row, check));
    });
  }
}
