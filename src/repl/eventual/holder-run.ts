/** Asks the owners of a row, again and again, which of them hold a version. Levels above `quorum` confirm their writes this way. */

import { priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { tallyOf } from '../register/quorum.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { CoordinatorView } from '../coordinator/coordinator-deps.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import { RETRY_MS, type Run, WRITE_PHASE_MS } from '../coordinator/timed-run.ts';

export interface HolderRunDeps {
  readonly view: Pick<CoordinatorView, 'owners'>;
  readonly coordinator: Pick<Coordinator, 'deliver'>;
  nowMs(): number;
  begin(run: Run): void;
  end(run: Run): void;
}

export class HolderRun implements Run {
  readonly deadlineMs: number;
  dueMs = Number.POSITIVE_INFINITY;
  isOver = false;
  private readonly host: HolderRunDeps;
  private readonly row: RowName;
  private readonly version: Version;
  private readonly tell: (mask: number, isLast: boolean) => boolean;
  private mask = 0;
  private open = 0;

  constructor(
    host: HolderRunDeps,
    row: RowName,
    version: Version,
    deadlineMs: number,
    tell: (mask: number, isLast: boolean) => boolean,
  ) {
    this.host = host;
    this.row = row;
    this.version = version;
    this.deadlineMs = deadlineMs;
    this.tell = tell;
  }

  start(): void {
    this.host.begin(this);
    this.ask();
  }

  wake(nowMs: number): void {
    if (nowMs < this.deadlineMs) this.ask();
    else if (!this.isOver) {
      this.host.end(this);
      this.tell(this.mask, true);
    }
  }

  private ask(): void {
    const { host, row } = this;
    const tally = tallyOf(host.view.owners(slotOfRow(row)));
    this.dueMs = Math.min(this.deadlineMs, host.nowMs() + WRITE_PHASE_MS);
    this.open = 0;
    for (const to of tally.members) if ((this.mask & tally.bitOf(to)) === 0) this.open++;
    for (const to of tally.members) {
      if ((this.mask & tally.bitOf(to)) !== 0) continue;
      host.coordinator.deliver(to, { kind: 'read', row, digest: true }, priority.CLIENT, (answer) => {
        if (this.isOver || answer.kind !== 'held') this.answered(0);
        else if (compareVersions(answer.version, this.version) >= 0) this.answered(tally.bitOf(to));
        else this.askWhenModified(to, tally.bitOf(to));
      });
    }
    if (this.open === 0 && !this.isOver && this.tell(this.mask, false)) host.end(this);
  }

  /** The row's version may be a ballot that is older than the change: then its state tells when it was changed. */
  private askWhenModified(to: MemberId, bit: number): void {
    const { host, row } = this;
    host.coordinator.deliver(to, { kind: 'read', row, digest: false, byReference: true }, priority.CLIENT, (answer) => {
      const holds = answer.kind === 'held' && compareVersions(modifiedOf(answer.value), this.version) >= 0;
      this.answered(holds ? bit : 0);
    });
  }

  /** `bit`: of the owner, if it has the version. */
  private answered(bit: number): void {
    const { host } = this;
    this.mask |= bit;
    if (--this.open > 0 || this.isOver) return;
    if (this.tell(this.mask, false)) host.end(this);
    else this.dueMs = Math.min(this.deadlineMs, host.nowMs() + RETRY_MS);
  }
}
