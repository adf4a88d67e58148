/**
 * When the other owners are told that an entry is chosen. The next entry says so too, and a notice wakes each of them and costs it a write
 * to its log: as much as a small entry itself. So after a small entry a notice waits a moment for the next. A read of the entry's rows
 * at another owner would wait as long; that owner says so, and for a while notices leave at once.
 */

import type { Version } from '../../keyspace/versions/version.ts';

/** How long a notice waits at least, and how often that is looked at. */
const WAIT_MS = 2;

/** How long notices leave at once after a read has waited; where reads go on, owners say so again well before. */
const AWAITED_MS = 1_000;
export const AWAITED_AGAIN_MS = 250;

/** Larger entries are better written to the rows while nobody waits for the next one. */
const MAX_ROWS = 8;

export interface NoticeDeps {
  /** Tells the other owners that the entry is chosen. */
  tell(version: Version): void;
  nowMs(): number;
  after(ms: number, run: () => void): void;
}

export class ChosenNotices {
  private readonly deps: NoticeDeps;
  private chosenMs = Number.NEGATIVE_INFINITY;
  private awaitedMs = Number.NEGATIVE_INFINITY;
  private untold: Version | undefined = undefined;
  private isWaiting = false;

  constructor(deps: NoticeDeps) {
    this.deps = deps;
  }

  /** An entry of so many rows is chosen, and no other one follows yet. */
  chosen(version: Version, rows: number): void {
    this.chosenMs = this.deps.nowMs();
    this.untold = version;
    if (rows > MAX_ROWS || this.chosenMs - this.awaitedMs < AWAITED_MS) this.tell();
    else this.wait();
  }

  /** The next entry is proposed. */
  followed(): void {
    this.untold = undefined;
  }

  /** A read waits at another owner. */
  awaited(): void {
    this.awaitedMs = this.deps.nowMs();
    this.tell();
  }

  private tell(): void {
    const { untold } = this;
    this.untold = undefined;
    if (untold !== undefined) this.deps.tell(untold);
  }

  private wait(): void {
    if (this.isWaiting) return;
    this.isWaiting = true;
    this.deps.after(WAIT_MS, () => {
      this.isWaiting = false;
      if (this.deps.nowMs() - this.chosenMs >= WAIT_MS) this.tell();
      else if (this.untold !== undefined) this.wait();
    });
  }
}
