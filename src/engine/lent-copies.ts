/**
 * The store in the test mode of util/loans.ts. What a reader has found is still needed in its memtable or block when the
 * loan ends, and so cannot be overwritten. Here the reader gets a copy, which can.
 */

import type { Timers } from '../env/env.ts';
import { type Bytes, pooledBytes, pooledCopy } from '../util/bytes.ts';
import { endLoan } from '../util/loans.ts';
import { WriteBatch } from './log/write-batch.ts';
import { type Cursor, type Found, type Lookup, lookup, type Store } from './store.ts';

/** A copy has other bytes on both sides, as the original has. */
const MARGIN_BYTES = 1;

interface Loan {
  readonly original: Bytes;
  readonly copy: Uint8Array;
}

/** Returns the methods that the store takes at its construction, so that the ordinary ones need not ask for the mode. */
export function lendingMethods(store: Store, timers: Timers): Partial<Store> {
  const [get, getAt, cursor] = [store.get.bind(store), store.getAt.bind(store), store.cursor.bind(store)];
  const [write, keepFound] = [store.write.bind(store), store.keepFound.bind(store)];
  const values = new FoundValues(timers);
  return {
    get: (key, length, found, headerOnly) => values.lend(get(key, length, found, headerOnly), found),
    getAt: (at, key, length, found, headerOnly) => values.lend(getAt(at, key, length, found, headerOnly), found),
    cursor: (options) => new LendingCursor(cursor(options)),
    keepFound: () => values.keep(keepFound()),
    write(batch, frees) {
      const sequence = write(batch, frees);
      if (batch instanceof WriteBatch && batch.replacingCount > 0) values.refresh();
      return sequence;
    },
  };
}

/** `refresh` looks no further back, since a tick with many commands would take quadratic time. */
const REFRESHED_LOANS = 64;

class FoundValues {
  readonly #timers: Timers;
  readonly #keepers = new Set<object>();
  #loans: Loan[] = [];
  #isEndAsked = false;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  lend(said: Lookup, found: Found): Lookup {
    if (said !== lookup.FOUND) return said;
    const original = found.bytes.subarray(found.start, found.end);
    const copy = pooledBytes(original.length + 2 * MARGIN_BYTES);
    copy.set(original, MARGIN_BYTES);
    found.bytes = copy;
    found.start = MARGIN_BYTES;
    found.end = MARGIN_BYTES + original.length;
    this.#loans.push({ original, copy });
    this.#endAfterTick();
    return said;
  }

  /** A write may have replaced a value in place, which a copy must not hide from its reader. */
  refresh(): void {
    for (const { original, copy } of this.#loans.slice(-REFRESHED_LOANS)) copy.set(original, MARGIN_BYTES);
  }

  keep(release: () => void): () => void {
    this.#keepers.add(release);
    return () => {
      release();
      if (this.#keepers.delete(release)) this.#endAfterTick();
    };
  }

  #endAfterTick(): void {
    if (this.#isEndAsked) return;
    this.#isEndAsked = true;
    this.#timers.atTickEnd(() => {
      this.#isEndAsked = false;
      if (this.#keepers.size > 0) return;
      const ended = this.#loans;
      this.#loans = [];
      // The other callbacks at the end of this tick still belong to it.
      this.#timers.atTickEnd(() => {
        for (const { copy } of ended) endLoan(copy);
      });
    });
  }
}

class LendingCursor implements Cursor {
  readonly #inner: Cursor;
  readonly #copies: Uint8Array[] = [];

  constructor(inner: Cursor) {
    this.#inner = inner;
  }

  get key(): Bytes {
    return this.keyFrom(0);
  }

  get value(): Bytes {
    return this.valueFrom(0);
  }

  get valueLength(): number {
    return this.#inner.valueLength;
  }

  get isResting(): boolean {
    return this.#inner.isResting;
  }

  keyFrom(start: number): Bytes {
    return this.#lend(this.#inner.keyFrom(start));
  }

  valueFrom(start: number): Bytes {
    return this.#lend(this.#inner.valueFrom(start));
  }

  next(): Lookup {
    this.#endLoans();
    return this.#inner.next();
  }

  seek(key: Uint8Array): Lookup {
    const said = this.#inner.seek(key);
    this.#endLoans();
    return said;
  }

  load(): Promise<void> {
    return this.#inner.load();
  }

  close(): void {
    this.#endLoans();
    this.#inner.close();
  }

  #lend(bytes: Bytes): Bytes {
    const copy = pooledCopy(bytes);
    this.#copies.push(copy);
    return copy;
  }

  #endLoans(): void {
    for (let copy = this.#copies.pop(); copy !== undefined; copy = this.#copies.pop()) endLoan(copy);
  }
}
