/**
 * Fetches the large collections that this replica lacks from other replicas.
 *
 * A write to a large collection arrives as a delta (row-delta.ts), which can be applied only to one version, its base.
 * The whole collection is never sent in one message. If this replica has missed only a few deltas, it fetches them
 * (delta-fetches.ts) and applies them with the next one. Otherwise it copies the elements of some version in parts
 * (copy-source.ts), and stores them as a new set of cells (a generation) that readers do not see. It logs the deltas
 * that arrive meanwhile, so that it can advance the copy to the base of the next ACCEPT:
 *
 * ```
 * ACCEPT(B₁, delta against m₀) ─▶ NEED, logged   this node has an older version, and starts to copy version m₁
 * ACCEPT(B₂, delta against B₁) ─▶ NEED, logged
 *                                 the copy is complete, and the logged deltas advance it from m₁ to B₂
 * ACCEPT(B₃, delta against B₂) ─▶ one small batch applies the delta to the copy and makes the copy the row
 * ```
 *
 * Storing a copy does not count as a Paxos vote. A version determines exactly one state, so the copy only reconstructs
 * the state of B₃. The acceptor rule (acceptor.ts) then decides as if B₃ had been sent whole. Logged deltas that were
 * never chosen do no harm, because the replica applies only the deltas that lead to the requested base.
 *
 * During a long copy, this node lets other replicas coordinate the row's slot (`isFarBehind`).
 *
 * Invariants: the number of copies is bounded, and an unused copy is dropped. The cells of a dropped copy are
 * garbage-collected, because a record marks them as garbage until they become part of a row (cells-ahead.ts).
 */

import { retryMs } from '../../background/retry.ts';
import { assert } from '../../util/assert.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import type { Store } from '../../engine/store.ts';
import { monotonicMs, sleep, tickEnd, type Env, type Timer } from '../../env/env.ts';
import type { CellMemory } from '../../keyspace/cells/cell-memory.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { putCellChanges } from '../../keyspace/cells/element-cells.ts';
import { readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { compareVersions, equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { type CopyPart, decodeOpened, decodePart, type OpenedCopy, type CopyRequest, COPY } from './copy-source.ts';
import { DeltaFetches, type RowSource } from './delta-fetches.ts';
import { type CatchUp, DeltaLog, type KeptDelta, MAX_CHANGES } from './delta-log.ts';
import type { BaseSource } from './replica-rows.ts';
import type { Uploads } from './uploads.ts';
import type { Held } from '../register/register-deps.ts';
import { changesOf, wholeLength } from '../../keyspace/state/row-delta.ts';
import { baseOf, decodeRowState, isDelta, isLockedState, lockOfState } from '../../keyspace/state/row-state.ts';
import type { Peers } from '../../cluster/peers.ts';
import { referenceTo } from '../../keyspace/state/row-whole.ts';
import { isUploaded } from '../../keyspace/state/row-upload.ts';

/**
 * A replica that is behind is sent no larger collection whole, whatever `cluster-copy-threshold`. Packing and storing one
 * blocks both nodes, and the writes that arrive meanwhile leave the replica behind again.
 */
const MAX_RESENT_BYTES = 32 * 1024;

/** The most collections that are fetched at the same time. Further collections wait for their turn. */
const MAX_FILLING = 4;

/**
 * The most collections that can be queued, in transfer or fetched but unused. Beyond this limit a request to copy a row
 * is ignored, and the row is copied only if it is requested again later.
 */
const MAX_COPIES = 10_000;

/** How many logged deltas are applied in one tick to bring a fetched copy of a collection up to date. */
const CHANGES_PER_TICK = 500;

/** A fetched or queued copy of a collection is dropped if no request has used it for this long. */
const UNUSED_MS = 30_000;

/** The pause between two parts while a collection is fetched from another replica. */
const PART_PAUSE_MS = 2;

const TIMEOUT_MS = 2_000;

/**
 * While its source is late, writes may need the copy for their majority. So a copy that has run for less than this begins
 * anew at the next replica. An older one has more to lose than the timeout costs.
 */
const RESTART_WITHIN_MS = TIMEOUT_MS;

export interface CopiesOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  readonly store: Store;
  readonly memory: CellMemory;
  /** Returns the size in bytes above which a collection is copied in parts instead of being sent whole. */
  limit(): number;
  /** Returns the row's other replicas, in the order in which to ask them. */
  sources(row: RowName): readonly RowSource[];
  readonly peers: Pick<Peers, 'ask'>;
  /**
   * Reserves a generation: a number under which a copy's cells are stored before any head refers to them.
   * `endCellsAhead` releases the generation (keyspace.ts).
   */
  cellsAhead(row: { readonly head: Uint8Array; readonly headLength: number }, version: Version): CellsAhead;
  endCellsAhead(cells: CellsAhead): void;
  hasCellsAhead(slot: number): boolean;
  /**
   * Starts a no-op write of the row after the missing data has arrived. The ACCEPT of that write makes this replica
   * install the fetched data as the row.
   */
  settle(row: RowName): void;
  /**
   * The large values that transactions have uploaded to this replica before their commit (uploads.ts). A delta can
   * build on such a value, just as on a collection that was fetched from another replica.
   */
  readonly uploads?: Pick<Uploads, 'at' | 'holdsUp'>;
}

/** A complete copy of one version of a large collection, which is stored locally but is not the row's value yet. */
export interface CopiedRow {
  readonly version: Version;
  readonly generation: number;
  /** The collection's state without its elements, encoded as a delta with no changes whose base is `version`. */
  readonly state: Uint8Array;
}

/** The replica that a copy reads from. */
interface Source {
  readonly id: MemberId;
  /** Until this time, the copy gives this replica up as soon as it is late. */
  readonly restartsUntilMs: number;
  readonly readsAhead: boolean;
}

/** The answer to the request for a part, and how long it has taken. */
interface AskedPart {
  readonly bytes: Uint8Array | undefined;
  readonly tookMs: number;
}

/** The progress of fetching one row. */
class RowCopy {
  readonly row: RowName;
  /** The fetch must deliver this version of the row or a newer one. */
  readonly wanted: Version;
  /**
   * The version that this replica has. The other replica may send just the deltas since that version. `ZERO_VERSION`
   * means that it must send all elements.
   */
  readonly have: Version;
  /** Set once all elements have arrived. */
  copied: CopiedRow | undefined = undefined;
  cells: CellsAhead | undefined = undefined;
  /** Whether the collection is at most `limit`, and need not wait for its turn. */
  isBrief = false;
  isBegun = false;
  isFilled = false;
  isUsed = true;
  isOver = false;
  /** Whether the row is damaged at every other replica. */
  isLost = false;
  /** The callbacks to run when the copy is complete or dropped. */
  waiting: (() => void)[] = [];
  onPart: (() => void) | undefined = undefined;

  constructor(row: RowName, wanted: Version, have: Version) {
    this.row = row;
    this.wanted = wanted;
    this.have = have;
  }
}

export class RowCopies {
  readonly deltas = new DeltaLog();
  private readonly options: CopiesOptions;
  private readonly copies = new Map<RowName, RowCopy>();
  /** For each slot, the number of its collections that are queued, being fetched, or fetched but not yet installed. */
  private readonly inSlot = new Map<number, number>();
  /** Likewise, without the brief copies. */
  private readonly longInSlot = new Map<number, number>();
  private readonly fetches: DeltaFetches;
  private filling = 0;
  private sweep: Timer | undefined = undefined;
  /** Counters since the process started. */
  readonly counts = { rowsCopied: 0, elementsCopied: 0, changesCopied: 0, elementsCorrected: 0 };

  constructor(options: CopiesOptions) {
    this.options = options;
    this.fetches = new DeltaFetches({ ...options, deltas: this.deltas, counts: this.counts });
  }

  /** The size in bytes above which a collection is copied in parts instead of being sent whole. */
  get limit(): number {
    return this.options.limit();
  }

  /** Like `limit`, for a replica that has probably missed only a few writes. */
  get resendLimit(): number {
    return Math.min(this.limit, MAX_RESENT_BYTES);
  }

  /** The number of large collections that this node knows it lacks. */
  get lacking(): number {
    let count = this.fetches.size;
    for (const copy of this.copies.values()) if (!copy.isFilled) count++;
    return count;
  }

  /** Whether a collection with this state is copied in parts instead of being sent whole. */
  isCopied(state: Uint8Array | undefined): boolean {
    return isDelta(state) && wholeLength(state) > this.resendLimit;
  }

  /** Whether this node is fetching a large collection of this slot, or has fetched one that it has not accepted yet. */
  isBehind(slot: number): boolean {
    return this.copies.size > 0 && this.inSlot.has(slot);
  }

  /**
   * Whether another replica should coordinate the slot meanwhile. Writes wait for a brief copy instead, because each change
   * of the coordinator lets two proposers compete, which leaves one of them behind again.
   */
  isFarBehind(slot: number): boolean {
    return this.longInSlot.size > 0 && this.longInSlot.has(slot);
  }

  get lacksSpace(): boolean {
    return this.options.store.refusal?.code === 'disk-full';
  }

  get uploads(): CopiesOptions['uploads'] {
    return this.options.uploads;
  }

  /**
   * Whether the slot may have cells of an unfinished copy, upload or long change, to which no head refers yet. A range delete of the
   * slot would destroy them.
   */
  isFilling(slot: number): boolean {
    return this.isBehind(slot) || this.options.hasCellsAhead(slot);
  }

  /** Returns the complete copy of the row that this node has fetched, at whatever version, if there is one. */
  fetched(row: RowName): Held<Uint8Array> | undefined {
    const copy = this.copies.get(row);
    if (copy?.copied === undefined) return undefined;
    copy.isUsed = true;
    return { version: copy.copied.version, value: copy.copied.state };
  }

  /**
   * Adds a delta that this replica has received to the delta log, if the collection is being fetched or is too large to
   * be sent whole. A replica that is behind may need the delta to catch up.
   */
  note(row: RowName, version: Version, state: Uint8Array): void {
    if (this.isCopied(state) || this.copies.has(row)) this.deltas.add(row, version, state);
  }

  /**
   * Returns the record that stores this delta in the on-disk delta log; the caller writes it in the same batch as the
   * row. Returns undefined if the delta need not be stored.
   */
  recordOf(row: RowName, version: Version, state: Uint8Array): { key: Uint8Array; value: Uint8Array } | undefined {
    return wholeLength(state) > this.limit ? this.deltas.record(row, version, state) : undefined;
  }

  /** Returns the changes that turn the local version `held` into `version`, if the delta log has them. */
  catchUp(row: RowName, held: Version, version: Version): CatchUp | undefined {
    // Once elements are being copied, the log has a gap, and searching it for every ACCEPT would take too long.
    return this.copies.get(row)?.cells === undefined ? this.deltas.catchUp(row, held, version) : undefined;
  }

  /**
   * Returns the fetched copy of the row at exactly this version, after applying logged deltas to the copy if necessary.
   * Returns undefined if there is no complete copy, or if the logged deltas do not lead to the version. Throws
   * `EngineError`.
   */
  at(row: RowName, version: Version): CopiedRow | undefined {
    const copy = this.copies.get(row);
    if (copy?.copied === undefined) return undefined;
    copy.isUsed = true;
    const path = this.deltas.path(row, copy.copied.version, version, MAX_CHANGES);
    if (path === undefined) return undefined;
    for (const delta of path) this.apply(copy, copy.copied, delta);
    return copy.copied;
  }

  /**
   * Finds a way to rebuild the version `base` of a collection, so that the delta from `base` to `version` can be
   * applied. The way is a transaction's upload, a chain of logged deltas, or a copy fetched from another replica.
   * Returns undefined if none is available. Throws `EngineError`.
   *
   * `held` is the local version. The caller passes undefined if the local row is not stored in cells, because logged
   * deltas can be applied only to cells.
   */
  wayTo(row: RowName, held: Version | undefined, base: Version, version: Version): BaseSource | undefined {
    const upload = this.uploads?.at(row, base);
    if (upload !== undefined) return { generation: upload.generation };
    // The replica that sent the corrections or the copy may already have applied the delta, so `version` will do too.
    // Applying the delta a second time is harmless.
    const changes = held && (this.catchUp(row, held, base) ?? this.catchUp(row, held, version));
    if (changes !== undefined) return changes;
    const copied = this.at(row, base) ?? this.at(row, version);
    return copied === undefined ? undefined : { generation: copied.generation };
  }

  /** Starts to fetch what is missing between the local version `have` and the base of `delta`. */
  missed(row: RowName, have: Version, delta: Uint8Array): void {
    const wanted = baseOf(delta);
    const copy = this.copies.get(row);
    if (copy !== undefined) {
      copy.isUsed = true;
      if (!copy.isFilled || this.leadsTo(copy, wanted)) return;
      this.drop(copy);
    }
    const isSmall = wholeLength(delta) <= this.limit;
    const copyAll = (from: Version): void => {
      if (!this.copies.has(row)) this.begin(new RowCopy(row, wanted, from), isSmall);
    };
    // No deltas lead to an upload. Under a lease no other replica has installed it yet, since that needs this one's vote.
    const isUpload = isLockedState(delta) && isUploaded(delta, lockOfState(delta));
    if (have.stamp === 0 || isUpload) copyAll(ZERO_VERSION);
    else {
      this.fetches.start(row, have, wanted, (outcome) => {
        if (outcome === 'fetched') this.options.settle(row);
        else if (outcome === 'too far') copyAll(have);
      });
    }
  }

  /** Calls `done` when the row's missed deltas have arrived, or have not. Returns false if none are being fetched. */
  awaitDeltas(row: RowName, done: () => void): boolean {
    return this.fetches.whenOver(row, (outcome) => {
      if (outcome === 'fetched') done();
      else this.options.env.timers.after(retryMs.STEP, done);
    });
  }

  /** Tries to fetch the deltas from `have` to `wanted`. Unlike `missed`, it neither installs them nor begins a whole copy. */
  fetchDeltas(row: RowName, have: Version, wanted: Version): Promise<void> {
    this.fetches.start(row, have, wanted, () => {});
    return new Promise((resolve) => this.fetches.whenOver(row, () => resolve()) || resolve());
  }

  /** Starts to copy this version or a newer one. `done` is called once, whether or not the copy has succeeded. */
  want(row: RowName, version: Version, done: () => void): RowCopy {
    let copy = this.copies.get(row);
    const isSmall = copy?.isBrief === true;
    if (copy?.isFilled === true && (copy.copied === undefined || !this.leadsTo(copy, version))) {
      this.drop(copy);
      copy = undefined;
    }
    if (copy === undefined) this.begin((copy = new RowCopy(row, version, ZERO_VERSION)), isSmall);
    // The delay keeps the caller from retrying in a tight loop.
    if (copy.isFilled || copy.isOver) this.options.env.timers.after(retryMs.STEP, done);
    else copy.waiting.push(done);
    return copy;
  }

  /**
   * Copies this version of the row or a newer one. Returns undefined if the copy has failed but may be tried again.
   * Returns `lost` if no other replica has all elements any more.
   */
  async bring(row: RowName, version: Version, onPart?: () => void): Promise<CopiedRow | 'lost' | undefined> {
    const { copied, isLost } = await new Promise<RowCopy>((resolve) => {
      const copy = this.want(row, version, () => resolve(copy));
      copy.onPart = onPart ?? copy.onPart;
    });
    if (isLost) return 'lost';
    // An older copy is kept as long as logged deltas lead from it to the version, as those of a busy lease do.
    return copied === undefined || compareVersions(copied.version, version) >= 0 ? copied : this.at(row, version);
  }

  /** Drops the row's copy, if any, because this replica has accepted a version of the row. */
  taken(row: RowName): void {
    this.fetches.cancel(row);
    this.deltas.dropRewind(row);
    const copy = this.copies.size === 0 ? undefined : this.copies.get(row);
    if (copy !== undefined) this.drop(copy);
  }

  get hasAny(): boolean {
    return this.copies.size > 0;
  }

  /**
   * Drops the copies in slots that have moved away or are newly assigned, because slot-drop.ts deletes all cells of
   * such slots.
   */
  leave(isLeft: (slot: number) => boolean): void {
    for (const row of this.fetches.rows()) if (isLeft(slotOfRow(row))) this.fetches.cancel(row);
    for (const copy of this.copies.values()) if (isLeft(slotOfRow(copy.row))) this.drop(copy);
  }

  close(): void {
    this.fetches.close();
    this.sweep?.cancel();
    for (const copy of this.copies.values()) copy.isOver = true;
    this.copies.clear();
    this.inSlot.clear();
    this.longInSlot.clear();
  }

  // --- copying -----------------------------------------------------------------------------------------------------

  /**
   * Whether the logged deltas can advance the fetched copy to this version. Also true if the copy is newer than this
   * version, since later deltas will build on the copy.
   */
  private leadsTo({ row, copied, have }: RowCopy, version: Version): boolean {
    if (copied !== undefined && compareVersions(copied.version, version) > 0) return true;
    return this.deltas.path(row, copied?.version ?? have, version, MAX_CHANGES) !== undefined;
  }

  /**
   * Applies most of the deltas that arrived while the collection was being fetched to the fetched copy, a batch in each
   * tick. The next ACCEPT of the row then has only a few left to apply.
   */
  private async follow(copy: RowCopy): Promise<void> {
    while (copy.copied !== undefined && !copy.isOver) {
      const path = this.deltas.path(copy.row, copy.copied.version, this.deltas.newestBase(copy.row));
      if (path === undefined || path.length < CHANGES_PER_TICK) return;
      for (const delta of path.slice(0, CHANGES_PER_TICK)) this.apply(copy, copy.copied, delta);
      await tickEnd(this.options.env.timers);
    }
  }

  private apply(copy: RowCopy, copied: CopiedRow, { base, version, state: bytes }: KeptDelta): void {
    assert(equalVersions(base, copied.version), 'a delta must be applied to exactly its base version');
    const { store, memory } = this.options;
    const cells = copy.cells as CellsAhead;
    const batch = store.newBatch();
    const changes = changesOf(bytes);
    putCellChanges(batch, cells, changes);
    if (batch.count > 0) store.write(batch);
    memory.committed(cells.head, cells.headLength, cells.generation, changes);
    copy.copied = { version, generation: copied.generation, state: referenceTo(bytes, version, cells.generation) };
  }

  private begin(copy: RowCopy, isSmall: boolean): void {
    if (this.copies.size >= MAX_COPIES) {
      copy.isOver = true;
      return;
    }
    this.copies.set(copy.row, copy);
    copy.isBrief = isSmall && this.filling < MAX_FILLING;
    this.count(copy, 1);
    this.sweep ??= this.options.env.jobs.every({ name: 'copy-sweep', intervalMs: UNUSED_MS }, () => this.dropUnused());
    this.fillNext();
  }

  private count({ row, isBrief }: RowCopy, change: number): void {
    const slot = slotOfRow(row);
    for (const bySlot of isBrief ? [this.inSlot] : [this.inSlot, this.longInSlot]) {
      const count = (bySlot.get(slot) ?? 0) + change;
      if (count > 0) bySlot.set(slot, count);
      else bySlot.delete(slot);
    }
  }

  private fillNext(): void {
    if (this.filling >= MAX_FILLING) return;
    for (const copy of this.copies.values()) {
      if (copy.isBegun) continue;
      copy.isBegun = true;
      this.filling++;
      void this.fill(copy).finally(() => {
        this.filling--;
        this.fillNext();
      });
      return;
    }
  }

  private async fill(copy: RowCopy): Promise<void> {
    const { env, settle } = this.options;
    const sources = this.options.sources(copy.row);
    let damaged = 0;
    for (const [i, { id: from, readsAhead = false }] of sources.entries()) {
      const hasNext = sources.slice(i + 1).some(({ isSpared }) => !isSpared);
      const restartsUntilMs = hasNext ? monotonicMs(env.clock) + RESTART_WITHIN_MS : 0;
      try {
        if (await this.copyFrom({ id: from, restartsUntilMs, readsAhead }, copy)) {
          await this.follow(copy);
          copy.isFilled = true;
        }
      } catch (error) {
        if (!(error instanceof DamagedError) && !isStorageError(error)) throw error;
        env.log.error('failed to copy a large collection from another replica', { from, cause: error.message });
        if (error instanceof DamagedError) damaged++;
      }
      if (copy.isOver) return;
      if (copy.isFilled) break;
      this.endCells(copy);
    }
    if (!copy.isFilled) {
      copy.isLost = damaged > 0 && damaged === sources.length;
      this.drop(copy);
      return;
    }
    if (copy.copied !== undefined) this.counts.rowsCopied++;
    this.notifyWaiters(copy);
    settle(copy.row);
  }

  /** Fetches the missing deltas or elements from one replica. Returns false if the fetch has failed. */
  private async copyFrom(from: Source, copy: RowCopy): Promise<boolean> {
    const { row, wanted, have } = copy;
    const answer = await this.ask(from, { kind: 'open', row, version: wanted, have });
    if (answer === undefined || copy.isOver) return false;
    const opened = decodeOpened(answer);
    if ('copy' in opened) return await this.copyElements(from, copy, opened);
    for (const { version, state } of opened.changes) this.deltas.add(row, version, state);
    this.counts.changesCopied += opened.changes.length;
    return true;
  }

  private async copyElements(from: Source, copy: RowCopy, opened: OpenedCopy): Promise<boolean> {
    const head = Buffer.from(copy.row, 'latin1');
    const cells = this.options.cellsAhead({ head, headLength: head.length }, opened.version);
    copy.cells = cells;
    cells.begin();
    let part: CopyPart = opened;
    let ahead: Promise<AskedPart> | undefined;
    let waitedMs = 0;
    for (let next = 1; ; next++) {
      for (const { tag, key, value } of part.elements) cells.add(tag, key, value);
      cells.write();
      this.counts.elementsCopied += part.elements.length;
      copy.onPart?.();
      if (part.isLast) break;
      await this.pause(waitedMs);
      if (copy.isOver) return false;
      const asked = ahead ?? this.askPart(from, opened.copy, next);
      // Writes may wait for the copy, and with long round trips it would spend most of its time waiting too.
      ahead = from.readsAhead && isLong(waitedMs) ? this.askPart(from, opened.copy, next + 1) : undefined;
      const { bytes, tookMs } = await asked;
      waitedMs = tookMs;
      if (bytes === undefined || copy.isOver) return false;
      part = decodePart(bytes);
    }
    const { version } = opened;
    const { generation } = cells;
    // A copy with fewer elements than its header says must be rejected. Otherwise this replica would store it as the
    // true state of that version, and could pass it on to other replicas.
    const { count } = readCollectionHead(decodeRowState(opened.state).value);
    if (cells.count !== count)
      throw new DamagedError('the source replica has lost elements of the collection to a damaged SSTable');
    copy.copied = { version, generation, state: referenceTo(opened.state, version, generation) };
    return true;
  }

  /**
   * Pauses between two parts of a copy. The pause leaves time for clients on both nodes, and lets a memtable flush or a
   * compaction catch up. A long round trip, of `waitedMs`, has left clients that time already.
   */
  private async pause(waitedMs = 0): Promise<void> {
    const { env, store } = this.options;
    const pauseMs = Math.max(isLong(waitedMs) ? 0 : PART_PAUSE_MS, store.writeDelayMs);
    if (pauseMs > 0) await sleep(env.timers, pauseMs);
  }

  private async askPart(from: Source, copy: number, part: number): Promise<AskedPart> {
    const { clock } = this.options.env;
    const askedMs = monotonicMs(clock);
    const bytes = await this.ask(from, { kind: 'next', copy, part });
    return { bytes, tookMs: monotonicMs(clock) - askedMs };
  }

  private ask({ id, restartsUntilMs }: Source, request: CopyRequest): Promise<Uint8Array | undefined> {
    const { env, peers } = this.options;
    const untilLate = monotonicMs(env.clock) < restartsUntilMs;
    return peers.ask(id, COPY, request, { epoch: 0, timeoutMs: TIMEOUT_MS, untilLate });
  }

  // --- dropping copies ---------------------------------------------------------------------------------------------

  private dropUnused(): void {
    for (const copy of this.copies.values()) {
      if ((copy.isFilled || !copy.isBegun) && !copy.isUsed) this.drop(copy);
      copy.isUsed = false;
    }
    if (this.copies.size > 0) return;
    this.sweep?.cancel();
    this.sweep = undefined;
  }

  private drop(copy: RowCopy): void {
    copy.isOver = true;
    if (this.copies.get(copy.row) === copy) {
      this.copies.delete(copy.row);
      this.count(copy, -1);
    }
    this.endCells(copy);
    this.notifyWaiters(copy);
  }

  private endCells(copy: RowCopy): void {
    if (copy.cells !== undefined) this.options.endCellsAhead(copy.cells);
    copy.cells = undefined;
    copy.copied = undefined;
  }

  private notifyWaiters(copy: RowCopy): void {
    const { waiting } = copy;
    copy.waiting = [];
    for (const done of waiting) {
      if (copy.isFilled) done();
      else this.options.env.timers.after(retryMs.STEP, done);
    }
  }
}

function isLong(roundTripMs: number): boolean {
  return roundTripMs > 2 * PART_PAUSE_MS;
}
