/** Writes wait while flush and compaction are too far behind to take them, and long changes leave them room. */

import type { Store } from '../engine/store.ts';
import { sleep, type Timers, tickEnd } from '../env/env.ts';
import type { TickHost } from '../keyspace/cells/long-change.ts';
import { isWrite } from '../commands/command.ts';
import type { AnyCommand } from './client.ts';

/** How long a write waits for flush and compaction to catch up before it is refused, and how often it checks. */
const OVERLOAD_PATIENCE_MS = 30_000;
const OVERLOAD_POLL_MS = 10;

export class WritePace implements TickHost {
  private readonly store: Store;
  private readonly timers: Timers;
  private readonly isStoreSkipped: () => boolean;

  /** `isStoreSkipped` says whether other nodes take this node's commands now, so that these need not wait for the store. */
  constructor(store: Store, timers: Timers, isStoreSkipped = (): boolean => false) {
    this.isStoreSkipped = isStoreSkipped;
    this.store = store;
    this.timers = timers;
  }

  /** A promise if this command writes, and the store cannot take it now. */
  untilWritable(command: AnyCommand): Promise<void> | undefined {
    return this.holdsCommands() && isWrite(command) ? this.waitWhile(() => this.holdsCommands()) : undefined;
  }

  /** What a long change does between its slices. */
  async rest(): Promise<void> {
    await tickEnd(this.timers);
    const delayMs = this.store.writeDelayMs;
    if (delayMs > 0) await sleep(this.timers, delayMs);
    if (this.isOverloaded) await this.waitWhile(() => this.isOverloaded);
  }

  private get isOverloaded(): boolean {
    return this.store.refusal?.code === 'overloaded';
  }

  private holdsCommands(): boolean {
    return this.isOverloaded && !this.isStoreSkipped();
  }

  private async waitWhile(isHeld: () => boolean): Promise<void> {
    for (let waitedMs = 0; waitedMs < OVERLOAD_PATIENCE_MS && isHeld(); waitedMs += OVERLOAD_POLL_MS) {
      await sleep(this.timers, OVERLOAD_POLL_MS);
    }
  }
}
