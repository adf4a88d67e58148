/**
 * The cells of a collection as they were at one moment, for a read that runs later or takes several ticks.
 *
 * The shared caches (cell-memory.ts) describe the present. Once the collection has changed, the snapshot derives its
 * ranks from the present ones and the changes since (cell-trail.ts), and keeps any other cache for itself.
 */

import type { Snapshot, Store } from '../../engine/store.ts';
import { type CellMemory, CellNote } from './cell-memory.ts';
import type { CellTrail } from './cell-trail.ts';
import { CellElements } from './element-cells.ts';
import { type Ranks, shiftedRanks } from './shifted-ranks.ts';

export interface SnapshotCellsOptions {
  readonly store: Store;
  readonly memory: CellMemory;
  readonly head: Uint8Array;
  readonly generation: number;
  isGone(): boolean;
}

const IGNORE = (): void => undefined;

/** It must be released. */
export class SnapshotCells extends CellElements {
  private readonly options: SnapshotCellsOptions;
  private readonly pinned: Snapshot;
  private readonly trail: CellTrail;
  private readonly position: number;
  private ownNote: CellNote | undefined = undefined;
  private holders = 1;

  constructor(options: SnapshotCellsOptions) {
    const { store, memory, head, generation } = options;
    const pinned = store.snapshot();
    super(store, head, head.length, generation, IGNORE, memory, pinned);
    this.options = options;
    this.pinned = pinned;
    this.trail = memory.openTrail(head, generation);
    this.position = this.trail.position;
  }

  /**
   * Whether what was read may be wrong, because the row was flushed or its slot has left this node. The trail does not
   * show either, and compaction drops flushed rows whatever the snapshots.
   */
  get isGone(): boolean {
    return this.options.isGone();
  }

  /** Keeps these cells readable until the result is released too. */
  override snapshot(): Snapshot {
    this.holders++;
    let isHeld = true;
    const release = (): void => {
      if (isHeld) this.release();
      isHeld = false;
    };
    return { sequence: this.pinned.sequence, release };
  }

  release(): void {
    if (--this.holders > 0) return;
    this.pinned.release();
    this.options.memory.closeTrail(this.trail, this.generation);
  }

  override note(): CellNote | undefined {
    const isPresent = this.holders > 0 && this.trail.position === this.position;
    return isPresent ? super.note() : (this.ownNote ??= new CellNote(this.options.head));
  }

  override ranks(tag: number, total: number): Ranks | undefined {
    const shifts = this.trail.backTo(this.position, tag);
    if (shifts === undefined || this.trail.position === this.position) return super.ranks(tag, total);
    const { store, memory, head, generation } = this.options;
    const present = new CellElements(store, head, head.length, generation, IGNORE, memory);
    return shiftedRanks(shifts, total, (now) => present.ranks(tag, now));
  }
}
