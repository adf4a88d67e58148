/**
 * Writes the cells of a collection over several ticks, ahead of the head that will refer to them. They have their own
 * generation, so they are invisible until a commit installs them by writing one head. Their garbage record
 * (cell-garbage.ts) is written first and removed by that commit, so the leftovers of a crash or an abandoned write are
 * collected.
 */

import { EMPTY } from '../../util/bytes.ts';
import type { Batch, Store } from '../../engine/store.ts';
import type { Version } from '../versions/version.ts';
import { garbageKey } from './cell-garbage.ts';
import { CellElements, type CellWriter, putCell } from './element-cells.ts';
import { ELEMENT } from './elements.ts';
import type { ElementSteps } from './element-steps.ts';

/** A batch of this size is written without waiting for the end of the slice. */
const BATCH_BYTES = 256 * 1024;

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

  /** Returns a scan over the cells written so far for a tag, in key order. The caller must close it. */
  walk(tag: number): ElementSteps {
    const { store, head, headLength, generation } = this;
    return new CellElements(store, head, headLength, generation, () => {}).steps(tag, {});
  }

  /** Writes what was added since the last call. It is called at the end of each slice. Throws `EngineError`. */
  write(): void {
    if (this.batch.count === 0) return;
    this.store.write(this.batch);
    this.batch.clear();
  }
}
