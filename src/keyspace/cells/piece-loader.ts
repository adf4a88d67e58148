/**
 * Loads the pieces of a large string (string-pieces.ts) for a handler that must read them in one tick, such as GETDEL
 * or a GET in a script.
 *
 * After a `Miss` a handler starts over, and expects its blocks in the block cache. But a string may be larger than that
 * cache. So its pieces are copied into memory in slices, and the handler's next run reads the copies.
 *
 * Invariants: every commit updates the copies (cell-memory.ts), so a string that is changed all the time can still be
 * read. While one string is loading, the copies that were read in the same tick stay, so a handler that needs several
 * strings makes progress.
 */

import { bytesText } from '../../util/bytes.ts';
import { tickEnd, type Timers } from '../../env/env.ts';
import { budget, OutOfMemory } from '../../util/budget.ts';
import { Miss } from '../rows/miss.ts';
import type { CellNote } from './cell-memory.ts';
import type { CellElements } from './element-cells.ts';
import type { ElementSteps, TagRange } from './element-steps.ts';
import { ELEMENT } from './elements.ts';
import { LoadedPieces, type LoadedRange } from './loaded-pieces.ts';

/** How long copies stay after loading. The handler may have to wait for other blocks before it runs to its end. */
const KEPT_MS = 1000;

/** Pieces copied in one tick, which takes about a millisecond. */
const SLICE_PIECES = 256;

export class PieceLoader {
  /** Without timers, as in tests of one layer, loading does not yield and copies stay. */
  private readonly timers: Timers | undefined;
  /** The notes of all strings that have copies. */
  private readonly notes = new Map<LoadedPieces, CellNote>();
  private readonly readInTick = new Set<LoadedPieces>();

  constructor(timers?: Timers) {
    this.timers = timers;
  }

  /** Returns the copies of a string, if they include the pieces [first, past). */
  loaded(cells: CellElements, first: number, past: number): LoadedPieces | undefined {
    const loaded = this.notes.size === 0 ? undefined : cells.note()?.pieces;
    if (loaded?.rangeAround(first, past)?.isDone !== true) return undefined;
    if (this.readInTick.size === 0) this.timers?.atTickEnd(() => this.readInTick.clear());
    this.readInTick.add(loaded);
    cells.sawAll();
    return loaded;
  }

  /** Starts to load the pieces [first, past), which have these `keys`. Returns the `Miss` that waits for them. */
  load(cells: CellElements, first: number, past: number, keys: TagRange): Miss {
    const note = cells.note() as CellNote;
    const loaded = (note.pieces ??= new LoadedPieces());
    this.notes.set(loaded, note);
    const { done } = loaded.rangeAround(first, past) ?? this.begin(loaded, first, past, cells.steps(ELEMENT, keys));
    for (const needed of [loaded, ...this.readInTick]) this.hold(needed, done);
    return new Miss(() => done);
  }

  private begin(loaded: LoadedPieces, first: number, past: number, steps: ElementSteps): LoadedRange {
    const done = this.copy(steps, loaded).then(
      () => {
        range.isDone = true;
      },
      (thrown: unknown) => {
        loaded.ranges.delete(range);
        throw thrown;
      },
    );
    const range: LoadedRange = { first, past, done, isDone: false };
    loaded.ranges.add(range);
    return range;
  }

  /** Rejects if a read fails, or with `OutOfMemory`. */
  private async copy(steps: ElementSteps, loaded: LoadedPieces): Promise<void> {
    try {
      for (let count = 0; ; count++) {
        if (count % SLICE_PIECES === 0) await this.rest();
        try {
          if (!steps.next()) return;
          loaded.found(steps.key, steps.value);
        } catch (thrown) {
          if (!(thrown instanceof Miss)) throw thrown;
          await thrown.load();
        }
      }
    } finally {
      steps.close();
    }
  }

  /** Lets other commands run. All copies together may be as large as the longest reply. */
  private async rest(): Promise<void> {
    if (this.timers !== undefined) await tickEnd(this.timers);
    let bytes = 0;
    for (const loaded of this.notes.keys()) bytes += loaded.bytes;
    const limit = budget.maxReplyBytes;
    if (bytes > limit) throw new OutOfMemory(`commands need more than ${bytesText(limit)} of large strings at once`);
  }

  private hold(loaded: LoadedPieces, until: Promise<void>): void {
    loaded.holds++;
    const letGo = (): void => {
      if (--loaded.holds > 0) return;
      const note = this.notes.get(loaded);
      if (note?.pieces === loaded) note.pieces = undefined;
      this.notes.delete(loaded);
    };
    until.then(() => void this.timers?.after(KEPT_MS, letGo), letGo);
  }
}
