/**
 * Measures how far the archive is behind this node's own WAL. The archive's window cannot tell, because it needs only a
 * majority. A node that is about to be removed must wait for this, or its WAL would be discarded with it.
 */

import type { WalPosition, WalRetention } from '../../engine/log/retention.ts';
import { type Clock, monotonicMs } from '../../env/env.ts';

export class NodeLag {
  private readonly clock: Clock;
  private readonly retention: Pick<WalRetention, 'end'>;
  /** All that was written before this time is archived. */
  private archivedMs: number | undefined = undefined;
  /** Where the WAL ended at a later time. */
  private sample: { readonly wal: number; readonly offset: number; readonly atMs: number } | undefined = undefined;

  constructor(clock: Clock, retention: Pick<WalRetention, 'end'>) {
    this.clock = clock;
    this.retention = retention;
  }

  /** Undefined until the archiver has caught up with this process. */
  get ms(): number | undefined {
    return this.archivedMs === undefined ? undefined : monotonicMs(this.clock) - this.archivedMs;
  }

  noteArchived({ wal, checksumAt }: Pick<WalPosition, 'wal' | 'checksumAt'>): void {
    const { sample } = this;
    if (sample !== undefined && (wal - sample.wal || checksumAt - sample.offset) < 0) return;
    this.archivedMs = sample?.atMs;
    this.sample = { ...this.retention.end, atMs: monotonicMs(this.clock) };
  }
}
