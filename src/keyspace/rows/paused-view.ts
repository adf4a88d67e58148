/**
 * The view of a script that pauses between two of its slices, while other commands run. All of them come before the script in the order
 * of changes: they see nothing of it, and it commits last. That holds as long as nothing that it has seen changes, so a command that
 * might change it is stopped before it has written anything, and runs again when the script is over.
 */

import { fieldDeadlines } from './deadline-index.ts';
import { Miss } from './miss.ts';
import type { Row } from './row.ts';

/** A paused script is in the way. `load` settles when it is worth asking whether it still is. */
export class ScriptInTheWay extends Miss {}

export class PausedView {
  private readonly view: { readonly nowMs: number; hasSeen(row: Row): boolean };
  private readonly whenWoken: () => Promise<void>;

  constructor(view: PausedView['view'], whenWoken: () => Promise<void>) {
    this.view = view;
    this.whenWoken = whenWoken;
  }

  /**
   * Another view has looked this row up. The script's clock stands still: it may yet keep a row or a field that is past its deadline
   * by now, so nobody may find that gone.
   */
  checkRow(row: Row, by: { readonly nowMs: number; readonly waitsForHeld: boolean }): void {
    const { view } = this;
    const fieldDueMs = row.live ? fieldDeadlines.dueMs(row.before) : 0;
    const mayBeKept = row.expired ? row.before.expiresAtMs > view.nowMs : fieldDueMs !== 0 && fieldDueMs <= by.nowMs;
    // A reader ends what has expired.
    if (!mayBeKept && !((by.waitsForHeld || row.expired) && view.hasSeen(row))) return;
    // Its view will use it for another key.
    row.reset();
    this.stop();
  }

  /** For what changes whole databases. */
  stop(): never {
    throw new ScriptInTheWay(this.whenWoken);
  }
}
