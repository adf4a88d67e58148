/**
 * The keys that have lately been reported as changed. In a cluster a read takes time, and a change that is reported
 * meanwhile may be newer than what the read shows.
 */

import type { Clock } from '../../env/env.ts';

/** Between one and two times this much is remembered. An entry counts as its key and ENTRY_BYTES. */
const MAX_BYTES = 1 << 20;
const ENTRY_BYTES = 64;

export class RecentChanges {
  private readonly clock: Clock;
  /** When each key last changed, on the monotonic clock. */
  private newer = new Map<string, number>();
  private older = new Map<string, number>();
  private bytes = 0;
  private newerSinceUs = -1;
  /** Any key may have changed until then. */
  private forgottenUs = -1;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  note(key: string): void {
    const nowUs = this.clock.monotonicUs();
    if (!this.newer.has(key)) this.bytes += ENTRY_BYTES + key.length;
    this.newer.set(key, nowUs);
    if (this.bytes <= MAX_BYTES) return;
    [this.older, this.newer, this.bytes] = [this.newer, new Map(), 0];
    [this.forgottenUs, this.newerSinceUs] = [this.newerSinceUs, nowUs];
  }

  noteAny(): void {
    this.newer.clear();
    this.older.clear();
    this.bytes = 0;
    this.forgottenUs = this.newerSinceUs = this.clock.monotonicUs();
  }

  mayHaveChanged(key: string, sinceUs: number): boolean {
    return (this.newer.get(key) ?? this.older.get(key) ?? this.forgottenUs) >= sinceUs;
  }
}
