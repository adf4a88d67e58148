/**
 * The side of a bulk copy (bulk-copy.ts) at a new replica: it stores the parts that arrive (bulk-part.ts), one in each tick.
 * It waits while compaction is behind, which slows the source down through the window of unanswered parts.
 *
 * Invariants:
 * - The parts of a snapshot are stored in order and without a gap. After any failure the rest are refused.
 * - A row is stored only while this node may vote on its slot in the epoch of the move. So a part of a move that has ended
 *   or was cancelled stores nothing.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { ByteReader, DamagedError } from '../../util/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { JobSpec } from '../../util/jobs.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { EngineError, isStorageError } from '../../engine/engine-error.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import type { Ingestion } from '../../engine/ingest/ingestion.ts';
import type { Store } from '../../engine/store.ts';
import { type Env, monotonicMs, sleep, type Timer, tickEnd } from '../../env/env.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import type { HashTrees } from '../replica/hash-trees.ts';
import type { Replica } from '../replica/replica.ts';
import { BULK_IDLE_MS, PART_TIMEOUT_MS, PartBuffers } from './bulk-part.ts';
import { RunLoader } from './run-loader.ts';
import { PartLoader } from './part-loader.ts';
import { copyJobOf, MOVE_JOB } from './move-pace.ts';

/** Further parts are refused while this many bytes wait. The driver starts fewer copies than would reach the limit. */
const MAX_WAITING_BYTES = 16 * 1024 * 1024;

/** A part waits at most this long for compaction to catch up, and checks at this interval. */
const MAX_STALL_MS = PART_TIMEOUT_MS / 2;
const STALL_POLL_MS = 10;

export interface BulkTargetOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  readonly view: Pick<ClusterView, 'replicas' | 'isHealthy'>;
  readonly store: Store;
  readonly ingestion: Ingestion;
  readonly keyspace: Pick<Keyspace, 'cellsAhead' | 'endCellsAhead' | 'features'>;
  readonly replica: Pick<Replica, 'loader' | 'journals' | 'isThere' | 'votesOn' | 'whenAllDurable'>;
  readonly trees: Pick<HashTrees, 'isKnown' | 'isUntouched'>;
  /** Builds the slot's Merkle tree, if it is missing. */
  know(slot: number): Promise<void>;
}

export class BulkTarget {
  private readonly options: BulkTargetOptions;
  /** By the name of the source and the id of its snapshot. */
  private readonly copies = new Map<string, ArrivingCopy>();
  private waitingBytes = 0;
  private readonly life = new Lifetime();

  constructor(options: BulkTargetOptions) {
    this.options = options;
  }

  /**
   * Takes a part of BULK_PART or, with `mayHold`, of BULK_RUN_PART. Resolves to the slot below which all rows so far are
   * durable, or to undefined after a failure. The payload need only be valid during the call. Throws `DamagedError` at once
   * if the header is malformed, and never rejects.
   */
  take(from: NodeName, payload: Uint8Array, epoch: number, mayHold: boolean): Promise<number | undefined> {
    const header = new ByteReader(payload);
    const name = `${from} ${header.u64()}`;
    const number = header.u32();
    if (number === 0 && !this.life.isOver && !this.copies.has(name)) {
      this.copies.set(name, new ArrivingCopy(this.options, epoch, mayHold, () => this.copies.delete(name)));
    }
    const copy = this.copies.get(name);
    if (copy?.nextPart !== number || this.waitingBytes > MAX_WAITING_BYTES) {
      copy?.end();
      return Promise.resolve(undefined);
    }
    return this.store(copy, header.raw(header.left));
  }

  close(): void {
    this.life.end();
    for (const copy of this.copies.values()) copy.end();
  }

  private async store(copy: ArrivingCopy, entries: Uint8Array): Promise<number | undefined> {
    const { length } = entries;
    const part = copy.buffers.take().raw(entries);
    this.waitingBytes += length;
    const heldSlot = await copy.queue(part.written());
    this.waitingBytes -= length;
    copy.buffers.giveBack(part);
    if (heldSlot !== undefined) await new Promise<void>((resolve) => this.options.replica.whenAllDurable(resolve));
    return heldSlot;
  }
}

/** The parts of one snapshot. */
class ArrivingCopy {
  nextPart = 0;
  readonly buffers = new PartBuffers();
  private readonly options: BulkTargetOptions;
  private readonly epoch: number;
  private readonly onEnd: () => void;
  private previous = Promise.resolve<number | undefined>(undefined);
  private expiry: Timer | undefined = undefined;
  private isOver = false;
  /** When the current step began, and until when the current part may wait. */
  private resumedMs = 0;
  private untilMs = 0;
  /** All slots of a copy have the same replicas, so the first one decides. */
  private job: JobSpec | undefined = undefined;
  private readonly loader: PartLoader;
  private readonly runs: RunLoader | undefined;

  constructor(options: BulkTargetOptions, epoch: number, mayHold: boolean, onEnd: () => void) {
    this.options = options;
    this.epoch = epoch;
    this.onEnd = onEnd;
    const { clock } = options.env;
    const steps = { ...options, checkSlot: (slot: number) => this.checkSlot(slot), rest: () => this.rest() };
    const resume = (): void => void (this.resumedMs = monotonicMs(clock));
    this.runs = mayHold ? new RunLoader({ ...steps, clock, resume }) : undefined;
    this.loader = new PartLoader({
      ...steps,
      runs: this.runs,
      buildTree: (slot) => (options.trees.isKnown(slot) ? undefined : options.know(slot)),
    });
  }

  /** Stores the entries of the next part after those of the earlier ones. Resolves like `BulkTarget.take`. */
  queue(entries: Uint8Array): Promise<number | undefined> {
    const { clock, timers } = this.options.env;
    const untilMs = monotonicMs(clock) + MAX_STALL_MS;
    this.nextPart++;
    this.expiry?.cancel();
    this.expiry = timers.after(BULK_IDLE_MS, () => this.end());
    this.previous = this.previous.then(() => this.storePart(entries, untilMs));
    return this.previous;
  }

  end(): void {
    if (this.isOver) return;
    this.isOver = true;
    this.expiry?.cancel();
    this.loader.end();
    this.onEnd();
  }

  private async storePart(entries: Uint8Array, untilMs: number): Promise<number | undefined> {
    const { env, store } = this.options;
    await tickEnd(env.timers);
    while (store.writeDelayMs > 0 && monotonicMs(env.clock) < untilMs) await sleep(env.timers, STALL_POLL_MS);
    try {
      this.resumedMs = monotonicMs(env.clock);
      this.untilMs = untilMs;
      const isStored = await this.loader.store(entries);
      const heldSlot = isStored ? (this.runs?.heldSlot ?? SLOT_COUNT) : undefined;
      if (this.loader.isOver) this.end();
      else await this.rest();
      return heldSlot;
    } catch (error) {
      if (!(isStorageError(error) || error instanceof DamagedError)) throw error;
      const level = error instanceof EngineError && error.code === 'refused' ? 'debug' : 'warn';
      env.log[level]('failed to store the keys of a slot that is moving to this node', { cause: error.message });
      this.end();
      return undefined;
    }
  }

  private async rest(): Promise<void> {
    const { clock, timers, jobs } = this.options.env;
    const nowMs = monotonicMs(clock);
    // A part that has waited long goes ahead, because its request would otherwise time out.
    await (nowMs < this.untilMs ? jobs.pace(this.job ?? MOVE_JOB, nowMs - this.resumedMs) : tickEnd(timers));
    this.resumedMs = monotonicMs(clock);
  }

  private checkSlot(slot: number): void {
    const { view, replica } = this.options;
    if (this.isOver) throw new EngineError('refused', 'the copy has ended');
    if (!replica.isThere(slot) || !replica.votesOn(slot, this.epoch))
      throw new EngineError('refused', `this node does not serve slot ${slot} in the epoch of the move`);
    this.job ??= copyJobOf(view, slot);
  }
}
