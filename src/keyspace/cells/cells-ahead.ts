/**
 * Writes the cells of a collection over several ticks, ahead of the head that will refer to them. They have their own
 * generation, so they are invisible until a commit installs them by writing one head. Their garbage record
 * (cell-garbage.ts) is written first and removed by that commit, so the leftovers of a crash or an abandoned write are
 * collected.
 */

import { EMPTY } from '../../util/bytes.ts';
import type { Batch, Store } from '../../engine/store.ts';
import type { Version } from '../versions/version.ts';
import { DELETED_ONE_BY_ONE, garbageKey, garbageValue } from './cell-garbage.ts';
import {
  type CellChanges,
  CellElements,
  cellRange,
  type CellWriter,
  putCell,
  putCellChanges,
} from './element-cells.ts';
import { ELEMENT } from './elements.ts';
import type { ElementSteps } from './element-steps.ts';

/** A batch of this size is written without waiting for the end of the slice. */
const BATCH_BYTES = 256 * 1024;

/** A slice of large elements ends after this many bytes. */
const SLICE_BYTES = 1024 * 1024;

export class CellsAhead implements CellWriter {
  readonly head: Uint8Array;
  readonly headLength: number;
  readonly generation: number;
  /**
   * The stamp that the cells carry: that of the given version, or else the generation. Later commits have higher
   * stamps.
   */
  readonly stamp: number;
  readonly actor: number;
  /** Elements with tag ELEMENT so far. */
  count = 0;
  /** The collection's meta bytes, copied. */
  meta: Uint8Array = EMPTY;
  /** Whether the row is to get these elements, even if there are none. */
  isBegun = false;
  private readonly store: Store;
  private readonly batch: Batch;
  private sliceBytes = 0;
  /** Whether the garbage record says that the cells are many, so that one range delete removes them. */
  private isKnownLarge = false;

  /**
   * `head` is the row's head key, which the caller has copied. `generation` is a fresh stamp. `version` is the version
   * of elements that are copied from another node. It matters because compaction drops cells older than a flush marker.
   */
  constructor(options: { store: Store; head: Uint8Array; generation: number; actor: number; version?: Version }) {
    const { generation, actor, version = { stamp: generation, actor } } = options;
    this.store = options.store;
    this.batch = options.store.newBatch();
    this.head = options.head;
    this.headLength = options.head.length;
    this.generation = generation;
    this.stamp = version.stamp;
    this.actor = version.actor;
  }

  /** Returns cells that store nothing, for slices that are only tried. Real generations are timestamps. */
  static discarding(store: Store): CellsAhead {
    return new CellsAhead({ store, head: EMPTY, generation: 0, actor: 0 });
  }

  get isDiscarding(): boolean {
    return this.generation === 0;
  }

  get isSliceFull(): boolean {
    return this.sliceBytes >= SLICE_BYTES;
  }

  begin(): void {
    if (this.isBegun) return;
    this.isBegun = true;
    this.batch.put(garbageKey(this.generation, this.head, this.headLength), EMPTY);
  }

  /** Adds an element, which is copied. It replaces one with the same key, but counts again. Throws `EngineError`. */
  add(tag: number, key: Uint8Array, value: Uint8Array): void {
    this.begin();
    putCell(this.batch, this, tag, key, value);
    if (tag === ELEMENT) this.count++;
    if (this.batch.byteLength > BATCH_BYTES) this.write();
  }

  /** Changes the cells that were written so far. The caller keeps `count` up to date. Throws `EngineError`. */
  change(changes: CellChanges): void {
    putCellChanges(this.batch, this, changes);
    this.write();
  }

  /** Deletes all cells. Throws `EngineError`. */
  clear(): void {
    const [lower, upper] = cellRange(this.head, this.headLength, this.generation);
    this.batch.deleteRange(lower, upper);
    this.write();
    this.count = 0;
    this.meta = EMPTY;
  }

  /** Returns a scan over the cells written so far for a tag, in key order. The caller must close it. */
  walk(tag: number): ElementSteps {
    const { store, head, headLength, generation } = this;
    return new CellElements(store, head, headLength, generation, () => {}).steps(tag, {});
  }

  /** Writes what was added since the last call. Throws `EngineError`. */
  write(): void {
    if (this.batch.count === 0) return;
    if (this.count > DELETED_ONE_BY_ONE && !this.isKnownLarge) {
      this.isKnownLarge = true;
      this.batch.put(garbageKey(this.generation, this.head, this.headLength), garbageValue(this.count));
    }
    if (!this.isDiscarding) this.store.write(this.batch);
    this.sliceBytes += this.batch.byteLength;
    this.batch.clear();
  }

  /** Throws `EngineError`. */
  endSlice(): void {
    this.write();
    this.sliceBytes = 0;
  }
}
