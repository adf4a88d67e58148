/**
 * Decides when the leaseholder sends a commit notice (CHOSEN), which tells the other replicas that an entry is chosen.
 *
 * The next entry also tells the replicas that its predecessor is chosen. A notice costs each replica a wake-up and a
 * log write, which is as much as a small entry costs. So the notice of a small entry is delayed briefly, in the hope
 * that another entry follows. The delay also holds up any read of the entry's rows at another replica. That replica
 * then sends AWAITED, and the leaseholder stops delaying notices for a while.
 */

import type { Version } from '../../keyspace/versions/version.ts';
import { LEASE_LIMITS } from './lease-limits.ts';

/**
 * If a journal entry writes more rows than this, the leaseholder tells the other replicas at once that it is chosen.
 * They can then write those rows before the next entry arrives.
 */
const MAX_ROWS = 48;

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

  /**
   * Reports that the next journal entry has been proposed. That proposal tells the replicas that the previous entry is
   * chosen, so no separate commit notice is needed.
   */
  followed(): void {
    this.unsent = undefined;
  }

  /**
   * Reports that a read at another replica is waiting to learn whether a journal entry is chosen. The delayed commit
   * notice is sent now, and later ones are not delayed for a while.
   */
  awaited(): void {
    this.awaitedMs = this.deps.nowMs();
    this.send();
  }

  private send(): void {
    const { unsent } = this;
    this.unsent = undefined;
    if (unsent !== undefined) this.deps.tell(unsent);
  }

  /**
   * Sends the pending commit notice after a delay. Successive entries share one timer: if a newer entry was chosen
   * while the timer ran, the timer is set again for the newer entry.
   */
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
