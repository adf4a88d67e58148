/**
 * The rows of an owner as registers: which version and state the engine holds for a row, and how new ones are
 * written. The cells are the same as those of a single node (head, element of a long string, expiry index, row
 * counts), so that scans, counts, replay and compaction work alike; and a row written by a single node reads as a
 * state whose version is that write's.
 *
 * ```
 * held          the version of the record; under its slot's flush mark: the mark, with a deleted state
 * floor         what a new ballot must be above: `held`, and the mark of a flush from before the node was in a cluster
 * large         elements of more than MAX_INLINE_BYTES stand in cells of a generation of their own (element-cells.ts);
 *               the head's value is the part in front of the elements, then u64 BE their packed size
 * no state      head of type 0 whose modification version is zero: the row was settled, but never written
 * ```
 *
 * Rows written by `apply` are remembered (held-rows.ts), so that the next ACCEPT or digest need not ask the engine.
 *
 * Invariants: one row at a time: `lookUp`, then `readState` and `apply` in the same turn. The counts in memory change
 * after the write: `write` may freeze the memtable, and the counts are its last record.
 */

import { assert } from '../../util/assert.ts';
import { type Bytes, copyInto, writeLatin1 } from '../../util/bytes.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { Found, lookup, type Lookup, type Store } from '../../engine/store.ts';
import type { CellMemory, Changes } from '../../keyspace/cells/cell-memory.ts';
import { CellElements } from '../../keyspace/cells/element-cells.ts';
import { PackedElements, readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { Elements } from '../../keyspace/cells/elements.ts';
import type { ElementSteps } from '../../keyspace/cells/element-steps.ts';
import { RangeSizes } from '../../keyspace/cells/range-sizes.ts';
import { ELEMENT_HEADER, Head, headFlag, MAX_INLINE_BYTES, readHead, rowType } from '../../keyspace/rows/head.ts';
import type { HeldRows } from './held-rows.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { RowWriter } from '../../keyspace/rows/row-writer.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { readDelta, wholeLength } from '../../keyspace/state/row-delta.ts';
import { elementKey, readStamp, SYSTEM_DATABASE, writeStamp } from '../../keyspace/rows/row-key.ts';
import type { KeptDelta } from './delta-log.ts';
import {
  decodeRowState,
  deletedRowState,
  NEVER_WRITTEN,
  newRowState,
  type RowState,
} from '../../keyspace/state/row-state.ts';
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

const NOTHING = new Uint8Array(0);

/** Collections whose measured sizes are kept. */
const MAX_SIZES = 64;

/** A name for all elements, whatever their tags. */
const EVERYTHING = { tag: 0, lower: NOTHING, upper: NOTHING } as const;

/** Size of the field in the head of a collection in cells that holds its packed size. */
const SIZE_BYTES = 8;

/** Where the base of a delta comes from, if it is not the row's version. */
export interface BaseSource {
  readonly changes?: readonly KeptDelta[] | undefined;
  readonly generation?: number | undefined;
}

export class OwnerRows {
  private readonly store: Store;
  private readonly state: KeyspaceState;
  private readonly remembered: HeldRows;
  private readonly newGeneration: () => number;
  private readonly memory: CellMemory | undefined;
  private readonly writer: RowWriter;
  private readonly found = new Found();
  private readonly elementFound = new Found();
  private readonly before = new Head();
  private key = new Uint8Array(FIRST_KEY_BYTES);
  private keyLength = 0;
  /** There is a record, whether under a mark or not. */
  private hasRecord = false;
  /** There is a record, and it is under no mark. */
  private exists = false;
  /** It counts as a live row. */
  private counted = false;
  /** It is under its slot's flush mark. */
  private flushed = false;

  /** The miss of `readState` or `readHere` on the row's cells. */
  private missedCells: Miss | undefined = undefined;
  /** Sizes of collections that a single node has put into cells, by generation. */
  private readonly sizes = new Map<number, RangeSizes>();

  /** The row that was looked up last, and the store's write count then. */
  private lookedUp: RowName = '';
  private lookedUpAt = 0;
  private slotMark: Version | undefined = undefined;
  /** The last look-up was answered from memory: of `before` only type and version are set. */
  private isRemembered = false;

  /** Version of the row that was looked up last. */
  held: Version = ZERO_VERSION;
  floor: Version = ZERO_VERSION;
  /** Sequence that must be durable before `held` may be revealed; 0: it is. */
  sequence = 0;
  /** After `readState`. */
  stateRead: Uint8Array | undefined = undefined;

  /**
   * `newGeneration`: a number above all that this node has given; throws an `EngineError` `refused` when there is
   * none. `memory`: of cells; it follows what is written.
   */
  constructor(options: {
    store: Store;
    state: KeyspaceState;
    remembered: HeldRows;
    newGeneration: () => number;
    memory?: CellMemory | undefined;
  }) {
    this.newGeneration = () => options.newGeneration();
    this.memory = options.memory;
    this.store = options.store;
    this.state = options.state;
    this.remembered = options.remembered;
    this.writer = new RowWriter(options.store.newBatch(), options.state.firstDue);
  }

  /**
   * Whether the fields are what `apply` needs of this row: it was looked up last, and nothing was written since. The
   * bytes of its state may be gone.
   */
  isLookedUp(row: RowName): boolean {
    const { before, isRemembered } = this;
    if (row !== this.lookedUp || this.store.writeCount !== this.lookedUpAt) return false;
    // The writer looks at what stands in front of the elements.
    if (!isRemembered && (before.type === rowType.HASH || (before.flags & headFlag.CELLS) !== 0)) return false;
    // Marks that were written earlier may have been loaded since.
    return this.state.slotMarks.of(this.slot, this.key[2] as number) === this.slotMark;
  }

  /** FOUND or ABSENT: the fields describe the row. MISS: await `fetch`, then look it up again. Throws `EngineError`. */
  lookUp(row: RowName): Lookup {
    this.writeKey(row);
    if (this.recall(row)) {
      this.resolveVersion(row);
      return lookup.FOUND;
    }
    return this.lookUpStore(row);
  }

  /** As `lookUp`, if the state will be read too: always asks the engine. */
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

  /** Whether the row is remembered; then `before` has its type and version. */
  private recall(row: RowName): boolean {
    const { before, remembered } = this;
    if (!remembered.recall(remembered.records.find(row))) return false;
    this.isRemembered = true;
    this.sequence = remembered.sequence;
    this.hasRecord = true;
    const { head } = remembered;
    before.reset();
    before.type = head.type;
    before.stamp = before.modifiedStamp = head.stamp;
    before.actor = before.modifiedActor = head.actor;
    return true;
  }

  /** Sets the fields from the record that was found, and the marks. */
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
    this.counted = this.exists && before.type !== rowType.DELETED;
    this.held = held;
    this.floor = flushMark === 0 || held.stamp > flushMark ? held : maxVersion(held, ceilingVersion(flushMark));
    this.lookedUp = row;
    this.lookedUpAt = this.store.writeCount;
    this.slotMark = slotMark;
  }

  /** Loads what a `lookUp` or `readState` of this row has missed. */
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

  /**
   * The elements of a collection in cells that a single node wrote, packed; undefined: `fetch` them. Once written as
   * a register it stays packed.
   */
  private packCells(): Uint8Array | undefined {
    const { before, key, keyLength } = this;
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
      // A walk that nobody loaded ends here.
      this.missedCells?.load().catch(() => undefined);
      this.missedCells = thrown;
      return undefined;
    }
  }

  /**
   * As `readState`, but a collection in cells becomes an empty delta, without its elements: for callers that read
   * them from this store (row-delta.ts).
   */
  readHere(): boolean {
    this.stateRead = undefined;
    if (this.isRemembered && this.lookUpStore(this.lookedUp) === lookup.MISS) return false;
    const { before } = this;
    if (!this.exists || (before.flags & headFlag.CELLS) === 0) return this.readState();
    const value = (before.bytes as Uint8Array).subarray(before.valueStart, before.valueEnd);
    const { end } = readCollectionHead(value);
    const size = value.length - end === SIZE_BYTES ? readStamp(value, end) : this.measured();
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
   * Packed size of a collection in cells that a single node wrote, whose head does not have it; undefined: `fetch` it.
   */
  private measured(): number | undefined {
    const { before, key, keyLength, memory, sizes } = this;
    const { generation } = before;
    let known = sizes.get(generation);
    if (known === undefined) {
      if (sizes.size >= MAX_SIZES) sizes.clear();
      sizes.set(generation, (known = new RangeSizes()));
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
   * As `readState`, for another node: a collection of more than `copiedAbove` bytes becomes an empty delta, since others
   * copy it in parts (row-copies.ts).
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

  /** Whether a part of the row that was looked up last stands apart from its head. */
  get hasSeparateRecords(): boolean {
    // No remembered row has such parts (LOOKED_AT).
    return this.exists && (this.before.flags & (headFlag.CELLS | headFlag.APART)) !== 0;
  }

  /** Whether the row that was looked up last has the lock of a transaction. */
  get isLocked(): boolean {
    return this.exists && this.before.lock !== undefined;
  }

  /** Whether the row that was looked up last is a collection that a delta can be applied to. */
  takesDelta(): boolean {
    const { before } = this;
    if (this.exists && !this.isRemembered && (before.flags & headFlag.CELLS) !== 0) return true;
    // Its elements stand in the head, whose bytes may be gone.
    if (this.lookUpStore(this.lookedUp) === lookup.MISS) return false;
    return this.exists && before.type > rowType.STRING && (before.flags & headFlag.APART) === 0;
  }

  /** Puts a copy of the state of the row that was looked up last into `stateRead`. False: `fetch` it. */
  readState(): boolean {
    this.stateRead = undefined;
    if (this.isRemembered && this.lookUpStore(this.lookedUp) === lookup.MISS) return false;
    if (this.flushed) this.stateRead = deletedRowState(this.held);
    if (!this.exists) return true;
    const { before, elementFound } = this;
    const { type, expiresAtMs } = before;
    const modified = { stamp: before.modifiedStamp, actor: before.modifiedActor };
    if (type === rowType.DELETED) {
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
    const siblings = (before.flags & headFlag.SIBLINGS) !== 0;
    const state = newRowState({ type, expiresAtMs, modified, siblings, lock: before.lock }, end - start);
    copyInto(state, state.length - (end - start), bytes, start, end);
    this.stateRead = state;
    return true;
  }

  /**
   * Writes this version and state of the row that was looked up last, in this turn. Returns the sequence to await.
   * `along`: another record for the same batch. `from`: how to get to the base of a delta that the row does not
   * have (row-copies.ts): changes to be made before, or the generation of other cells. Throws `EngineError` if the engine refuses the write; nothing has
   * changed then.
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
    batch.clear();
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
    const changes = state !== undefined && isLive ? this.putValue(state, from) : undefined;
    writer.end();
    if (along !== undefined) batch.put(along.key, along.value);
    this.remembered.noteOtherWrites();
    const sequence = this.store.write(batch);
    if (from?.generation !== undefined) memory?.forget(key, keyLength, from.generation);
    if ((before.flags & headFlag.CELLS) !== 0) {
      if (changes === undefined) memory?.forget(key, keyLength, before.generation);
      else memory?.committed(key, keyLength, before.generation, changes);
    }
    const at = this.remembered.records.find(this.lookedUp);
    this.remembered.remember(at, after, sequence);
    if (!isCounted) this.state.countsAll = false;
    this.state.wrote(key, 0, keyLength, this.exists ? before : undefined, after);
    return sequence;
  }

  /** Adds the value of a live row; returns the changes if they are all that its cells, which stay, have gone through. */
  private putValue(state: RowState, from: BaseSource | undefined): Changes | undefined {
    const { writer, before } = this;
    const { type, value, cells } = state;
    if (type === rowType.STRING) {
      writer.putString(value);
      return undefined;
    }
    const { count, meta, end } = readCollectionHead(value);
    if (cells === undefined) {
      if (value.length <= MAX_INLINE_BYTES) writer.putInHead(value);
      else {
        writer.putCells(this.newGeneration(), { staged: [...new PackedElements(value, end).all()] });
        writer.putInHead(headOfCells(value.subarray(0, end), value.length - end));
      }
      return undefined;
    }
    const delta = readDelta(value, end);
    const isInCells = (before.flags & headFlag.CELLS) !== 0;
    if (from?.generation !== undefined) {
      writer.putCells(from.generation, delta);
      writer.adoptCells();
    } else if (isInCells) {
      // What lies between the row's version and the base of the delta.
      for (const earlier of from?.changes ?? []) writer.putCells(before.generation, changesOf(earlier.state));
      writer.putCells(before.generation, delta);
    } else {
      // It stood in its head.
      const packed = (before.bytes as Bytes).subarray(before.valueStart, before.valueEnd);
      const base = new PackedElements(packed, readCollectionHead(packed).end);
      const staged = new Elements(new Row(0), base, count, meta, delta).merged();
      writer.putCells(this.newGeneration(), { staged });
    }
    writer.putInHead(headOfCells(value.subarray(0, end), cells.size));
    return isInCells && from === undefined ? delta : undefined;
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

/** The changes in a delta. */
function changesOf(state: Uint8Array): Changes {
  const { value } = decodeRowState(state);
  return readDelta(value, readCollectionHead(value).end);
}

/** The head value of a collection in cells: the part before the elements, and their packed size. */
function headOfCells(front: Uint8Array, size: number): Uint8Array {
  const bytes = new Uint8Array(front.length + SIZE_BYTES);
  bytes.set(front);
  writeStamp(bytes, front.length, size);
  return bytes;
}
