/**
 * Makes readers see a client's pipelined fast-path writes in order (coordinator/fast-path.ts).
 *
 * Suppose that this node proposes write A and then write B of one pipeline. Another replica may have stored both while
 * this node has not stored A yet. A reader that sees B could then miss A, but only by asking a majority that includes
 * this node. This node therefore *hides* the row of A: quorum reads, lists and counts wait here until A is decided.
 */

import { assert } from '../../util/assert.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { type Chained, RowTable } from '../register/row-table.ts';

export class HiddenRow implements Chained<HiddenRow> {
  readonly row: RowName;
  chain = 0;
  behind: HiddenRow | undefined = undefined;
  waiting: (() => void)[] | undefined = undefined;

  constructor(row: RowName) {
    this.row = row;
  }
}

export class HiddenRows {
  private readonly rows = new RowTable<HiddenRow>();
  private readonly bySlot = new Uint32Array(SLOT_COUNT);
  private count = 0;

  hide(row: RowName): HiddenRow {
    const hidden = new HiddenRow(row);
    this.rows.insert(hidden);
    this.countIn(slotOfRow(row), 1);
    return hidden;
  }

  /**
   * Makes the row visible again, and runs the reads that waited for it. Must be called once for each result of `hide`.
   */
  show(hidden: HiddenRow): void {
    assert(this.bySlot[slotOfRow(hidden.row)] !== 0, 'a hidden row must be shown only once');
    this.rows.delete(hidden);
    this.countIn(slotOfRow(hidden.row), -1);
    if (hidden.waiting !== undefined) for (const run of hidden.waiting) run();
  }

  hasAnyIn(slot: number): boolean {
    return this.count > 0 && this.bySlot[slot] !== 0;
  }

  has(row: RowName): boolean {
    return this.hasAnyIn(slotOfRow(row)) && this.rows.get(row) !== undefined;
  }

  /** Calls `run` when the row is no longer hidden. Requires: it is hidden now. */
  whenShown(row: RowName, run: () => void): void {
    ((this.rows.get(row) as HiddenRow).waiting ??= []).push(run);
  }

  /** Resolves when all rows that are hidden now are visible again. Returns undefined if no row is hidden. */
  whenAllShown(): Promise<void> | undefined {
    let left = this.count;
    if (left === 0) return undefined;
    return new Promise((resolve) => {
      const shown = (): void => {
        if (--left === 0) resolve();
      };
      for (const hidden of this.rows.values()) (hidden.waiting ??= []).push(shown);
    });
  }

  private countIn(slot: number, change: number): void {
    this.bySlot[slot] = (this.bySlot[slot] as number) + change;
    this.count += change;
  }
}
