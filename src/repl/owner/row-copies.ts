/**
 * Large collections that this node lacks, copied from other owners.
 *
 * A delta (row-delta.ts) needs its base. An owner that has another version cannot apply it, and a large collection is
 * not sent whole. If only a few changes were missed, these are fetched (delta-log.ts), and applied together with the
 * next one. Otherwise the elements of some version are copied part by part (copy-source.ts) under a generation of their
 * own, where nobody sees them, while the deltas that arrive meanwhile are kept. Then the copy can be brought to whatever
 * base the next ACCEPT names:
 *
 * ```
 * ACCEPT(B₁, delta against m₀) ─▶ NEED, kept     this node has an older version: a copy begins, and is of m₁
 * ACCEPT(B₂, delta against B₁) ─▶ NEED, kept
 *                                 copy complete: m₁ + … = B₂
 * ACCEPT(B₃, delta against B₂) ─▶ the copy is B₂: with this delta it becomes the row, in one small batch
 * ```
 *
 * A copy has no vote. It only decompresses: a version determines one state, and whether this owner may take B₃ is
 * decided by the one rule (acceptor.ts), as if B₃ had been sent whole. Deltas whose versions were never chosen do no
 * harm: only the path to the base that is asked for is followed.
 *
 * While this node lacks a row it lets others coordinate the row's slot (`isBehind`).
 *
 * Invariants: what is kept is bounded; a copy that nobody uses is dropped, and its cells are collected (they have a
 * garbage record until they become a row's: cells-ahead.ts).
 */

import { assert } from '../../util/assert.ts';
import { copyOf } from '../../util/bytes.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import { DamagedError } from '../../cluster/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import { EngineError } from '../../engine/engine-error.ts';
import type { Store } from '../../engine/store.ts';
import { sleep, turnEnd, type Env, type Timer } from '../../env/env.ts';
import type { CellMemory } from '../../keyspace/cells/cell-memory.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { putCellChanges } from '../../keyspace/cells/element-cells.ts';
import { readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { compareVersions, equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { type CopyPart, decodeOpened, decodePart, encodeCopyRequest, type OpenedCopy } from './copy-source.ts';
import { DeltaLog, type KeptDelta, MAX_CHANGES } from './delta-log.ts';
import type { BaseSource } from './owner-rows.ts';
import { readDelta, wholeLength } from '../../keyspace/state/row-delta.ts';
import { decodeRowState, encodeRowState, isDelta } from '../../keyspace/state/row-state.ts';

/** Copies that are being filled at a time; others wait for their turn. */
const MAX_FILLING = 4;

/** Rows beyond these begin when they are asked for again. */
const MAX_COPIES = 10_000;

/** Changes applied to a copy in one turn. */
const CHANGES_PER_TICK = 500;

/** A copy that nobody has asked for this long is dropped. */
const UNUSED_MS = 30_000;

/** Pause between two parts. */
const PART_PAUSE_MS = 2;

const TIMEOUT_MS = 2_000;

/** Whoever waits for a copy that cannot be made now is told so after this time. */
const COPY_RETRY_MS = 50;

export interface CopiesOptions {
  readonly env: Pick<Env, 'timers' | 'log'>;
  readonly store: Store;
  readonly memory: CellMemory;
  /** Collections with more bytes are copied; others are sent whole. */
  limit(): number;
  /** The other owners of a row, in the order in which to ask them. */
  sources(row: RowName): readonly MemberId[];
  /** As `SlotMoveDeps.ask`. */
  ask(
    to: MemberId,
    request: { method: number; payload: Uint8Array; epoch: number; timeoutMs: number },
    answered: (payload: Uint8Array | undefined) => void,
  ): void;
  /** As `Keyspace.cellsAhead` and `endCellsAhead`. */
  cellsAhead(row: { readonly head: Uint8Array; readonly headLength: number }, version: Version): CellsAhead;
  endCellsAhead(cells: CellsAhead): void;
  /** What was missing is there: has the owners agree on the row again, so that this one takes it. */
  settle(row: RowName): void;
}

/** The elements of one version of a row, in this node's store. */
export interface CopiedRow {
  readonly version: Version;
  readonly generation: number;
  /** An empty delta against `version`. */
  readonly state: Uint8Array;
}

/** What is missing of one row. */
class RowCopy {
  readonly row: RowName;
  /** At least this version is wanted. */
  readonly wanted: Version;
  /** If this version and the changes since are enough; zero: all elements are wanted. */
  readonly have: Version;
  /** Set once all elements are there. */
  copied: CopiedRow | undefined = undefined;
  cells: CellsAhead | undefined = undefined;
  isBegun = false;
  isFilled = false;
  isUsed = true;
  isOver = false;
  /** Every other owner has lost some of the elements. */
  isLost = false;
  /** To be called when it is filled, or dropped. */
  waiting: (() => void)[] = [];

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
  /** How many of them are in a slot. */
  private readonly inSlot = new Map<number, number>();
  private filling = 0;
  private sweep: Timer | undefined = undefined;
  /** Since the start. */
  readonly counts = { rowsCopied: 0, elementsCopied: 0, changesCopied: 0 };

  constructor(options: CopiesOptions) {
    this.options = options;
  }

  /** Collections with more bytes are copied; others are sent whole. */
  get limit(): number {
    return this.options.limit();
  }

  /** Large collections that this node lacks at the moment, as far as it knows. */
  get lacking(): number {
    let count = 0;
    for (const copy of this.copies.values()) if (!copy.isFilled) count++;
    return count;
  }

  /** Whether a collection with this state is copied between nodes, instead of being sent whole. */
  isCopied(state: Uint8Array | undefined): boolean {
    return isDelta(state) && wholeLength(state) > this.limit;
  }

  /** Whether this node lacks a row of this slot. */
  isBehind(slot: number): boolean {
    return this.copies.size > 0 && this.inSlot.has(slot);
  }

  /** Keeps a delta that this owner was sent, if it may be needed later. */
  note(row: RowName, version: Version, state: Uint8Array): void {
    if (this.isCopied(state) || this.copies.has(row)) this.deltas.add(row, version, state);
  }

  /** The record that is to be written with a delta which this owner applies; undefined: none is. */
  recordOf(row: RowName, version: Version, state: Uint8Array): { key: Uint8Array; value: Uint8Array } | undefined {
    return this.isCopied(state) ? this.deltas.record(row, version, state) : undefined;
  }

  /** The changes that lead from the version that this owner holds to another one, if they are known and few. */
  changesTo(row: RowName, held: Version, version: Version): readonly KeptDelta[] | undefined {
    const copy = this.copies.get(row);
    // Looking for them again with each ACCEPT would take too long.
    if (copy !== undefined && (!copy.isFilled || copy.copied !== undefined)) return undefined;
    return this.deltas.path(row, held, version, MAX_CHANGES);
  }

  /**
   * The row's elements at exactly this version, if a copy has them or can be brought there in this turn. Throws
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
   * How to get from what this owner holds to the base of a delta that leads to `version`: by the changes between, or a copy. `held`:
   * undefined if it is not in cells, which alone can take changes. Throws `EngineError`.
   */
  wayTo(row: RowName, held: Version | undefined, base: Version, version: Version): BaseSource | undefined {
    const changes = held === undefined ? undefined : this.changesTo(row, held, base);
    if (changes !== undefined) return { changes };
    // Whoever the copy is from may have had the new version already: its changes are then made twice, without harm.
    const copied = this.at(row, base) ?? this.at(row, version);
    return copied === undefined ? undefined : { generation: copied.generation };
  }

  /** This node has the version `have` of a large collection and needs `wanted`: begins to fetch what is missing. */
  missed(row: RowName, have: Version, wanted: Version): void {
    const copy = this.copies.get(row);
    if (copy !== undefined) {
      copy.isUsed = true;
      if (!copy.isFilled || this.leadsTo(copy, wanted)) return;
      this.drop(copy);
    }
    this.begin(new RowCopy(row, wanted, have));
  }

  /** Begins to copy the elements of this version, or of a newer one. `done` is called once: see then if it is there. */
  want(row: RowName, version: Version, done: () => void): RowCopy {
    let copy = this.copies.get(row);
    if (copy?.isFilled === true && (copy.copied === undefined || !this.leadsTo(copy, version))) {
      this.drop(copy);
      copy = undefined;
    }
    if (copy === undefined) this.begin((copy = new RowCopy(row, version, ZERO_VERSION)));
    if (copy.isFilled || copy.isOver) this.options.env.timers.after(COPY_RETRY_MS, done);
    else copy.waiting.push(done);
    return copy;
  }

  /**
   * The newest version that a copy of the row has, at least this one; undefined: it could not be copied now. `lost`:
   * nobody else has all elements any more.
   */
  async bring(row: RowName, version: Version): Promise<CopiedRow | 'lost' | undefined> {
    const { copied, isLost } = await new Promise<RowCopy>((resolve) => {
      const copy = this.want(row, version, () => resolve(copy));
    });
    if (isLost) return 'lost';
    return copied !== undefined && compareVersions(copied.version, version) >= 0 ? copied : undefined;
  }

  /** This owner has taken a version of the row. */
  taken(row: RowName): void {
    const copy = this.copies.size === 0 ? undefined : this.copies.get(row);
    if (copy !== undefined) this.drop(copy);
  }

  get hasAny(): boolean {
    return this.copies.size > 0;
  }

  /** Drops the copies in slots that this node has left, or owns anew: all cells there are deleted (slot-drop.ts). */
  leave(isLeft: (slot: number) => boolean): void {
    for (const copy of this.copies.values()) if (isLeft(slotOfRow(copy.row))) this.drop(copy);
  }

  close(): void {
    this.sweep?.cancel();
    for (const copy of this.copies.values()) copy.isOver = true;
    this.copies.clear();
    this.inSlot.clear();
  }

  // --- copying -----------------------------------------------------------------------------------------------------

  /** Whether the copy can be brought to this version, or has a newer one, on which the next changes are built. */
  private leadsTo({ row, copied, have }: RowCopy, version: Version): boolean {
    if (copied !== undefined && compareVersions(copied.version, version) > 0) return true;
    return this.deltas.path(row, copied?.version ?? have, version, MAX_CHANGES) !== undefined;
  }

  /** Brings a copy nearly up to date: many changes may have been made meanwhile. */
  private async follow(copy: RowCopy): Promise<void> {
    while (copy.copied !== undefined && !copy.isOver) {
      const path = this.deltas.path(copy.row, copy.copied.version, this.deltas.newestBase(copy.row));
      if (path === undefined || path.length < CHANGES_PER_TICK) return;
      for (const delta of path.slice(0, CHANGES_PER_TICK)) this.apply(copy, copy.copied, delta);
      await turnEnd(this.options.env.timers);
    }
  }

  private apply(copy: RowCopy, copied: CopiedRow, { base, version, state: bytes }: KeptDelta): void {
    assert(equalVersions(base, copied.version), 'a delta must be applied to exactly its base version');
    const { store, memory } = this.options;
    const cells = copy.cells as CellsAhead;
    const state = decodeRowState(bytes);
    const { end } = readCollectionHead(state.value);
    const batch = store.newBatch();
    const changes = readDelta(state.value, end);
    putCellChanges(batch, cells, changes);
    if (batch.count > 0) store.write(batch);
    memory.committed(cells.head, cells.headLength, cells.generation, changes);
    copy.copied = { version, generation: copied.generation, state: copiedState(bytes, version, cells.generation) };
  }

  private begin(copy: RowCopy): void {
    if (this.copies.size >= MAX_COPIES) {
      copy.isOver = true;
      return;
    }
    this.copies.set(copy.row, copy);
    const slot = slotOfRow(copy.row);
    this.inSlot.set(slot, (this.inSlot.get(slot) ?? 0) + 1);
    this.sweep ??= this.options.env.timers.every(UNUSED_MS, () => this.dropUnused());
    this.fillNext();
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
    for (const from of sources) {
      try {
        if (await this.copyFrom(from, copy)) {
          await this.follow(copy);
          copy.isFilled = true;
        }
      } catch (error) {
        if (!(error instanceof DamagedError) && !(error instanceof EngineError)) throw error;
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

  /** True: everything that was missing is there. */
  private async copyFrom(from: MemberId, copy: RowCopy): Promise<boolean> {
    const { row, wanted, have } = copy;
    const answer = await this.ask(from, encodeCopyRequest({ kind: 'open', row, version: wanted, have }));
    if (answer === undefined || copy.isOver) return false;
    const opened = decodeOpened(answer);
    if ('copy' in opened) return await this.copyElements(from, copy, opened);
    for (const { version, state } of opened.changes) this.deltas.add(row, version, state);
    this.counts.changesCopied += opened.changes.length;
    return true;
  }

  private async copyElements(from: MemberId, copy: RowCopy, opened: OpenedCopy): Promise<boolean> {
    const head = Buffer.from(copy.row, 'latin1');
    const cells = this.options.cellsAhead({ head, headLength: head.length }, opened.version);
    copy.cells = cells;
    cells.begin();
    let part: CopyPart = opened;
    for (let next = 1; ; next++) {
      for (const { tag, key, value } of part.elements) cells.add(tag, key, value);
      cells.write();
      this.counts.elementsCopied += part.elements.length;
      if (part.isLast) break;
      await this.pause();
      if (copy.isOver) return false;
      const bytes = await this.ask(from, encodeCopyRequest({ kind: 'next', copy: opened.copy, part: next }));
      if (bytes === undefined || copy.isOver) return false;
      part = decodePart(bytes);
    }
    const { version } = opened;
    const { generation } = cells;
    // Others would take the rest for the state of this version.
    const { count } = readCollectionHead(decodeRowState(opened.state).value);
    if (cells.count !== count)
      throw new DamagedError('the source replica has lost elements of the collection to a damaged SSTable');
    copy.copied = { version, generation, state: copiedState(opened.state, version, generation) };
    return true;
  }

  /** Clients' work comes first, on both nodes; and flush and compaction may be behind. */
  private async pause(): Promise<void> {
    const { env, store } = this.options;
    const pauseMs = Math.max(PART_PAUSE_MS, store.writeDelayMs);
    await sleep(env.timers, pauseMs);
  }

  /** A copy of the answer; undefined: none. */
  private ask(to: MemberId, payload: Uint8Array): Promise<Uint8Array | undefined> {
    return new Promise((resolve) => {
      const request = { method: busMethod.COPY, payload, epoch: 0, timeoutMs: TIMEOUT_MS };
      this.options.ask(to, request, (answered) => resolve(answered === undefined ? undefined : copyOf(answered)));
    });
  }

  // --- the end -----------------------------------------------------------------------------------------------------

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
      const slot = slotOfRow(copy.row);
      const left = (this.inSlot.get(slot) ?? 0) - 1;
      if (left > 0) this.inSlot.set(slot, left);
      else this.inSlot.delete(slot);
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
      else this.options.env.timers.after(COPY_RETRY_MS, done);
    }
  }
}

/** The state as an empty delta against its own version, whose elements are cells of this generation. */
function copiedState(bytes: Uint8Array, version: Version, generation: number): Uint8Array {
  const state = decodeRowState(bytes);
  const size = state.cells?.size ?? 0;
  const value = state.value.subarray(0, readCollectionHead(state.value).end);
  return encodeRowState({ ...state, cells: { base: version, generation, sizeBefore: size, size }, value });
}
