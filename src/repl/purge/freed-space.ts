/**
 * Reclaims the disk space of removed rows. Ordinary compaction is triggered by writes, so it may never run after
 * FLUSHALL, the expiry of most keys, or a purge.
 *
 * A full compaction runs when the number of rows has halved. It therefore rewrites at most one row for each row that
 * was removed. Rows are counted both with and without tombstones, because a deletion frees the value and a purge frees
 * the tombstone.
 */

import { EngineError } from '../../engine/engine-error.ts';
import type { Store } from '../../engine/store.ts';
import { sleep, type Env } from '../../env/env.ts';

const CHECK_MS = 30_000;

/** A store smaller than this is not worth a full compaction. */
const MIN_BYTES = 16 * 1024 * 1024;

export interface FreedSpaceOptions {
  readonly env: Pick<Env, 'timers'>;
  readonly store: Pick<Store, 'compact'>;
  tableBytes(): number;
  /** Returns the numbers of live rows and of stored tombstones. */
  rows(): { readonly live: number; readonly deleted: number };
}

export class FreedSpace {
  private readonly options: FreedSpaceOptions;
  /**
   * The highest row counts since the last full compaction, without and with tombstones. They start at 1 rather than 0,
   * so that a store that was emptied before this node started also gets compacted.
   */
  private peakLive = 1;
  private peakStored = 1;
  private isClosed = false;

  constructor(options: FreedSpaceOptions) {
    this.options = options;
  }

  close(): void {
    this.isClosed = true;
  }

  async run(): Promise<void> {
    while (!this.isClosed) {
      await this.look();
      await sleep(this.options.env.timers, CHECK_MS);
    }
  }

  /** Runs a full compaction if the number of rows has halved. */
  async look(): Promise<void> {
    const { store, rows, tableBytes } = this.options;
    const { live, deleted } = rows();
    const stored = live + deleted;
    this.peakLive = Math.max(this.peakLive, live);
    this.peakStored = Math.max(this.peakStored, stored);
    if (2 * live >= this.peakLive && 2 * stored >= this.peakStored) return;
    if (tableBytes() < MIN_BYTES) return;
    try {
      await store.compact();
      this.peakLive = live;
      this.peakStored = stored;
    } catch (error) {
      if (!(error instanceof EngineError)) throw error;
    }
  }
}
