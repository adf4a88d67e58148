/**
 * Stores the large values that transactions upload to this replica before they commit (docs/design/large-values.md).
 * The parts are stored as cells that no head refers to yet. After the commit, the transaction sends an ACCEPT with a
 * delta whose base version is the transaction's id. That ACCEPT installs the cells as the row's value, in the same way
 * as for a collection that was fetched from another replica (row-copies.ts).
 *
 * A committed transaction relies on its uploads, so each complete upload is recorded on disk and survives a restart:
 *
 * ```
 * key     local row "upload" | u64 BE generation
 * value   id of the transaction | u64 epoch | u32 length, name of the row | u32 length, state
 * ```
 *
 * Invariants:
 * - A complete upload is fsynced before it is confirmed, whatever `appendfsync` says. The commit is stored at other nodes, and if
 *   it outlived the uploads in a power failure, nobody could ever apply it and unlock the row.
 * - A complete upload is kept until a quorum read finds the row without the transaction's lock, even after it has been
 *   installed here. The ACCEPT that installed it may not be chosen, and a later ACCEPT may bring the old value back.
 * - The cells of an upload do not change while it may still have to be installed, because the row stays locked until
 *   the installation is chosen (transactions/row-rebase.ts).
 * - The garbage collector skips the cells of an upload that is kept. Once the upload is released, the collector deletes
 *   them, unless they have become the row's value.
 * - A slot does not move while it has a complete upload that the incoming replicas were not sent (`holdsUp`).
 */

import { Lifetime } from '../../background/lifetime.ts';
import { copyOf, EMPTY } from '../../util/bytes.ts';
import { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { lookup, type Store, syncStore } from '../../engine/store.ts';
import { type Env, messageOf, sleep, type Timer } from '../../env/env.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import { localKey, readStamp, writeStamp } from '../../keyspace/rows/row-key.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { type Version, versionText } from '../../keyspace/versions/version.ts';
import { putVersion, takeVersion } from '../../keyspace/versions/version-codec.ts';
import { readName } from '../register/row-writes.ts';
import type { SlotRange } from './slot-list.ts';
import { decodeUploadPart, type UploadPart } from './upload-message.ts';
import { Failed } from '../../cluster/rpc.ts';

/** The most uploads that a replica stores at the same time. Each costs it a few hundred bytes of memory. */
const MAX_UPLOADS = 10_000;

/** How often uploads are checked for whether they are still needed. */
const SWEEP_MS = 1_000;

/** An incomplete upload is dropped if no part has arrived during this many checks, which are `SWEEP_MS` apart. */
const IDLE_SWEEPS = 15;

/**
 * While the engine is overloaded and refuses writes, a part of an upload waits up to `MAX_STALL_MS`, and checks the
 * engine every `STALL_POLL_MS`. The sender's timeout is twice `MAX_STALL_MS`.
 */
const MAX_STALL_MS = 5_000;
const STALL_POLL_MS = 10;

const PREFIX = localKey('upload');

export interface UploadsOptions {
  readonly env: Pick<Env, 'timers' | 'jobs'>;
  readonly store: Store;
  readonly keyspace: Pick<Keyspace, 'cellsAhead' | 'endCellsAhead' | 'spareCells'>;
  /** Whether this node may vote on the slot for a request that was made in the topology epoch `epoch`. */
  votesOn(slot: number, epoch: number): boolean;
  /**
   * Resolves to true if a quorum read shows that the transaction `id` no longer locks the row. If the lock is still
   * there, the transaction is finished or aborted in the background where that is allowed. Never rejects.
   */
  isUnlocked(row: RowName, id: Version): Promise<boolean>;
}

export interface CompleteUpload {
  readonly row: RowName;
  readonly id: Version;
  /** The epoch of the topology from which the sender chose the replicas that get the upload. */
  readonly epoch: number;
  readonly generation: number;
  /** The value's state without its elements. */
  readonly state: Uint8Array;
}

interface Arriving {
  readonly cells: CellsAhead;
  nextPart: number;
  idleSweeps: number;
}

export class Uploads {
  private readonly options: UploadsOptions;
  private readonly arriving = new Map<string, Arriving>();
  private readonly complete = new Map<string, CompleteUpload>();
  /** The complete uploads for which a quorum read is in flight, to find out whether their transaction has ended. */
  private readonly checked = new Set<CompleteUpload>();
  /**
   * The tail of the queue of parts that wait for an overloaded engine. It resolves when the last of them may be stored.
   * A new part waits for it, so that parts are stored in order.
   */
  private waiting: Promise<void> | undefined = undefined;
  private timer: Timer | undefined = undefined;
  private readonly life = new Lifetime();

  constructor(options: UploadsOptions) {
    this.options = options;
  }

  get count(): number {
    return this.arriving.size + this.complete.size;
  }

  /**
   * Loads the complete uploads that this node stored before it restarted. Requires: the garbage collector for cells has
   * not started. Rejects with an `EngineError`.
   */
  async load(): Promise<void> {
    for (const upload of await storedUploads(this.options.store)) {
      this.options.keyspace.spareCells(upload, slotOfRow(upload.row));
      this.complete.set(keyOf(upload), upload);
      this.startSweeping();
    }
  }

  close(): void {
    this.life.end();
    this.timer?.cancel();
  }

  /**
   * Returns the complete value that the transaction `id` has uploaded for the row, if there is one. A delta refers to
   * that value by naming `id` as its base version.
   */
  at(row: RowName, id: Version): CompleteUpload | undefined {
    return this.complete.size === 0 ? undefined : this.complete.get(keyOf({ row, id }));
  }

  /** Takes cells that a long change has written at this node for an upload. Resolves to true once they are fsynced. */
  async adopt(upload: CompleteUpload): Promise<boolean> {
    const { store, keyspace } = this.options;
    const slot = slotOfRow(upload.row);
    if (this.life.isOver || this.count >= MAX_UPLOADS || !this.options.votesOn(slot, upload.epoch)) return false;
    try {
      this.record({ ...upload, state: copyOf(upload.state) });
      keyspace.spareCells(upload, slot);
      this.startSweeping();
      await syncStore(store);
      return true;
    } catch (thrown) {
      if (!isStorageError(thrown)) throw thrown;
      return false;
    }
  }

  /**
   * Whether a move of these slots must wait for a transaction to end. That is so if the transaction uploaded a value
   * before the move was announced in `epoch`, because the incoming replicas lack that value.
   */
  holdsUp(slots: readonly SlotRange[], epoch: number): boolean {
    for (const upload of this.complete.values()) {
      const slot = slotOfRow(upload.row);
      if (upload.epoch < epoch && slots.some(({ from, end }) => slot >= from && slot < end)) return true;
    }
    return false;
  }

  /**
   * Stores one part of an upload and returns the answer. The payload needs to be valid only during the call. Throws
   * `DamagedError`.
   */
  answer(payload: Uint8Array, epoch: number): Promise<Uint8Array | Failed> {
    if (this.waiting === undefined && !this.isOverloaded) return this.answerPart(decodeUploadPart(payload), epoch);
    // The engine is overloaded, or earlier parts are still queued. Queue this part instead of failing it: write stalls
    // are temporary, and a failure would waste all earlier parts. The queue stays short, because each sender has only a
    // few unanswered parts at a time.
    const part = decodeUploadPart(copyOf(payload));
    const waiting = this.untilWritable(this.waiting);
    this.waiting = waiting;
    return waiting.then(() => {
      if (this.waiting === waiting) this.waiting = undefined;
      return this.answerPart(part, epoch);
    });
  }

  private get isOverloaded(): boolean {
    return this.options.store.refusal?.code === 'overloaded' && !this.life.isOver;
  }

  /** Resolves after `earlier`, once the store accepts writes again or MAX_STALL_MS have passed since the call. */
  private async untilWritable(earlier: Promise<void> | undefined): Promise<void> {
    for (let waitedMs = 0; this.isOverloaded && waitedMs < MAX_STALL_MS; waitedMs += STALL_POLL_MS) {
      await sleep(this.options.env.timers, STALL_POLL_MS);
    }
    await earlier;
  }

  private answerPart(part: UploadPart, epoch: number): Promise<Uint8Array | Failed> {
    const { env, store } = this.options;
    let failed: string | undefined;
    try {
      failed = this.store(part, epoch);
    } catch (thrown) {
      if (!isStorageError(thrown)) throw thrown;
      failed = thrown.message;
    }
    if (failed !== undefined) {
      this.dropArriving(keyOf(part));
      return Promise.resolve(new Failed(failed));
    }
    if (part.state !== undefined) {
      return syncStore(store).then(
        () => EMPTY,
        (error: unknown) => new Failed(messageOf(error)),
      );
    }
    // Delay the answer while the engine asks writers to slow down. That throttles the sender, so that a memtable flush
    // or a compaction can catch up.
    const delayMs = store.writeDelayMs;
    return delayMs === 0 ? Promise.resolve(EMPTY) : sleep(env.timers, delayMs).then(() => EMPTY);
  }

  /** Writes one part of an upload to the store. Returns the reason if the part is refused. Throws `EngineError`. */
  private store(part: UploadPart, epoch: number): string | undefined {
    const { row, id, state } = part;
    const key = keyOf(part);
    if (this.life.isOver || !this.options.votesOn(slotOfRow(row), epoch)) return 'this node does not serve the slot';
    if (part.number === 0 && this.count < MAX_UPLOADS && !this.complete.has(key)) this.begin(part);
    const arriving = this.arriving.get(key);
    if (arriving?.nextPart !== part.number) return 'unknown upload or part number';
    const { cells } = arriving;
    arriving.nextPart++;
    arriving.idleSweeps = 0;
    for (const { tag, key: element, value } of part.elements) cells.add(tag, element, value);
    cells.write();
    if (state === undefined) return undefined;
    // The sender's copy of the value may have lost elements to a damaged SSTable.
    if (cells.count !== part.count) return 'the upload does not have as many elements as its state says';
    this.record({ row, id, epoch, generation: cells.generation, state: copyOf(state) });
    this.arriving.delete(key);
    return undefined;
  }

  /** Throws `EngineError`. */
  private record(upload: CompleteUpload): void {
    const { store } = this.options;
    const batch = store.newBatch();
    batch.put(recordKey(upload), encodeRecord(upload));
    store.write(batch);
    this.complete.set(keyOf(upload), upload);
  }

  private begin(part: UploadPart): void {
    this.dropArriving(keyOf(part));
    const head = Buffer.from(part.row, 'latin1');
    // The cells get the version at which the transaction locked the row. That version is above the marker of any flush
    // that the transaction survives, so the cells do not count as flushed.
    const cells = this.options.keyspace.cellsAhead({ head, headLength: head.length }, part.lockedAt);
    cells.begin();
    this.arriving.set(keyOf(part), { cells, nextPart: 0, idleSweeps: 0 });
    this.startSweeping();
  }

  private dropArriving(key: string): void {
    const arriving = this.arriving.get(key);
    if (arriving === undefined) return;
    this.arriving.delete(key);
    this.options.keyspace.endCellsAhead(arriving.cells);
  }

  private startSweeping(): void {
    this.timer ??= this.options.env.jobs.every({ name: 'upload-sweep', intervalMs: SWEEP_MS }, () => this.sweep());
  }

  private sweep(): void {
    for (const [key, each] of this.arriving) if (++each.idleSweeps > IDLE_SWEEPS) this.dropArriving(key);
    for (const upload of this.complete.values()) if (!this.checked.has(upload)) void this.check(upload);
    if (this.count > 0) return;
    this.timer?.cancel();
    this.timer = undefined;
  }

  /** Releases the upload if its transaction has ended. */
  private async check(upload: CompleteUpload): Promise<void> {
    const { store, keyspace } = this.options;
    this.checked.add(upload);
    const isOver = await this.options.isUnlocked(upload.row, upload.id);
    this.checked.delete(upload);
    if (!isOver || this.life.isOver) return;
    const batch = store.newBatch();
    batch.delete(recordKey(upload));
    try {
      store.write(batch, true);
    } catch (thrown) {
      if (!isStorageError(thrown)) throw thrown;
      // The delete has failed. The upload is kept, and the next periodic check tries again.
      return;
    }
    this.complete.delete(keyOf(upload));
    keyspace.endCellsAhead(upload);
  }
}

function keyOf({ row, id }: { readonly row: RowName; readonly id: Version }): string {
  return `${versionText(id)} ${row}`;
}

function recordKey({ generation }: CompleteUpload): Uint8Array {
  const key = new Uint8Array(PREFIX.length + 8);
  key.set(PREFIX);
  writeStamp(key, PREFIX.length, generation);
  return key;
}

function encodeRecord({ id, epoch, row, state }: CompleteUpload): Uint8Array {
  const writer = new ByteWriter();
  putVersion(writer, id);
  return writer.u64(epoch).name(row).block(state).finish();
}

/** Reads the complete uploads in a store. Rejects with an `EngineError` or a `DamagedError`. */
export async function storedUploads(store: Pick<Store, 'cursor'>): Promise<CompleteUpload[]> {
  const uploads: CompleteUpload[] = [];
  const cursor = store.cursor({ lower: PREFIX, upper: localKey('upload~') });
  try {
    for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
      if (step === lookup.MISS) {
        await cursor.load();
        continue;
      }
      const reader = new ByteReader(copyOf(cursor.value));
      const generation = readStamp(cursor.key, PREFIX.length);
      uploads.push({
        id: takeVersion(reader),
        epoch: reader.u64(),
        row: readName(reader),
        state: reader.block(),
        generation,
      });
    }
  } finally {
    cursor.close();
  }
  return uploads;
}
