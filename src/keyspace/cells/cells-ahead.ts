/**
 * Cells written before the head that names them: the elements of a collection that is made over several turns. They
 * stand under a generation of their own, so nobody meets them until a commit installs them by writing one head. Their
 * garbage record (cell-garbage.ts) is written first and removed by that commit, so what a crash or an abandoned
 * change leaves behind is collected.
 */

import { EMPTY } from '../../util/bytes.ts';
import type { Batch, Store } from '../../engine/store.ts';
import type { Version } from '../versions/version.ts';
import { garbageKey } from './cell-garbage.ts';
import { CellElements, type CellWriter, putCell } from './element-cells.ts';
import { ELEMENT } from './elements.ts';
import type { ElementSteps } from './element-steps.ts';

/** Bytes of cells after which a batch is written although its slice goes on. */
const BATCH_BYTES = 256 * 1024;

export class CellsAhead implements CellWriter {
  readonly head: Uint8Array;
  readonly headLength: number;
  readonly generation: number;
  /** Of the cells: that of their version, or the generation, which no commit has; those that follow have later ones. */
  readonly stamp: number;
  readonly actor: number;
  /** Elements with tag ELEMENT so far. */
  count = 0;
  /** The collection's meta bytes, copied. */
  meta: Uint8Array = EMPTY;
  /** The row is to have these elements, even if there are none. */
  isBegun = false;
  private readonly store: Store;
  private readonly batch: Batch;

  /**
   * `head`: of the row, copied by the caller. `generation`: a stamp that was given to nobody else. `version`: of the
   * elements, if another node has them already: compaction drops what is older than a flush mark.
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

  /** A walk over what was written, by key within a tag. Must be closed. */
  walk(tag: number): ElementSteps {
    const { store, head, headLength, generation } = this;
    return new CellElements(store, head, headLength, generation, () => {}).steps(tag, {});
  }

  /** Writes what was added since the last call: at the end of each slice. Throws `EngineError`. */
  write(): void {
    if (this.batch.count === 0) return;
    this.store.write(this.batch);
    this.batch.clear();
  }
}
