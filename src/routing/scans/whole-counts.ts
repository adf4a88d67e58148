/** Presents the key counts of the whole cluster to one command, and fetches only those that its handler reads. */

import { SLOT_COUNT } from '../../schema/slot.ts';
import { CommandError } from '../../commands/errors.ts';
import { UNLISTED } from '../../commands/errors-cluster.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import type { CountedRows, RowPlace } from '../../keyspace/rows/row-counts.ts';
import type { KeyCounts, SlotCount } from '../../repl/reads/key-counts.ts';
import { hasSlot, type SlotRange } from '../../repl/replica/slot-list.ts';

export const ALL_SLOTS: readonly SlotRange[] = [{ from: 0, end: SLOT_COUNT }];

/** Each method throws `Miss` until its counts have been fetched. Requires: all calls name the same database. */
export class WholeCounts implements CountedRows {
  private readonly counts: KeyCounts;
  /**
   * Returns the slots that the command covers. Those after the count are decisive, because this node may take over the
   * slots of a failed master while it waits for that master.
   */
  private readonly covered: () => readonly SlotRange[];
  private sum: number | undefined = undefined;
  /** The fetched counts. Once `hasAll` is set, the slots ascend and the missing ones are empty. */
  private bySlot = new Map<number, number>();
  private hasAll = false;

  constructor(counts: KeyCounts, covered: () => readonly SlotRange[]) {
    this.counts = counts;
    this.covered = covered;
  }

  total(database: number): number {
    if (this.sum !== undefined) return this.sum;
    throw new Miss(async () => {
      const slots = this.covered();
      this.sum = answered(await this.counts.total(slots, database));
      if (!isSame(slots, this.covered())) await this.fetchAll(database);
    });
  }

  inSlot(database: number, slot: number): number {
    const known = this.bySlot.get(slot);
    if (known !== undefined || this.hasAll) return known ?? 0;
    // A command that reads a second slot, such as CLUSTER SLOT-STATS, may read them all.
    if (this.bySlot.size > 0) throw new Miss(() => this.fetchAll(database));
    throw new Miss(async () => {
      const [counted] = await this.fetch([{ from: slot, end: slot + 1 }], database);
      this.bySlot.set(slot, counted?.count ?? 0);
    });
  }

  slotOfRow(database: number, index: number): RowPlace {
    if (!this.hasAll) throw new Miss(() => this.fetchAll(database));
    let row = index;
    for (const [slot, count] of this.bySlot) {
      if (row < count) return { slot, row };
      row -= count;
    }
    return { slot: 0, row: 0 };
  }

  private async fetchAll(database: number): Promise<void> {
    const all = await this.fetch(ALL_SLOTS, database);
    this.bySlot = new Map(all.map(({ slot, count }) => [slot, count]));
    this.hasAll = true;
    this.sum = all.reduce((sum, { count }) => sum + count, 0);
  }

  private async fetch(slots: readonly SlotRange[], database: number): Promise<SlotCount[]> {
    const counted = answered(await this.counts.bySlot(slots, database));
    const covered = this.covered();
    return counted.filter(({ slot }) => hasSlot(covered, slot));
  }
}

function answered<T>(answer: T | undefined): T {
  if (answer === undefined) throw new CommandError(UNLISTED);
  return answer;
}

function isSame(a: readonly SlotRange[], b: readonly SlotRange[]): boolean {
  return a.length === b.length && a.every(({ from, end }, i) => from === b[i]?.from && end === b[i].end);
}
