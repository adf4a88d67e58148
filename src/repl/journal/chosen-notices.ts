/**
 * When the other owners are told that an entry is chosen. The next entry says so too, and a notice wakes each of them and costs it a write
 * to its log: as much as a small entry itself. So while small entries follow each other closely, a notice waits a moment for the next.
 * A read of the entry's rows waits as long; where that happens often, notices leave at once again.
 */

import type { Version } from '../register/version.ts';

/** So many entries in a row, each within this time of the one before, are taken for a sign that the next is about to come. */
const STREAK = 32;
const CLOSE_MS = 1;

/** A pause takes STREAK off the count, which ends here: a busy machine pauses now and then, and the entries go on as before. */
const LONGEST_STREAK = 8 * STREAK;

/** How long a notice waits. Timers may be a millisecond early. */
const WAIT_MS = 2;

/** Larger entries are better written to the rows while nobody waits for the next one. */
const MOST_ROWS = 8;

export interface NoticeWorld {
  /** Tells the other owners that the entry is chosen. */
  tell(version: Version): void;
  nowMs(): number;
  after(ms: number, run: () => void): void;
}

export class ChosenNotices {
  private readonly world: NoticeWorld;
  private streak = 0;
  private chosenMs = Number.NEGATIVE_INFINITY;
  private untold: Version | undefined = undefined;
  private isWaiting = false;

  constructor(world: NoticeWorld) {
    this.world = world;
  }

  /** An entry of so many rows is chosen, and no other one follows yet. */
  chosen(version: Version, rows: number): void {
    this.chosenMs = this.world.nowMs();
    if (this.streak < STREAK || rows > MOST_ROWS) this.world.tell(version);
    else {
      this.untold = version;
      this.wait();
    }
  }

  /** The next entry is proposed. */
  followed(): void {
    this.untold = undefined;
    const isClose = this.world.nowMs() - this.chosenMs < CLOSE_MS;
    this.streak = isClose ? Math.min(this.streak + 1, LONGEST_STREAK) : Math.max(this.streak - STREAK, 0);
  }

  private wait(): void {
    if (this.isWaiting) return;
    this.isWaiting = true;
    this.world.after(WAIT_MS, () => {
      this.isWaiting = false;
      const { untold } = this;
      if (untold === undefined) return;
      if (this.world.nowMs() - this.chosenMs < CLOSE_MS) this.wait();
      else {
        this.untold = undefined;
        this.world.tell(untold);
      }
    });
  }
}
