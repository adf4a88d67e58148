/**
 * The view of a script that pauses between two of its slices, while other commands run. All of them come before the script in the order
 * of changes: they see nothing of it, and it commits last. That holds as long as nothing that it has seen changes, so a command that
 * might change it is stopped before it has written anything, and runs again when the script is over.
 */

import { Miss } from './miss.ts';
import type { Row } from './row.ts';

/** A paused script is in the way. `load` settles when it is worth asking whether it still is. */
export class ScriptInTheWay extends Miss {}

export class PausedView {
  private readonly view: { hasSeen(row: Row): boolean };
  private readonly whenWoken: () => Promise<void>;

  constructor(view: PausedView['view'], whenWoken: () => Promise<void>) {
    this.view = view;
    this.whenWoken = whenWoken;
  }

  /** Another view has looked this row up. To find it past its deadline is a change too: the script's clock stands still. */
  checkRow(row: Row, mayWrite: boolean): void {
    if (!(mayWrite || row.expired) || !this.view.hasSeen(row)) return;
    // Its view will use it for another key.
    row.reset();
    this.stop();
  }

  /** For what changes whole databases. */
  stop(): never {
    throw new ScriptInTheWay(this.whenWoken);
  }
}
