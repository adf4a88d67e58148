/**
 * Makes a node's store miss at random lookups and cursor steps, as it does when the data is much larger than its caches.
 * Simulated nodes store so little that all of it would otherwise be in memory.
 *
 * It keeps the promises of the real store: what was found or fetched stays in memory for a while, so a command that starts
 * over makes progress, and nothing misses in the tick in which it was written.
 */

import { type Cursor, type CursorOptions, type Lookup, lookup, type Store } from '../../../src/engine/store.ts';
import { sleep } from '../../../src/env/env.ts';
import { latin1 } from '../../../src/util/bytes.ts';
import type { EventLoop, Life } from '../event-loop.ts';
import type { Prng } from '../prng.ts';

/** The cache is emptied after a random time of up to this long. */
const MAX_WARM_MS = 200;

/** A command starts over after each miss, so one with a thousand lookups would otherwise take most of a run. */
const MISSES_PER_EMPTYING = 12;

/** What was used within this time survives that. It is longer than a load. */
const IN_USE_US = 3_000;
const MAX_LOAD_MS = 1;

export interface ColdCacheOptions {
  readonly loop: EventLoop;
  readonly life: Life;
  readonly random: Prng;
  /** Called for each lookup of something that is not in memory. Returns true if it is to miss. */
  misses(): boolean;
}

export class ColdCache {
  /** The cursors that have missed, and are still open. */
  readonly interrupted = new Set<Cursor>();
  private readonly options: ColdCacheOptions;
  /** When each key or position of a cursor was last used. */
  private readonly warm = new Map<string, number>();
  private writtenUs = -1;
  private missesLeft = MISSES_PER_EMPTYING;

  constructor(options: ColdCacheOptions) {
    this.options = options;
  }

  /** Replaces the store's methods for reading. */
  cover(store: Store): void {
    const [get, getAt, fetch] = [store.get.bind(store), store.getAt.bind(store), store.fetch.bind(store)];
    const [cursor, write] = [store.cursor.bind(store), store.write.bind(store)];
    store.get = (key, length, found, headerOnly) =>
      this.misses(latin1(key, 0, length)) ? lookup.MISS : get(key, length, found, headerOnly);
    store.getAt = (snapshot, key, length, found, headerOnly) =>
      this.misses(latin1(key, 0, length)) ? lookup.MISS : getAt(snapshot, key, length, found, headerOnly);
    store.fetch = async (key, headerOnly) => {
      const copy = key.slice();
      await this.load(latin1(copy));
      await fetch(copy, headerOnly);
    };
    store.cursor = (options) => new ColdCursor(this, cursor(options), options);
    store.write = (batch, frees) => {
      this.writtenUs = this.options.loop.nowUs;
      return write(batch, frees);
    };
    this.emptyLater();
  }

  misses(name: string): boolean {
    const { nowUs } = this.options.loop;
    if (this.missesLeft > 0 && !this.warm.has(name) && nowUs !== this.writtenUs && this.options.misses()) {
      this.missesLeft--;
      return true;
    }
    this.warm.set(name, nowUs);
    return false;
  }

  empty(): void {
    this.warm.clear();
    this.missesLeft = MISSES_PER_EMPTYING;
  }

  async load(name: string): Promise<void> {
    const { life, loop, random } = this.options;
    if (!this.warm.has(name)) await sleep(life, random.next() * MAX_LOAD_MS);
    this.warm.set(name, loop.nowUs);
  }

  private emptyLater(): void {
    const { life, loop, random } = this.options;
    life.after(random.next() * MAX_WARM_MS, () => {
      for (const [name, usedUs] of this.warm) if (loop.nowUs - usedUs > IN_USE_US) this.warm.delete(name);
      this.missesLeft = MISSES_PER_EMPTYING;
      this.emptyLater();
    });
  }
}

/** One of so many steps of a cursor enters another block. */
const STEPS_PER_BLOCK = 16;

class ColdCursor implements Cursor {
  private readonly cache: ColdCache;
  private readonly inner: Cursor;
  private origin: string;
  private steps = 0;
  /** The position at which this class, and not the real cursor, has missed. */
  private missed: string | undefined = undefined;

  constructor(cache: ColdCache, inner: Cursor, { lower, upper, reverse }: CursorOptions) {
    this.cache = cache;
    this.inner = inner;
    this.origin = latin1((reverse === true ? upper : lower) ?? Uint8Array.of());
  }

  get key(): Uint8Array {
    return this.inner.key;
  }

  get value(): Uint8Array {
    return this.inner.value;
  }

  get valueLength(): number {
    return this.inner.valueLength;
  }

  get isResting(): boolean {
    return this.missed === undefined && this.inner.isResting;
  }

  keyFrom(start: number): Uint8Array {
    return this.inner.keyFrom(start);
  }

  valueFrom(start: number): Uint8Array {
    return this.inner.valueFrom(start);
  }

  next(): Lookup {
    if (this.steps % STEPS_PER_BLOCK === 0 && this.misses()) return lookup.MISS;
    this.steps++;
    return this.inner.next();
  }

  seek(key: Uint8Array): Lookup {
    this.origin = latin1(key);
    this.steps = 0;
    if (this.misses()) return lookup.MISS;
    this.steps++;
    return this.inner.seek(key);
  }

  load(): Promise<void> {
    return this.missed === undefined ? this.inner.load() : this.cache.load(this.missed);
  }

  close(): void {
    this.cache.interrupted.delete(this);
    this.inner.close();
  }

  private misses(): boolean {
    const position = `${this.steps} after ${this.origin}`;
    this.missed = this.cache.misses(position) ? position : undefined;
    if (this.missed !== undefined) this.cache.interrupted.add(this);
    return this.missed !== undefined;
  }
}
