/**
 * Memtables whose records are already in tables: the newest one still answers look-ups until its memory is needed.
 *
 * If the same keys are written again and again, the next memtable is asked for keys that only the flushed one has. To
 * find them here costs one probe of a hash index; in tables it costs filters, an index and a block.
 *
 * Invariants:
 * - `newest` is the memtable flushed last: no table has anything newer about its keys.
 * - Memory is returned to the pool once: when the memtable is not `newest`, no cursor uses it, and two more ticks have
 *   ended, since what a look-up has found in it is valid for the rest of its tick.
 */

import type { Timers } from '../../env/env.ts';
import type { ArenaPool } from './arena-pool.ts';
import type { Memtable } from './memtable.ts';

export class FlushedMemtables {
  newest: Memtable | undefined = undefined;
  readonly #pool: ArenaPool;
  readonly #timers: Timers;
  /** Those whose memory is not in the pool yet. */
  readonly #held = new Set<Memtable>();
  /** Number of readers that need found data to stay valid beyond their tick. */
  #keepers = 0;
  /** Memtables to reclaim once there are none. */
  #kept: Memtable[] = [];

  constructor(pool: ArenaPool, timers: Timers) {
    this.#pool = pool;
    this.#timers = timers;
  }

  /** The memtable's records are now in tables. Requires: memtables come in the order of their flushes. */
  add(memtable: Memtable): void {
    this.dropNewest();
    this.#held.add(memtable);
    this.newest = memtable;
  }

  /** From now on look-ups find its records only in tables. */
  dropNewest(): void {
    const { newest } = this;
    this.newest = undefined;
    if (newest !== undefined) this.reclaim(newest);
  }

  /**
   * Returns the memory of a memtable to the pool if it can no longer be read; to be called when a cursor has left it.
   */
  reclaim(memtable: Memtable): void {
    if (memtable === this.newest || memtable.readers > 0 || !this.#held.delete(memtable)) return;
    if (this.#keepers > 0) this.#kept.push(memtable);
    else this.#letGo(memtable);
  }

  /** Keeps data found in memtables valid beyond the tick, until `unkeep`. */
  keep(): void {
    this.#keepers++;
  }

  get keptBytes(): number {
    return this.#kept.reduce((sum, { arena }) => sum + arena.bytes.length, 0);
  }

  unkeep(): void {
    if (--this.#keepers > 0) return;
    for (const memtable of this.#kept) this.#letGo(memtable);
    this.#kept = [];
  }

  #letGo(memtable: Memtable): void {
    const timers = this.#timers;
    timers.atTickEnd(() => timers.atTickEnd(() => this.#pool.give(memtable.release())));
  }
}
