/**
 * Stores this node's pending writes to keys with siblings, and delivers them to the keys' registers. The decisions are
 * made by the state machine in pending-core.ts. See docs/design/siblings.md.
 *
 * ```
 * key     local prefix "pending:" (keyspace/rows/row-key.ts) | name of the row
 * value   the row's pending writes (keyspace/versions/pending-siblings.ts)
 * ```
 *
 * All records are also kept in memory, so that reads can show them. A record may contain writes that have been merged.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { type Batch, lookup, type Store } from '../../engine/store.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { type Env, messageOf, monotonicMs, type Timer } from '../../env/env.ts';
import { localKey } from '../../keyspace/rows/row-key.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { STAMPS_PER_MS } from '../../keyspace/versions/hlc.ts';
import { decodePending, encodePending, type PendingSiblings } from '../../keyspace/versions/pending-siblings.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { copyOf, latin1 } from '../../util/bytes.ts';
import type { SlotRange } from '../replica/slot-list.ts';
import { PendingCore, type PendingEffect, type PendingEvent } from './pending-core.ts';

/** Limits on the records of all keys together, and on that of one key, which each write of the key rewrites. */
export const MAX_PENDING_KEYS = 100_000;
export const MAX_PENDING_BYTES = 64 * 1024 * 1024;
export const MAX_RECORD_BYTES = 1024 * 1024;

/** How often this node looks for keys whose majority has become reachable. */
const WAKE_INTERVAL_MS = 100;

/**
 * A tombstone that covers a pending write may have a lower stamp than that write, because clocks differ. So a write
 * holds back a purge even if it is this much newer than the purge watermark.
 */
const PURGE_MARGIN_MS = 10_000;

export const PENDING_PREFIX = localKey('pending:');

export type Delivery = Extract<PendingEffect, { kind: 'deliver' }>;

export interface PendingWritesOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly store: Store;
  /** Writes a batch of node-local records. Throws `EngineError`. */
  write(batch: Batch): void;
  hasMajority(row: RowName): boolean;
  /** Whether this node is about to be removed from its cluster, and so must not store further writes. */
  isLeaving(): boolean;
  /** Called for each write. The tombstone purge must know that members store writes (wiring/purge/weak-writes.ts). */
  onWrite(): void;
  /** Merges the writes into the row's register. Resolves to the version of that write, or to undefined on failure. */
  deliver(delivery: Delivery): Promise<Version | undefined>;
}

/** Receives the version under which a write has been merged, or undefined if it remains pending. */
type Waiter = (version: Version | undefined) => void;

export class PendingWrites {
  private readonly options: PendingWritesOptions;
  private readonly core: PendingCore;
  private readonly batch: Batch;
  /** The clients that wait for the next delivery of each row. */
  private readonly waiters = new Map<RowName, Waiter[]>();
  private timer: Timer | undefined = undefined;
  private readonly life = new Lifetime();
  /** Totals since this node started. */
  private readonly counts = { siblingWritesStored: 0, siblingDeliveries: 0 };

  constructor(options: PendingWritesOptions) {
    this.options = options;
    this.core = new PendingCore((row) => options.hasMajority(row));
    this.batch = options.store.newBatch();
  }

  /** Loads the records that an earlier run stored. Rejects with an `EngineError` if a read fails. */
  async load(): Promise<void> {
    const upper = PENDING_PREFIX.slice();
    upper[upper.length - 1] = (upper.at(-1) as number) + 1;
    const cursor = this.options.store.cursor({ lower: PENDING_PREFIX, upper });
    try {
      for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
        if (step === lookup.MISS) await cursor.load();
        else this.found(latin1(cursor.key, PENDING_PREFIX.length), copyOf(cursor.value));
      }
    } finally {
      cursor.close();
    }
    if (this.core.size > 0)
      this.options.env.log.info('found writes to keys with siblings that are still to be delivered', {
        keys: this.core.size,
      });
  }

  private found(row: RowName, record: Uint8Array): void {
    this.step({ kind: 'found', row, pending: decodePending(record), bytes: row.length + record.length });
  }

  /** The number of keys with pending writes. */
  get size(): number {
    return this.core.size;
  }

  pendingOf(row: RowName): PendingSiblings | undefined {
    return this.core.pendingOf(row);
  }

  /** Returns what the row's pending writes would be with `write` added. */
  recordWith(row: RowName, write: PendingSiblings): PendingSiblings {
    return this.core.recordWith(row, write);
  }

  /**
   * Stores a write, which is durable as soon as all of the engine's writes so far are. Returns false if there is no
   * room for it, or if this node is leaving. Otherwise `delivered` is called once: after the first attempt to deliver
   * the write, or at once if no attempt can be made now.
   */
  add(row: RowName, write: PendingSiblings, delivered: Waiter): boolean {
    const { core } = this;
    if (this.options.isLeaving()) return false;
    const record = encodePending(core.recordWith(row, write));
    const bytes = row.length + record.length;
    const isFull = core.size >= MAX_PENDING_KEYS || core.bytes + bytes > MAX_PENDING_BYTES;
    if (this.life.isOver || isFull || bytes > MAX_RECORD_BYTES || !this.put(row, record)) return false;
    this.counts.siblingWritesStored++;
    this.options.onWrite();
    const waiting = this.waiters.get(row);
    if (waiting === undefined) this.waiters.set(row, [delivered]);
    else waiting.push(delivered);
    this.step({ kind: 'write', row, write, bytes });
    this.releaseIfIdle(row);
    return true;
  }

  /** Whether a purge of these slots up to the stamp `floor` must wait for a delivery. */
  holdsBack(floor: number, slots: readonly SlotRange[]): boolean {
    for (const row of this.core.rows()) {
      const slot = slotOfRow(row);
      if (!slots.some(({ from, end }) => from <= slot && slot < end)) continue;
      const { values } = (this.core.pendingOf(row) as PendingSiblings).siblings;
      if (values.some(({ dot }) => dot.stamp <= floor + PURGE_MARGIN_MS * STAMPS_PER_MS)) return true;
    }
    return false;
  }

  /** Returns the figures for INFO. */
  metrics(): Readonly<Record<string, number>> {
    return { pendingSiblingKeys: this.core.size, pendingSiblingBytes: this.core.bytes, ...this.counts };
  }

  /** Stops delivery. The records stay on disk for the next start. */
  close(): void {
    this.life.end();
    if (this.size > 0) {
      const message =
        'this node stops with undelivered writes to keys with siblings; they are lost unless it starts again';
      this.options.env.log.warn(message, { keys: this.size });
    }
  }

  private step(event: PendingEvent): void {
    if (this.life.isOver) return;
    const { clock, timers } = this.options.env;
    for (const effect of this.core.step(event, monotonicMs(clock))) {
      if (effect.kind === 'deliver') void this.deliver(effect);
      // If the record cannot be removed, the next run delivers it again, which has no effect.
      else this.put(effect.row, undefined);
    }
    if (this.core.size > 0) this.timer ??= this.life.after(timers, WAKE_INTERVAL_MS, this.wake);
  }

  private readonly wake = (): void => {
    this.timer = undefined;
    this.step({ kind: 'wake' });
  };

  private async deliver(delivery: Delivery): Promise<void> {
    const { row } = delivery;
    const waiters = this.takeWaiters(row);
    const version = await this.options.deliver(delivery).catch((error: unknown) => {
      this.options.env.log.warn('failed to deliver the pending writes of a key', { reason: messageOf(error) });
      return undefined;
    });
    if (version !== undefined) this.counts.siblingDeliveries++;
    this.step({ kind: 'answer', row, isMerged: version !== undefined });
    for (const waiter of waiters) waiter(version);
    this.releaseIfIdle(row);
  }

  private releaseIfIdle(row: RowName): void {
    if (!this.core.isInFlight(row)) for (const waiter of this.takeWaiters(row)) waiter(undefined);
  }

  private takeWaiters(row: RowName): readonly Waiter[] {
    const waiters = this.waiters.get(row) ?? [];
    this.waiters.delete(row);
    return waiters;
  }

  /** Writes or deletes the row's record. Returns false if the engine refuses. */
  private put(row: RowName, record: Uint8Array | undefined): boolean {
    const { batch } = this;
    const key = Buffer.concat([PENDING_PREFIX, Buffer.from(row, 'latin1')]);
    batch.clear();
    if (record === undefined) batch.delete(key);
    else batch.put(key, record);
    try {
      this.options.write(batch);
      return true;
    } catch (error) {
      if (!isStorageError(error)) throw error;
      return false;
    }
  }
}
