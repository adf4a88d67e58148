/**
 * Makes all writes durable, regardless of `appendfsync`, by flushing the memtable. Callers share a flush that has not
 * begun yet. Flushes are at least `gapMs` apart, so that many requests do not produce many small SSTables.
 */

import type { Store } from '../../engine/store.ts';
import { monotonicMs, sleep, type Env } from '../../env/env.ts';

const GAP_MS = 15_000;

export class SharedFlush {
  private readonly env: Pick<Env, 'clock' | 'timers'>;
  private readonly store: Pick<Store, 'flush'>;
  private next: Promise<void> | undefined = undefined;
  private beganMs = Number.NEGATIVE_INFINITY;
  gapMs = GAP_MS;

  constructor(options: { env: Pick<Env, 'clock' | 'timers'>; store: Pick<Store, 'flush'> }) {
    this.env = options.env;
    this.store = options.store;
  }

  /** Resolves when everything that was written before the call is in SSTables. */
  flush(): Promise<void> {
    this.next ??= this.begin();
    return this.next;
  }

  private async begin(): Promise<void> {
    await sleep(this.env.timers, Math.max(0, this.beganMs + this.gapMs - monotonicMs(this.env.clock)));
    this.next = undefined;
    this.beganMs = monotonicMs(this.env.clock);
    await this.store.flush();
  }
}
