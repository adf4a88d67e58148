/**
 * The queue of frozen memtables on their way to level 0.
 *
 * Invariants: memtables are flushed oldest first, one at a time; one leaves the queue only when its tables are durable
 * and visible, and only then its WAL file may be used again.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { Backoff } from '../../background/retry.ts';
import type { Log, Timer, Timers } from '../../env/env.ts';
import { isDiskFull } from '../../env/env.ts';
import { EngineError } from '../engine-error.ts';
import type { Memtable } from './memtable.ts';
import type { Tree } from '../compaction/tree.ts';
import type { Wal, WalFile } from '../log/wal.ts';

/** A memtable and the WAL that holds the same records. */
export type Generation = { readonly memtable: Memtable; readonly walFile: WalFile };

export type FlusherOptions = {
  readonly tree: Tree;
  readonly wal: Wal;
  readonly timers: Timers;
  readonly log: Log;
  /** Is awaited when the WAL of the memtable is written. If it rejects, the flush has failed. */
  readonly beforeFlush: (memtable: Memtable) => Promise<void>;
  /** The memtable has left the queue: its records are in tables. */
  readonly onFlushed: (memtable: Memtable) => void;
  /** The queue has become shorter, or a flush has failed. */
  readonly onChange: () => void;
  /** The disk is full. */
  readonly onFull: (error: unknown) => void;
};

type Waiter = { readonly last: Generation; resolve(): void; reject(error: unknown): void };

export class Flusher {
  /** Oldest first. */
  readonly queue: Generation[] = [];
  readonly #options: FlusherOptions;
  #running: Promise<void> | undefined;
  #retry: Timer | undefined;
  readonly #backoff = new Backoff({ firstMs: 500, maxMs: 10_000 });
  #waiters: Waiter[] = [];
  readonly #life = new Lifetime();

  constructor(options: FlusherOptions) {
    this.#options = options;
  }

  add(generation: Generation): void {
    this.queue.push(generation);
    this.#start();
  }

  /** Tries again now what has failed. */
  retry(): void {
    this.#retry?.cancel();
    this.#retry = undefined;
    this.#start();
  }

  /** Resolves when everything queued now is in tables; rejects if a flush fails. */
  drained(): Promise<void> {
    const last = this.queue.at(-1);
    if (last === undefined) return Promise.resolve();
    const waiting = new Promise<void>((resolve, reject) => this.#waiters.push({ last, resolve, reject }));
    this.retry();
    return waiting;
  }

  #start(): void {
    if (this.#running !== undefined || this.#retry !== undefined || this.#life.isOver) return;
    if (this.queue.length === 0) return;
    this.#running = this.#flushAll().finally(() => {
      this.#running = undefined;
    });
  }

  async #flushAll(): Promise<void> {
    const { tree, wal, beforeFlush, onFlushed, onChange } = this.#options;
    for (let next = this.queue[0]; next !== undefined && !this.#life.isOver; next = this.queue[0]) {
      try {
        // A file must not be used again while groups for it are still to be written.
        await wal.written(next.walFile);
        await beforeFlush(next.memtable);
        await tree.flush(next.memtable);
      } catch (error) {
        this.#failed(error);
        return;
      }
      this.#backoff.reset();
      this.queue.shift();
      wal.release(next.walFile);
      onFlushed(next.memtable);
      this.#resolve(next);
      onChange();
    }
  }

  #resolve(done: Generation): void {
    const waiters = this.#waiters;
    this.#waiters = waiters.filter((waiter) => waiter.last !== done);
    for (const waiter of waiters) if (waiter.last === done) waiter.resolve();
  }

  #failed(error: unknown): void {
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const waiter of waiters) waiter.reject(error);
    // The failure is permanent, and has already been reported.
    if (this.#life.isOver || (error instanceof EngineError && error.code !== 'corruption')) return;
    const { log, timers, onChange, onFull } = this.#options;
    log.error('failed to flush a memtable; will retry', { cause: String(error) });
    this.#retry = this.#life.after(timers, this.#backoff.next(), () => this.retry());
    if (isDiskFull(error)) onFull(error);
    onChange();
  }

  /** Waits for the running flush and starts no other. Queued memtables stay in the WAL. */
  async close(): Promise<void> {
    this.#life.end();
    await this.#running;
    for (const waiter of this.#waiters) waiter.reject(new EngineError('closed', 'the store was closed'));
    this.#waiters = [];
  }
}
