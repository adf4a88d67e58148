/**
 * Gives the disk back what rows have held that are gone. Compaction goes by what is written, so after FLUSHALL, the expiry of
 * most keys or a purge it may have no reason to run.
 *
 * When half of what there was is gone, everything is compacted. So for each row that is rewritten another one has gone.
 * Rows are counted with and without deleted ones: a deletion ends the value, and a purge the rest.
 */

import { EngineError } from '../../engine/engine-error.ts';
import type { Store } from '../../engine/store.ts';
import { sleep, type Env } from '../../env/env.ts';

const LOOK_MS = 30_000;

/** Less than this is not worth it. */
const MIN_BYTES = 16 * 1024 * 1024;

export interface FreedSpaceOptions {
  readonly env: Pick<Env, 'timers'>;
  readonly store: Pick<Store, 'compact'>;
  tableBytes(): number;
  /** Rows that are there, and deleted ones that are still stored. */
  rows(): { readonly live: number; readonly deleted: number };
}

export class FreedSpace {
  private readonly options: FreedSpaceOptions;
  /** The most since the last compaction. Not 0 at first, since an earlier process may have left an empty store. */
  private mostLive = 1;
  private mostStored = 1;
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
      await sleep(this.options.env.timers, LOOK_MS);
    }
  }

  /** Compacts everything if it is worth it. */
  async look(): Promise<void> {
    const { store, rows, tableBytes } = this.options;
    const { live, deleted } = rows();
    const stored = live + deleted;
    this.mostLive = Math.max(this.mostLive, live);
    this.mostStored = Math.max(this.mostStored, stored);
    if (2 * live >= this.mostLive && 2 * stored >= this.mostStored) return;
    if (tableBytes() < MIN_BYTES) return;
    try {
      await store.compact();
      this.mostLive = live;
      this.mostStored = stored;
    } catch (error) {
      if (!(error instanceof EngineError)) throw error;
    }
  }
}
