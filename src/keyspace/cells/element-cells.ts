/**
 * The elements of a large collection, each stored as a record of its own, a cell. The key of a cell is:
 *
 * ```
 * head of the row | CELL_ELEMENT u8 | generation u64 BE | tag u8 | key of the element
 * ```
 *
 * The generation is the stamp of the commit that moved the collection into cells. So each collection that a key has
 * ever held has its own key range. A scan never meets the cells that a DEL has left behind, which are collected later
 * (cell-garbage.ts).
 *
 * A cell's value is its version (u64 stamp, u32 actor), followed by the element's value.
 */

import { type Bytes, compareBytes, copyInto, copyOf, EMPTY, latin1, Viewer } from '../../util/bytes.ts';
import { writeU32 } from '../../util/big-endian.ts';
import {
  type Batch,
  type Cursor,
  type CursorOptions,
  Found,
  lookup,
  type Snapshot,
  type Store,
} from '../../engine/store.ts';
import type { CellMemory, CellNote } from './cell-memory.ts';
import { ElementBag, MAX_BAGGED } from './element-bag.ts';
import type { Ranks } from './shifted-ranks.ts';
import { ELEMENT_HEADER } from '../rows/head.ts';
import { budget } from '../../util/budget.ts';
import { CELL_ELEMENT, writeStamp } from '../rows/row-key.ts';
import { type DroppedRange, ELEMENT } from './elements.ts';
import type { ElementBase, ElementSteps, PackedElement, TagRange } from './element-steps.ts';
import { KeyQueue, MAX_QUEUED } from './key-queue.ts';
import type { ListBlocks } from './list-blocks.ts';
import { Miss } from '../rows/miss.ts';
import { type HashedRange, ValueHashes } from './value-hashes.ts';
import { RangeSizes, rangeWithout } from './range-sizes.ts';

/** A bag is built after one draw per this many elements, since a draw without it costs a few hundred scan steps. */
const DRAWS_SHARE = 256;

/** Elements that a draw adds to a bag that is not ready: they take about as long as the draw itself. */
const HASTENED_ELEMENTS = 128;

/** Bytes of a cell's key between the head of the row and the element's. */
const CELL_PREFIX_BYTES = 10;

/** The key of an element's cell, in a new array. */
export function cellKey(
  head: Uint8Array,
  headLength: number,
  generation: number,
  tag: number,
  key: Uint8Array,
): Uint8Array {
  const cell = new Uint8Array(headLength + CELL_PREFIX_BYTES + key.length);
  writeCellPrefix(cell, head, headLength, generation, tag);
  cell.set(key, headLength + CELL_PREFIX_BYTES);
  return cell;
}

function writeCellPrefix(
  cell: Uint8Array,
  head: Uint8Array,
  headLength: number,
  generation: number,
  tag: number,
): void {
  writeCellPrefixAt(cell, 0, head, headLength, generation, tag);
}

function writeCellPrefixAt(
  cell: Uint8Array,
  at: number,
  head: Uint8Array,
  headLength: number,
  generation: number,
  tag: number,
): void {
  for (let i = 0; i < headLength; i++) cell[at + i] = head[i] as number;
  cell[at + headLength] = CELL_ELEMENT;
  writeStamp(cell, at + headLength + 1, generation);
  cell[at + headLength + CELL_PREFIX_BYTES - 1] = tag;
}

/** The collection that an element belongs to. */
export interface CellOwner {
  readonly head: Uint8Array;
  readonly headLength: number;
  readonly generation: number;
}

/** A collection, and the version with which its elements are written. */
export interface CellWriter extends CellOwner {
  readonly stamp: number;
  readonly actor: number;
}

/** Adds the cell of an element to a batch, in place. */
export function putCell(batch: Batch, writer: CellWriter, tag: number, key: Uint8Array, value: Uint8Array): void {
  const { head, headLength, generation } = writer;
  const keyLength = headLength + CELL_PREFIX_BYTES + key.length;
  const offset = batch.reservePut(keyLength, ELEMENT_HEADER + value.length);
  const { bytes } = batch;
  writeCellPrefixAt(bytes, offset, head, headLength, generation, tag);
  copyInto(bytes, offset + headLength + CELL_PREFIX_BYTES, key);
  const at = offset + keyLength;
  writeStamp(bytes, at, writer.stamp);
  writeU32(bytes, at + 8, writer.actor);
  copyInto(bytes, at + ELEMENT_HEADER, value);
}

/** Adds the deletion of an element's cell to a batch, in place. */
export function deleteCell(batch: Batch, owner: CellOwner, tag: number, key: Uint8Array): void {
  const { head, headLength, generation } = owner;
  const offset = batch.reserveDelete(headLength + CELL_PREFIX_BYTES + key.length);
  writeCellPrefixAt(batch.bytes, offset, head, headLength, generation, tag);
  copyInto(batch.bytes, offset + headLength + CELL_PREFIX_BYTES, key);
}

const NO_RANGES: readonly DroppedRange[] = [];

/** Changes of elements in cells. `dropped` is applied first, then `staged`. */
export interface CellChanges {
  /** An undefined `value` is a deletion. `stored` is false if the element was never in the store. */
  readonly staged: readonly {
    readonly tag: number;
    readonly key: Bytes;
    readonly value: Bytes | undefined;
    readonly stored?: boolean;
  }[];
  readonly dropped?: readonly DroppedRange[];
}

/** Adds changes of elements to a batch. */
export function putCellChanges(batch: Batch, writer: CellWriter, { staged, dropped = NO_RANGES }: CellChanges): void {
  const { head, headLength, generation } = writer;
  for (const { tag, lower, upper } of dropped) {
    const cell = (key: Bytes): Uint8Array => cellKey(head, headLength, generation, tag, key);
    batch.deleteRange(cell(lower), cell(upper));
  }
  for (const { tag, key, value, stored } of staged) {
    if (value !== undefined) putCell(batch, writer, tag, key, value);
    else if (stored !== false) deleteCell(batch, writer, tag, key);
  }
}

/** First key of the cells of a generation, and the first key after them. */
export function cellRange(head: Uint8Array, headLength: number, generation: number): readonly [Uint8Array, Uint8Array] {
  return [cellKey(head, headLength, generation, 0, EMPTY), cellKey(head, headLength, generation, 0xff, EMPTY)];
}

/** Tag and key of the element that a cell holds. */
function elementOfCell(cell: Uint8Array, headLength: number): { readonly tag: number; readonly key: Uint8Array } {
  const start = headLength + CELL_PREFIX_BYTES;
  return { tag: cell[start - 1] as number, key: cell.subarray(start) };
}

/** Scratch space for lookups. All collections share it, since no lookup outlasts its tick. */
let scratch = new Uint8Array(512);
const found = new Found();
const viewer = new Viewer();

/** The keys of a collection, for random draws. */
export type KeyBag = Pick<ElementBag, 'count' | 'at'>;

export class CellElements implements ElementBase {
  private readonly store: Store;
  private readonly head: Uint8Array;
  private readonly headLength: number;
  private readonly saw: (sequence: number) => void;
  private readonly memory: CellMemory | undefined;
  private readonly at: Snapshot | undefined;
  readonly generation: number;

  /**
   * `saw` is called with the sequence number of each read. head[0, headLength) must not change while the elements are
   * in use. Without a `memory`, nothing is cached. `at` is the snapshot to read.
   */
  constructor(
    store: Store,
    head: Uint8Array,
    headLength: number,
    generation: number,
    saw: (sequence: number) => void,
    memory?: CellMemory,
    at?: Snapshot,
  ) {
    this.at = at;
    this.store = store;
    this.memory = memory;
    this.head = head;
    this.headLength = headLength;
    this.generation = generation;
    this.saw = saw;
  }

  /** The row whose cells these are. */
  get name(): string {
    return latin1(this.head, 0, this.headLength);
  }

  /** Throws `Miss`. */
  find(tag: number, key: Uint8Array): Uint8Array | undefined {
    const length = this.writeCell(tag, key);
    const { store, at } = this;
    const outcome = at === undefined ? store.get(scratch, length, found) : store.getAt(at, scratch, length, found);
    if (outcome === lookup.MISS) {
      const missed = scratch.slice(0, length);
      throw new Miss(() => this.store.fetch(missed));
    }
    if (found.sequence !== 0) this.saw(found.sequence);
    return outcome === lookup.ABSENT ? undefined : viewer.view(found.bytes, found.start + ELEMENT_HEADER, found.end);
  }

  steps(tag: number, range: TagRange): ElementSteps {
    const { head, headLength, generation } = this;
    const lower = cellKey(head, headLength, generation, tag, range.lower ?? EMPTY);
    const upper =
      range.upper === undefined
        ? cellKey(head, headLength, generation, tag + 1, EMPTY)
        : cellKey(head, headLength, generation, tag, range.upper);
    // A scan may pass any record of the store, so its result depends on everything up to the last sequence number.
    this.saw(this.store.lastSequence);
    if (compareBytes(lower, upper) >= 0) return NO_STEPS;
    return new CellSteps(
      this.cursor({ lower, upper, reverse: range.reverse === true }),
      headLength + CELL_PREFIX_BYTES,
    );
  }

  private cursor(options: CursorOptions): Cursor {
    return this.store.cursor(this.at === undefined ? options : { ...options, snapshot: this.at });
  }

  /** The caller must release it. */
  snapshot(): Snapshot {
    return this.store.snapshot();
  }

  /** Returns these elements for a reader that outlasts the view, as they are in the snapshot if there is one. */
  detached(at = this.at): ElementBase {
    const { store, head, headLength, generation } = this;
    this.sawAll();
    return new CellElements(
      store,
      copyOf(head.subarray(0, headLength)),
      headLength,
      generation,
      () => {},
      undefined,
      at,
    );
  }

  /** For a read from a cache: its result may depend on any commit so far. */
  sawAll(): void {
    this.saw(this.store.lastSequence);
  }

  /** Returns this collection's caches, or undefined if it was opened without a `memory`. */
  note(): CellNote | undefined {
    return this.memory?.open(this.head, this.headLength, this.generation);
  }

  /** Caches a block of a list, and accounts for its memory. */
  keepBlock(blocks: ListBlocks, first: number, values: Uint8Array[]): void {
    const before = blocks.bytes;
    blocks.keep(first, values);
    this.memory?.grew(blocks.bytes - before);
  }

  /**
   * Returns the ranks of the elements of a tag, or undefined if they are not cached. `total` is the number of those
   * elements in the store. Throws `Miss` while the ranks are being computed.
   */
  ranks(tag: number, total: number): Ranks | undefined {
    const { memory } = this;
    const ranks = this.note()?.ranks(tag);
    if (memory === undefined || ranks === undefined) return undefined;
    if (ranks.built && ranks.total !== total) ranks.forget();
    const { bytes } = ranks;
    const walk = (range: TagRange): ElementSteps => this.steps(tag, range);
    ranks.build(walk, memory.rest, total);
    ranks.splitOne(walk);
    memory.grew(ranks.bytes - bytes);
    if (ranks.total !== total) return undefined;
    return { rankOf: (key) => ranks.rankOf(key, walk), startAt: (place, reverse) => ranks.startAt(place, reverse) };
  }

  /**
   * Returns the keys of all elements with tag ELEMENT, or undefined if they are not cached yet. `total` is their number
   * in the store. The bag is built only after `uses` calls, when the scan adds little to what those have cost.
   */
  bag(total: number, uses = total / DRAWS_SHARE): KeyBag | undefined {
    const { memory } = this;
    const note = total > MAX_BAGGED ? undefined : this.note();
    if (memory === undefined || note === undefined) return undefined;
    const { bag } = note;
    bag?.hasten(HASTENED_ELEMENTS);
    if (bag?.isReady === true) {
      if (bag.count === total) return bag;
      note.bag = undefined;
    }
    if (note.bag !== undefined || ++note.bagUses < uses) return undefined;
    note.bagUses = 0;
    const begun = new ElementBag();
    note.bag = begun;
    begun.gather(this.steps(ELEMENT, {}), memory.rest, (isDone) => {
      if (isDone) memory.grew(begun.bytes);
      else if (note.bag === begun) note.bag = undefined;
    });
    return undefined;
  }

  /**
   * Returns the queue of the keys with tag ELEMENT, starting one for future keys if necessary. Returns undefined if a
   * collection of `total` elements is too large for that. Requires: no stored key is at or above `past`.
   */
  queue(total: number, past: Uint8Array): KeyQueue | undefined {
    const note = total > MAX_QUEUED / 2 ? undefined : this.note();
    if (note === undefined || note.queue?.isSpoilt === false) return note?.queue;
    this.memory?.grew(2 * total * past.length);
    return (note.queue = new KeyQueue(past));
  }

  /** Returns the hashes of a range. They are cached, because a script may run several times before it commits. Throws `Miss`. */
  hashes(range: HashedRange): ValueHashes {
    const note = this.note();
    this.sawAll();
    if (note?.hashes?.isOf(range) === true) return note.hashes;
    const hashes = new ValueHashes(this, range);
    if (note !== undefined) note.hashes = hashes;
    this.memory?.grew(hashes.bytes);
    return hashes;
  }

  /** Packed size in bytes of the elements in a range, without those in these other ranges. Throws `Miss`. */
  bytesIn(range: DroppedRange, others: readonly DroppedRange[]): number {
    const note = this.note();
    const sizes = note === undefined ? new RangeSizes() : (note.sizes ??= new RangeSizes());
    const walk = ({ tag, lower, upper }: DroppedRange): ElementSteps => this.steps(tag, { lower, upper });
    const rest = this.memory?.rest ?? (() => Promise.resolve());
    return rangeWithout(range, others).reduce((sum, part) => sum + sizes.of(part, walk, rest), 0);
  }

  /** Every element, whatever its tag, copied. Throws `Miss`. */
  *all(): Generator<PackedElement, void> {
    const { head, headLength, generation } = this;
    const [lower, upper] = cellRange(head, headLength, generation);
    this.saw(this.store.lastSequence);
    const cursor = this.cursor({ lower, upper });
    let missed = false;
    try {
      for (let made = 0; ; made++) {
        const step = cursor.next();
        if (step === lookup.ABSENT) return;
        if (step === lookup.MISS) {
          missed = true;
          throw new Miss(() => loadRest(cursor, made));
        }
        const { tag, key } = elementOfCell(cursor.key, headLength);
        yield { tag, key: copyOf(key), value: copyOf(cursor.value.subarray(ELEMENT_HEADER)) };
      }
    } finally {
      if (!missed) cursor.close();
    }
  }

  /**
   * Returns a scan over every element, by tag and then by key. The caller must close it. With `rests`, a long run of
   * deleted elements is a `Miss` too, so that is only for a caller that goes on after a `Miss` instead of starting over.
   */
  everyStep({ rests = false } = {}): CellSteps {
    const { head, headLength, generation } = this;
    const [lower, upper] = cellRange(head, headLength, generation);
    this.saw(this.store.lastSequence);
    return new CellSteps(
      this.cursor({ lower, upper, mostPassed: rests ? MAX_PASSED : Infinity }),
      headLength + CELL_PREFIX_BYTES,
    );
  }

  private writeCell(tag: number, key: Uint8Array): number {
    const { head, headLength, generation } = this;
    const start = headLength + CELL_PREFIX_BYTES;
    const length = start + key.length;
    if (length > scratch.length) scratch = new Uint8Array(2 * length);
    writeCellPrefix(scratch, head, headLength, generation, tag);
    copyInto(scratch, start, key);
    return length;
  }
}

/** Loads the block that a scan missed after `made` steps, and reads as many steps ahead. `loadAhead` explains why. */
async function loadRest(cursor: Cursor, made: number): Promise<void> {
  try {
    await cursor.load();
    for (let ahead = 0; ahead < made; ahead++) {
      const step = cursor.next();
      if (step === lookup.ABSENT) return;
      if (step === lookup.MISS) await cursor.load();
    }
  } finally {
    cursor.close();
  }
}

/** The deleted elements that a scan which rests passes in one tick. */
const MAX_PASSED = 1_000;

/** An empty scan. */
const NO_STEPS: ElementSteps = { key: EMPTY, value: EMPTY, next: () => false, close: () => {} };

class CellSteps implements ElementSteps {
  private readonly cursor: Cursor;
  private readonly prefix: number;

  constructor(cursor: Cursor, prefix: number) {
    this.cursor = cursor;
    this.prefix = prefix;
  }

  /** The tag of the current element. */
  get tag(): number {
    return this.cursor.key[this.prefix - 1] as number;
  }

  get key(): Uint8Array {
    return this.cursor.keyFrom(this.prefix);
  }

  get value(): Uint8Array {
    return this.cursor.valueFrom(ELEMENT_HEADER);
  }

  /** After a `Miss`, await its `load` and call this again. */
  next(): boolean {
    budget.step();
    const step = this.cursor.next();
    if (step === lookup.MISS) throw new Miss(() => this.cursor.load());
    return step === lookup.FOUND;
  }

  close(): void {
    this.cursor.close();
  }
}
