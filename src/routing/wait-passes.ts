/**
 * Lets a push wait for the pass in which the waiters of its key are tried (cluster-waits.ts). A waiter that moves its
 * element to another list is such a push itself, and the first push waits for it too.
 *
 * Invariant: a push waits only for moves that have been made after it, so lists that feed each other form no cycle.
 */

import type { Env } from '../env/env.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';

/** The push has been stored, so a waiter that cannot be served must not hold its reply back for long. */
const MAX_WAIT_MS = 1_000;

interface Pass {
  /** Resolves when the next pass has begun, if one is due. */
  readonly ended: Promise<void>;
  readonly moves: Promise<void>[];
}

export class WaitPasses {
  private readonly passes = new Map<RowName, Pass>();
  private readonly timers: Env['timers'];

  constructor(timers: Env['timers']) {
    this.timers = timers;
  }

  /** Notes a pass. `ended` is called after it, and may begin the next. */
  begin(row: RowName, tries: Promise<void>, ended: () => void): void {
    const end = (): void => {
      this.passes.delete(row);
      ended();
    };
    this.passes.set(row, { ended: tries.finally(end), moves: [] });
  }

  /** Resolves when the row's present pass is over. */
  async over(row: RowName): Promise<void> {
    await this.passes.get(row)?.ended;
  }

  /** A waiter of this row has woken others, which are served when the promise resolves. */
  moved(row: RowName, served: Promise<void>): void {
    this.passes.get(row)?.moves.push(served);
  }

  /** Calls `wake` for each row, and resolves when the pass that this causes is over. */
  after(rows: readonly RowName[], wake: (row: RowName) => void): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.timers.after(MAX_WAIT_MS, resolve);
      void Promise.all(rows.map((row) => this.afterPass(row, wake))).then(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  private async afterPass(row: RowName, wake: (row: RowName) => void): Promise<void> {
    // A pass that is under way may have looked before the push.
    let left = this.passes.has(row) ? 2 : 1;
    wake(row);
    const moves: Promise<void>[] = [];
    for (let pass = this.passes.get(row); pass !== undefined && left-- > 0; pass = this.passes.get(row)) {
      const earlier = pass.moves.length;
      await pass.ended;
      for (const move of pass.moves.slice(earlier)) moves.push(move);
    }
    await Promise.all(moves);
  }
}
