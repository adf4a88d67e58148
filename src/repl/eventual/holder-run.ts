/**
 * Polls the replicas of a row to find out which of them have a given version or a newer one. Consistency levels above
 * `quorum` confirm their writes this way.
 */

import { retryMs } from '../../background/retry.ts';
import { priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { tallyOf } from '../register/quorum.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { CoordinatorView } from '../coordinator/coordinator-deps.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import { type Run, WRITE_PHASE_MS } from '../coordinator/timed-run.ts';

export interface HolderRunDeps {
  readonly view: Pick<CoordinatorView, 'replicas'>;
  readonly coordinator: Pick<Coordinator, 'deliver'>;
  nowMs(): number;
  begin(run: Run): void;
  end(run: Run): void;
}

export class HolderRun implements Run {
  readonly deadlineMs: number;
  dueMs = Number.POSITIVE_INFINITY;
  isOver = false;
  private readonly deps: HolderRunDeps;
  private readonly row: RowName;
  private readonly version: Version;
  private readonly report: (mask: number, isLast: boolean) => boolean;
  private mask = 0;
  private open = 0;

  constructor(
    deps: HolderRunDeps,
    row: RowName,
    version: Version,
    deadlineMs: number,
    report: (mask: number, isLast: boolean) => boolean,
  ) {
    this.deps = deps;
    this.row = row;
    this.version = version;
    this.deadlineMs = deadlineMs;
    this.report = report;
  }

  start(): void {
    this.deps.begin(this);
    this.ask();
  }

  wake(nowMs: number): void {
    if (nowMs < this.deadlineMs) this.ask();
    else if (!this.isOver) {
      this.deps.end(this);
      this.report(this.mask, true);
    }
  }

  private ask(): void {
    const { deps, row } = this;
    const tally = tallyOf(deps.view.replicas(slotOfRow(row)));
    this.dueMs = Math.min(this.deadlineMs, deps.nowMs() + WRITE_PHASE_MS);
    this.open = 0;
    for (const to of tally.members) if ((this.mask & tally.bitOf(to)) === 0) this.open++;
    for (const to of tally.members) {
      if ((this.mask & tally.bitOf(to)) !== 0) continue;
      deps.coordinator.deliver(to, { kind: 'read', row, digest: true }, priority.CLIENT, (answer) => {
        if (this.isOver || answer.kind !== 'held') this.answered(0);
        else if (compareVersions(answer.version, this.version) >= 0) this.answered(tally.bitOf(to));
        else this.askWhenModified(to, tally.bitOf(to));
      });
    }
    if (this.open === 0 && !this.isOver && this.report(this.mask, false)) deps.end(this);
  }

  /**
   * Reads from a replica the version at which the row's value was last modified. This is needed when the row's own
   * version (its ballot) looks too old. The replica may have the write after all, because a write can be stored under a
   * ballot that is older than the write's own timestamp.
   */
  private askWhenModified(to: MemberId, bit: number): void {
    const { deps, row } = this;
    deps.coordinator.deliver(to, { kind: 'read', row, digest: false, byReference: true }, priority.CLIENT, (answer) => {
      const holds = answer.kind === 'held' && compareVersions(modifiedOf(answer.value), this.version) >= 0;
      this.answered(holds ? bit : 0);
    });
  }

  /**
   * Counts one replica's answer. `bit` is the replica's bit in `mask` if it has the awaited version, and 0 otherwise.
   */
  private answered(bit: number): void {
    const { deps } = this;
    this.mask |= bit;
    if (--this.open > 0 || this.isOver) return;
    if (this.report(this.mask, false)) deps.end(this);
    else this.dueMs = Math.min(this.deadlineMs, deps.nowMs() + retryMs.REQUEST);
  }
}
