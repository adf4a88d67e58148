/**
 * Protects the view of a script that is paused while other commands run. Those commands are ordered before the script:
 * they see none of its writes, and it commits last. That order is valid as long as nothing that the script has read
 * changes. So a command that might change it is stopped before it writes anything, and runs again after the script.
 */

import { fieldDeadlines } from './deadline-index.ts';
import { Miss } from './miss.ts';
import type { Row } from './row.ts';

/** Thrown at a command that conflicts with a paused script. `load` resolves when the command should try again. */
export class ScriptInTheWay extends Miss {
  override readonly awaits = 'lock';
}

export class PausedView {
  private readonly view: { readonly nowMs: number; hasSeen(row: Row): boolean };
  private readonly whenWoken: () => Promise<void>;

  constructor(view: PausedView['view'], whenWoken: () => Promise<void>) {
    this.view = view;
    this.whenWoken = whenWoken;
  }

  /**
   * Stops another view that has looked up this row, if it conflicts with the script. The script's clock is frozen, so
   * it may still extend the life of a row or field that has expired by now. No other command may see that as gone.
   */
  checkRow(row: Row, by: { readonly nowMs: number; readonly waitsForHeld: boolean }): void {
    const { view } = this;
    const fieldDueMs = row.live ? fieldDeadlines.dueMs(row.before) : 0;
    const mayBeKept = row.expired ? row.before.expiresAtMs > view.nowMs : fieldDueMs !== 0 && fieldDueMs <= by.nowMs;
    // Even a reader writes if the row has expired: it deletes the row.
    if (!mayBeKept && !((by.waitsForHeld || row.expired) && view.hasSeen(row))) return;
    // The stopped view will reuse the row object for another key.
    row.reset();
    this.stop();
  }

  /** Stops the calling command. Commands that change whole databases always call this. */
  stop(): never {
    throw new ScriptInTheWay(this.whenWoken);
  }
}
