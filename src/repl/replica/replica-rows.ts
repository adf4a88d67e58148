/**
 * Maps registers to engine records: reads the version and state of a row, and writes new ones. The records are the same
 * as on a standalone node (head, long string, elements, expiry index, counts), so scans, WAL replay and compaction work
 * the same way. A row that was written in standalone mode reads as a state with that write's version.
 *
 * ```
 * held       the record's version; a row under its slot's flush marker is deleted and has the marker's version
 * floor      a new ballot must be above it: `held`, or a flush from before the node joined a cluster
 * large      a collection above MAX_INLINE_BYTES has one cell per element, under its own generation (element-cells.ts);
 *            the head's value is the collection's header, followed by the packed size of the elements as u64 BE
 * no state   a head of type 0 with a zero modification version: the row has only had no-op writes
 * ```
 *
 * The versions of the rows that `apply` writes are cached (held-rows.ts), so the next ACCEPT or version-only read of
 * such a row needs no engine lookup.
 *
 * Invariants:
 * - The object works on one row at a time: `lookUp`, then `readState` and `apply` in the same tick.
 * - The key counts in memory are updated only after the write to the store. The write may freeze the memtable, which
 *   saves the in-memory counts with it, and those must not include a write that goes to the next memtable.
 */

import { activity } from '../../util/activity.ts';
import { assert } from '../../util/assert.ts';
import { type Bytes, copyShared, latin1, writeLatin1 } from '../../util/bytes.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { Found, lookup, type Lookup, type Store } from '../../engine/store.ts';
import type { CellMemory, Changes } from '../../keyspace/cells/cell-memory.ts';
import { EXACT_SIZE_BYTES, withExactSize } from '../../keyspace/cells/collection-size.ts';
import { CellElements } from '../../keyspace/cells/element-cells.ts';
import { PackedElements, readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { Elements } from '../../keyspace/cells/elements.ts';
import type { ElementSteps } from '../../keyspace/cells/element-steps.ts';
import { RangeSizes } from '../../keyspace/cells/range-sizes.ts';
import {
  ELEMENT_HEADER,
  hasElements,
  Head,
  headFlag,
  isAbsentType,
  isLinkedType,
  MAX_INLINE_BYTES,
  readHead,
  rowType,
} from '../../keyspace/rows/head.ts';
import type { HeldRows } from './held-rows.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { isIndexable, RowWriter } from '../../keyspace/rows/row-writer.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { readDelta, wholeLength } from '../../keyspace/state/row-delta.ts';
import { elementKey, keyOfHead, readStamp, SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { CatchUp } from './delta-log.ts';
import { deletedRowState, NEVER_WRITTEN, newRowState, type RowState } from '../../keyspace/state/row-state.ts';
import { packWhole } from '../../keyspace/state/row-whole.ts';
import {
  ceilingVersion,
  compareVersions,
  maxVersion,
  ZERO_VERSION,
  type Version,
} from '../../keyspace/versions/version.ts';
import { Row } from '../../keyspace/rows/row.ts';

const FIRST_KEY_BYTES = 256;

/** A smaller state is stored too quickly to cause a long tick. */
const NAMED_BYTES = 16 * 1024;

const NOTHING = new Uint8Array(0);

/** The number of collections whose measured size is cached. */
const MAX_SIZES = 1_024;

/** The element range under which `RangeSizes` caches the total size of a collection's elements. */
const EVERYTHING = { tag: 0, lower: NOTHING, upper: NOTHING } as const;

/**
 * How to rebuild the version that a delta applies to (its base), if the local row has a different version. Either
 * `changes` lead to the base, or `generation` identifies the cells of a copy of the base
 * that was fetched from another replica (row-copies.ts).
 */
export interface BaseSource extends Partial<CatchUp> {
  readonly generation?: number | undefined;
}

export class ReplicaRows {
  private readonly store: Store;
  private readonly state: KeyspaceState;
  private readonly remembered: HeldRows;
  private readonly newGeneration: () => number;
  private readonly memory: CellMemory | undefined;
  private readonly applied: ((row: RowName) => void) | undefined;
  private readonly writer: RowWriter;
  private readonly found = new Found();
  private readonly elementFound = new Found();
  private readonly before = new Head();
  private key = new Uint8Array(FIRST_KEY_BYTES);
  private keyLength = 0;
  /** Whether the row that was looked up last has a head record, even one that a flush marker has deleted. */
  private hasRecord = false;
  /** Whether the row that was looked up last has a head record that no flush marker has deleted. */
  private exists = false;
  /** Whether the row that was looked up last is included in the key counts: it exists and is not a tombstone. */
  counted = false;
  /** Whether the row that was looked up last is older than its slot's flush marker, and so reads as deleted. */
  private flushed = false;

  /**
   * Set when `readState` or `readHere` needed a block of the row's cells that is not in memory. `fetch` loads that
   * block.
   */
  private missedCells: Miss | undefined = undefined;
  /** The measured sizes of large collections whose heads store none, by generation, stamp and row. */
  private readonly sizes = new Map<string, RangeSizes>();

  /** The row that was looked up last. `lookedUpAt` is the store's write count at that moment. */
  private lookedUp: RowName = '';
  private lookedUpAt = 0;
  private slotMark: Version | undefined = undefined;
  /**
   * Whether the last lookup was answered from the row cache (held-rows.ts). If so, the head in `before` has only the
   * row's type and version.
   */
  private isRemembered = false;

  /** The version of the row that was looked up last. */
  held: Version = ZERO_VERSION;
  floor: Version = ZERO_VERSION;
  /**
   * The WAL sequence number that must be durable before the replica may reveal the row's version (`held`), or 0 if that
   * version is durable already.
   */
  sequence = 0;
  /** The row state that the last call of `readState`, `readHere` or `readToSend` has read. */
  stateRead: Uint8Array | undefined = undefined;

  /**
   * `newGeneration` returns the number under which a new set of a collection's cells is stored. The number is above all
   * earlier ones; if no such number is available, the function throws the `EngineError` `refused`. `memory` holds the
   * caches for large collections (cell-memory.ts), which this class keeps up to date.
   */
  constructor(options: {
    store: Store;
    state: KeyspaceState;
    remembered: HeldRows;
    newGeneration: () => number;
    memory?: CellMemory | undefined;
    /** Called at the end of each `apply`. */
    applied?: (row: RowName) => void;
  }) {
    this.applied = options.applied;
    this.newGeneration = () => options.newGeneration();
    this.memory = options.memory;
    this.store = options.store;
    this.state = options.state;
    this.remembered = options.remembered;
    this.writer = new RowWriter(options.store, options.state);
  }

  /**
   * Whether the last lookup was for this row and is still valid, so that `apply` can be called without another one. Any
   * write to the store invalidates a lookup. Even a valid lookup does not keep the row's value, because the engine may
   * have reused its buffer.
   */
  isLookedUp(row: RowName): boolean {
    const { before, isRemembered } = this;
    if (row !== this.lookedUp || this.store.writeCount !== this.lookedUpAt) return false;
    // To overwrite a hash, a JSON document, a linked row or a collection in cells, the row writer reads the value in the
    // old head. The buffer that held it may have been reused, so such a row needs a new lookup.
    if (!isRemembered && (isIndexable(before.type) || (before.flags & headFlag.CELLS) !== 0)) return false;
    if (isLinkedType(before.type)) return false;
    // The lookup is also invalid if the slot's flush marker has changed since, as when it was loaded from disk.
    return this.state.slotMarks.of(this.slot, this.key[2] as number) === this.slotMark;
  }

  /**
   * Looks up the row's version, and puts the results in the fields `held`, `floor` and `sequence`. Returns MISS if a
   * disk read is needed; the caller then awaits `fetch` and tries again. Throws `EngineError`.
   */
  lookUp(row: RowName): Lookup {
    this.writeKey(row);
    if (this.recall(row)) {
      this.resolveVersion(row);
      // The cache lacks the modification version, which `noteFlushed` needs.
      if (!this.flushed) return lookup.FOUND;
    }
    return this.lookUpStore(row);
  }

  /** Announces that these rows will be looked up or written, so that their cache misses overlap. It ends the last lookup. */
  expect(rows: readonly { readonly row: RowName }[]): void {
    const { store } = this;
    this.lookedUp = '';
    for (const { row } of rows) {
      this.writeKey(row);
      store.expect(this.key, this.keyLength);
    }
    store.touchExpected();
  }

  /** Like `lookUp`, but bypasses the cache, for callers that will read the state too. */
  lookUpWhole(row: RowName): Lookup {
    this.writeKey(row);
    return this.lookUpStore(row);
  }

  private lookUpStore(row: RowName): Lookup {
    const { found, before } = this;
    this.lookedUp = '';
    this.isRemembered = false;
    found.sequence = 0;
    const outcome = this.store.get(this.key, this.keyLength, found);
    if (outcome === lookup.MISS) return outcome;
    this.sequence = found.sequence;
    this.hasRecord = outcome === lookup.FOUND;
    if (this.hasRecord) readHead(before, found.bytes, found.start, found.end);
    this.resolveVersion(row);
    return outcome;
  }

  /**
   * Whether the row is in the row cache (held-rows.ts). If it is, the cached type and version are copied into `before`.
   */
  private recall(row: RowName): boolean {
    const { before, remembered } = this;
    if (!remembered.recall(remembered.records.find(row))) return false;
    this.isRemembered = true;
    this.sequence = remembered.sequence;
    this.hasRecord = true;
    const { head } = remembered;
    before.reset();
    before.type = head.type;
    before.valueEnd = head.valueEnd;
    before.stamp = before.modifiedStamp = head.stamp;
    before.actor = before.modifiedActor = head.actor;
    return true;
  }

  /**
   * Computes the version (`held`) of the row that was just looked up, the version that a new ballot must exceed
   * (`floor`), and whether the row exists. A row that is older than a flush marker counts as deleted.
   */
  private resolveVersion(row: RowName): void {
    const { before } = this;
    this.exists = this.hasRecord;
    this.flushed = false;
    let held = ZERO_VERSION;
    const database = this.key[2] as number;
    const flushMark = this.state.flushMarks[database] as number;
    if (this.exists) {
      if (before.stamp <= flushMark) this.exists = false;
      else held = { stamp: before.stamp, actor: before.actor };
    }
    const slotMark = this.state.slotMarks.of(this.slot, database);
    if (slotMark !== undefined && compareVersions(held, slotMark) < 0) {
      this.exists = false;
      this.flushed = true;
      held = slotMark;
    }
    this.counted = this.exists && !isAbsentType(before.type);
    this.held = held;
    this.floor = flushMark === 0 || held.stamp > flushMark ? held : maxVersion(held, ceilingVersion(flushMark));
    this.lookedUp = row;
    this.lookedUpAt = this.store.writeCount;
    this.slotMark = slotMark;
  }

  /** Loads from disk what a `lookUp` or `readState` of this row did not find in memory. */
  fetch(row: RowName): Promise<void> {
    this.writeKey(row);
    this.lookedUp = '';
    const head = this.key.slice(0, this.keyLength);
    const outcome = this.store.get(head, head.length, this.found);
    if (outcome === lookup.MISS) return this.store.fetch(head);
    const { missedCells } = this;
    this.missedCells = undefined;
    return missedCells === undefined ? this.store.fetch(elementKey(this.key, this.keyLength)) : missedCells.load();
  }

  /** Packs all cells of a large collection into one value. Returns undefined if the caller must `fetch` first. */
  private packCells(): Uint8Array | undefined {
    const { before, key, keyLength } = this;
    this.nameWork();
    const { count, meta } = readCollectionHead(
      (before.bytes as Uint8Array).subarray(before.valueStart, before.valueEnd),
    );
    const cells = new CellElements(this.store, key, keyLength, before.generation, (sequence) => {
      if (sequence > this.sequence) this.sequence = sequence;
    });
    try {
      return packWhole(count, meta, [...cells.all()]);
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      // `missedCells` may still hold an earlier cache miss for which nobody called `fetch`. That miss keeps a cursor
      // open until it is loaded, so load it before overwriting the field.
      this.missedCells?.load().catch(() => undefined);
      this.missedCells = thrown;
      return undefined;
    }
  }

  /**
   * Like `readState`, but leaves out the elements of a large collection, whose state is then a delta with no changes
   * (row-delta.ts). This is for callers that read the elements from the local store.
   */
  readHere(): boolean {
    this.stateRead = undefined;
    if (this.isRemembered && this.lookUpStore(this.lookedUp) === lookup.MISS) return false;
    const { before } = this;
    if (!this.exists || (before.flags & headFlag.CELLS) === 0) return this.readState();
    const value = (before.bytes as Uint8Array).subarray(before.valueStart, before.valueEnd);
    const { end } = readCollectionHead(value);
    const size = value.length - end === EXACT_SIZE_BYTES ? readStamp(value, end) : this.measured();
    if (size === undefined) return false;
    const { type, expiresAtMs, lock, generation } = before;
    const modified = { stamp: before.modifiedStamp, actor: before.modifiedActor };
    const cells = { base: this.held, generation, sizeBefore: size, size };
    const state = newRowState({ type, expiresAtMs, modified, lock, cells }, end);
    state.set(value.subarray(0, end), state.length - end);
    this.stateRead = state;
    return true;
  }

  /**
   * Measures the size that a large collection's elements would have if packed into one value. The head normally stores
   * that size, but not if the collection was written in standalone mode, or created by a chained batch. Returns
   * undefined if the caller must `fetch` first.
   */
  private measured(): number | undefined {
    const { before, key, keyLength, memory, sizes } = this;
    const { generation } = before;
    const name = `${generation} ${before.stamp} ${latin1(key, 0, keyLength)}`;
    let known = sizes.get(name);
    if (known === undefined) {
      if (sizes.size >= MAX_SIZES) sizes.clear();
      sizes.set(name, (known = new RangeSizes({ keepsAll: true })));
    }
    const walk = (): ElementSteps => {
      const head = key.slice(0, keyLength);
      return new CellElements(this.store, head, keyLength, generation, () => {}).everyStep();
    };
    try {
      return known.of(EVERYTHING, walk, memory?.rest ?? (() => Promise.resolve()));
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      this.missedCells = thrown;
      return undefined;
    }
  }

  /**
   * Like `readState`, for a state that is sent to another node. A collection above `copiedAbove` bytes is returned
   * without its elements, as a delta with no changes, because the peer fetches the elements in parts (row-copies.ts).
   */
  readToSend(copiedAbove: number): boolean {
    const { before } = this;
    if (this.exists && !this.isRemembered && (before.flags & headFlag.CELLS) !== 0) {
      if (!this.readHere()) return false;
      if (wholeLength(this.stateRead as Uint8Array) > copiedAbove) return true;
    }
    return this.readState();
  }

  /** Whether the row that was looked up last is a collection in cells. */
  get isInCells(): boolean {
    return this.exists && !this.isRemembered && (this.before.flags & headFlag.CELLS) !== 0;
  }

  /** Whether the row that was looked up last keeps its value outside its head, as a long string or in cells. */
  get hasSeparateRecords(): boolean {
    // After a hit in the row cache, `before.flags` is empty and the result is false. That is correct, because a row
    // with separate records is never cached (`isSelfContained`).
    return this.exists && (this.before.flags & (headFlag.CELLS | headFlag.APART)) !== 0;
  }

  /** The length of the row that was looked up last if it is a long string, and otherwise 0. */
  get apartLength(): number {
    return this.exists && (this.before.flags & headFlag.APART) !== 0 ? this.before.apartLength : 0;
  }

  /** The modification version of the row that was looked up last. Requires: that was with `lookUpWhole`. */
  get modified(): Version {
    if (!this.exists) return this.flushed ? this.held : ZERO_VERSION;
    return { stamp: this.before.modifiedStamp, actor: this.before.modifiedActor };
  }

  /** Whether a transaction has locked the row that was looked up last. */
  get isLocked(): boolean {
    return this.exists && this.before.lock !== undefined;
  }

  /** Whether the row that was looked up last is a collection that a delta can be applied to. */
  takesDelta(): boolean {
    const { before } = this;
    if (this.exists && !this.isRemembered && (before.flags & headFlag.CELLS) !== 0) return true;
    // A small collection is packed in its head. The buffer that held the head may have been reused since the lookup, so
    // the head is read again.
    if (this.lookUpStore(this.lookedUp) === lookup.MISS) return false;
    return this.exists && hasElements(before.type) && (before.flags & headFlag.APART) === 0;
  }

  /** Copies the state of the row that was looked up last into `stateRead`. Returns false if the caller must `fetch`. */
  readState(): boolean {
    this.stateRead = undefined;
    if (this.isRemembered && this.lookUpStore(this.lookedUp) === lookup.MISS) return false;
    if (this.flushed) this.stateRead = deletedRowState(this.held);
    if (!this.exists) return true;
    const { before, elementFound } = this;
    const { type, expiresAtMs } = before;
    const modified = { stamp: before.modifiedStamp, actor: before.modifiedActor };
    const siblings = (before.flags & headFlag.SIBLINGS) !== 0;
    if (type === rowType.DELETED && !siblings) {
      if (modified.stamp !== 0 || before.lock !== undefined) this.stateRead = deletedRowState(modified, before.lock);
      return true;
    }
    let bytes = before.bytes as Uint8Array;
    let start = before.valueStart;
    let end = before.valueEnd;
    if ((before.flags & headFlag.CELLS) !== 0) {
      const packed = this.packCells();
      if (packed === undefined) return false;
      bytes = packed;
      start = 0;
      end = packed.length;
    }
    if ((before.flags & headFlag.APART) !== 0) {
      const element = elementKey(this.key, this.keyLength);
      const outcome = this.store.get(element, element.length, elementFound);
      if (outcome === lookup.MISS) return false;
      if (outcome === lookup.ABSENT)
        throw new EngineError('corruption', 'the value record of a long string is missing');
      if (elementFound.sequence > this.sequence) this.sequence = elementFound.sequence;
      bytes = elementFound.bytes;
      start = elementFound.start + ELEMENT_HEADER;
      end = elementFound.end;
    }
    const state = newRowState({ type, expiresAtMs, modified, siblings, lock: before.lock }, end - start);
    copyShared(state, state.length - (end - start), bytes, start, end);
    this.stateRead = state;
    return true;
  }

  /**
   * Stores a new version and state of the row that was looked up last, and returns the write's WAL sequence number. The
   * lookup must have happened in this tick. If the engine refuses the write, the method throws `EngineError` and
   * changes nothing.
   *
   * `along` is an extra record to write in the same batch. `from` is needed if `state` is a delta against a version
   * other than the local one, and says how to rebuild that version (row-copies.ts).
   */
  apply(
    version: Version,
    state: RowState | undefined,
    along?: { key: Uint8Array; value: Uint8Array },
    from?: BaseSource,
  ): number {
    assert(this.lookedUp !== '', 'a row must be looked up before it is written');
    const { writer, before, key, keyLength, memory } = this;
    const { batch } = writer;
    if (state !== undefined && state.value.length > NAMED_BYTES) this.nameWork();
    writer.clear();
    const { type, modified, expiresAtMs, lock, siblings } = state ?? NEVER_WRITTEN;
    const isLive = type !== rowType.DELETED;
    const isCounted = key[2] !== SYSTEM_DATABASE;
    if (!this.hasRecord) before.reset();
    const after = writer.begin(key, keyLength, before, isCounted ? this.counted : isLive);
    after.type = type;
    after.stamp = version.stamp;
    after.actor = version.actor;
    after.modifiedStamp = modified.stamp;
    after.modifiedActor = modified.actor;
    after.expiresAtMs = expiresAtMs;
    after.lock = lock;
    if (siblings === true) after.flags = headFlag.SIBLINGS;
    // A tombstone is always one record, even if it keeps a long causal context.
    if (siblings === true && !isLive) writer.putInHead((state as RowState).value);
    const changes = state !== undefined && isLive ? this.putValue(state, from) : undefined;
    writer.end();
    if (along !== undefined) batch.put(along.key, along.value);
    this.remembered.noteOtherWrites();
    // `AcceptRequests`, or the other caller that has admitted the write, has decided whether it may use the last of a full disk.
    const sequence = writer.write(this.store.takesOnlyDeletions);
    if (this.flushed) this.noteFlushed(version);
    if (from?.generation !== undefined) memory?.forget(key, keyLength, from.generation);
    if ((before.flags & headFlag.CELLS) !== 0) {
      if (changes === undefined || from?.isRewound === true) memory?.forget(key, keyLength, before.generation);
      else for (const each of changes) memory?.committed(key, keyLength, before.generation, each);
    }
    const at = this.remembered.records.find(this.lookedUp);
    this.remembered.remember(at, after, sequence);
    if (!isCounted) this.state.countsAll = false;
    this.state.wrote(key, 0, keyLength, this.exists ? before : undefined, after);
    this.applied?.(this.lookedUp);
    return sequence;
  }

  /** Names the row as the subject of a long tick, should this become one. */
  private nameWork(): void {
    activity.about('', keyOfHead(this.key.subarray(0, this.keyLength)));
  }

  private noteFlushed(by: Version): void {
    const { stamp, actor, modifiedStamp, modifiedActor } = this.before;
    const stored = { version: { stamp, actor }, modified: { stamp: modifiedStamp, actor: modifiedActor } };
    this.state.flushedHeads.overwritten(this.lookedUp, stored, this.held, by);
  }

  /**
   * Adds the value of a live row to the batch. If the write just applies deltas to the row's existing cells, returns
   * their changes, so that the caller can update the collection's caches. Otherwise returns undefined.
   */
  private putValue(state: RowState, from: BaseSource | undefined): Changes[] | undefined {
    const { writer, before } = this;
    const { type, value, cells } = state;
    if (!hasElements(type)) {
      if (this.store.isFull && this.isOnlyLocking(state)) writer.keepValue();
      else writer.putString(value);
      return undefined;
    }
    const { count, meta, end } = readCollectionHead(value);
    if (cells === undefined) {
      if (value.length <= MAX_INLINE_BYTES) writer.putInHead(value);
      else {
        writer.putCells(this.newGeneration(), { staged: [...new PackedElements(value, end).all()] });
        writer.putInHead(withExactSize(value.subarray(0, end), value.length - end));
      }
      return undefined;
    }
    const delta = readDelta(value, end);
    const isInCells = (before.flags & headFlag.CELLS) !== 0;
    let applied: Changes[] | undefined;
    if (from?.generation !== undefined) {
      writer.putCells(from.generation, delta);
      writer.adoptCells();
    } else if (isInCells) {
      // First apply the missed deltas between the local version and this delta's base.
      applied = [...(from?.changes ?? []), delta];
      for (const changes of applied) writer.putCells(before.generation, changes);
    } else {
      // The collection was packed in its head, and now moves into cells.
      const packed = (before.bytes as Bytes).subarray(before.valueStart, before.valueEnd);
      const base = new PackedElements(packed, readCollectionHead(packed).end);
      const staged = new Elements(new Row(0), base, count, meta, delta).merged();
      writer.putCells(this.newGeneration(), { staged });
    }
    writer.putInHead(withExactSize(value.subarray(0, end), cells.size));
    return applied;
  }

  /**
   * Whether the state only locks or unlocks a long string. A full disk keeps its value record, or a DEL of several keys
   * would need as much space as it frees.
   */
  private isOnlyLocking({ modified, lock, value }: RowState): boolean {
    const { before } = this;
    const isSame = modified.stamp === before.modifiedStamp && modified.actor === before.modifiedActor;
    const isApart = this.exists && (before.flags & headFlag.APART) !== 0 && before.apartLength === value.length;
    return isSame && isApart && (lock !== undefined || before.lock !== undefined);
  }

  private get slot(): number {
    return ((this.key[0] as number) << 8) | (this.key[1] as number);
  }

  private writeKey(row: RowName): void {
    const { length } = row;
    if (length > this.key.length) this.key = new Uint8Array(2 * length);
    this.keyLength = writeLatin1(this.key, 0, row);
  }
}
