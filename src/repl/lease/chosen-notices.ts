/**
 * Decides when the leaseholder sends a commit notice (CHOSEN), which tells the other replicas that an entry is chosen.
 *
 * The next entry implies the same, and a notice costs each replica a wake-up and a log write, as much as a small entry
 * does. So the notice of a small entry is delayed briefly, in the hope that another entry follows. A read of the
 * entry's rows at another replica has to wait just as long. That replica then sends AWAITED, and the delay is off for a
 * while.
 */

import type { Version } from '../../keyspace/versions/version.ts';
import { LEASE_LIMITS } from './lease-limits.ts';

/** The notice of an entry with more rows is not delayed, so that replicas write them before the next entry arrives. */
const MAX_ROWS = 8;

export interface NoticeDeps {
  /** Sends CHOSEN for this entry to the other replicas. */
  tell(version: Version): void;
  nowMs(): number;
  after(ms: number, run: () => void): void;
}

export class ChosenNotices {
  private readonly deps: NoticeDeps;
  private chosenMs = Number.NEGATIVE_INFINITY;
  private awaitedMs = Number.NEGATIVE_INFINITY;
  private unsent: Version | undefined = undefined;
  private isTimerSet = false;

  constructor(deps: NoticeDeps) {
    this.deps = deps;
  }

  /** Reports that an entry with this number of rows is chosen, and that no other entry follows yet. */
  chosen(version: Version, rows: number): void {
    this.chosenMs = this.deps.nowMs();
    this.unsent = version;
    if (rows > MAX_ROWS || this.chosenMs - this.awaitedMs < LEASE_LIMITS.promptNoticesMs) this.send();
    else this.sendLater();
  }

  /** Reports that the next entry has been proposed, which makes the notice unnecessary. */
  followed(): void {
    this.unsent = undefined;
  }

  /** Reports that a read waits at another replica. */
  awaited(): void {
    this.awaitedMs = this.deps.nowMs();
    this.send();
  }

  private send(): void {
    const { unsent } = this;
    this.unsent = undefined;
    if (unsent !== undefined) this.deps.tell(unsent);
  }

  /** One timer serves a run of entries. If a newer entry was chosen meanwhile, the timer is set again for that one. */
  private sendLater(): void {
    if (this.isTimerSet) return;
    this.isTimerSet = true;
    this.deps.after(LEASE_LIMITS.noticeDelayMs, () => {
      this.isTimerSet = false;
      if (this.deps.nowMs() - this.chosenMs >= LEASE_LIMITS.noticeDelayMs) this.send();
      else if (this.unsent !== undefined) this.sendLater();
    });
  }
}
