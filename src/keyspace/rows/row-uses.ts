/**
 * Records which rows each handler uses. Several runs may share a view, as in an EXEC, and the run of a script has several
 * commands. Both are numbered by one counter, and a row remembers the last command that has looked it up.
 */

import type { Row } from './row.ts';

/** A longer list is not kept for the next command. */
const MAX_KEPT_ROWS = 256;

export class RowUses {
  /** rows[0, count) are the rows of the present run, in the order of their first lookups. */
  readonly rows: Row[] = [];
  count = 0;
  /** How many of the present command's rows existed when it looked them up, and how many did not. */
  hits = 0;
  misses = 0;
  /** Called once with each row of the present command. */
  onRow: ((row: Row) => void) | undefined = undefined;
  /** What stands for the present run. Undefined if no command of a client uses the view. */
  owner: object | undefined = undefined;
  private run = 1;
  private command = 1;

  /** Requires: no row has been looked up since it was reset. */
  clear(): void {
    if (this.rows.length > MAX_KEPT_ROWS) this.rows.length = 0;
    this.run = this.command = 1;
    this.count = this.hits = this.misses = 0;
    this.onRow = this.owner = undefined;
  }

  /** Does nothing for a run that is resumed. */
  beginRun(owner: object): void {
    if (owner === this.owner) return;
    this.owner = owner;
    this.run = ++this.command;
    this.count = 0;
  }

  beginCommand(): void {
    this.command++;
    this.hits = this.misses = 0;
  }

  note(row: Row): void {
    if (row.usedBy === this.command) return;
    if (row.usedBy < this.run) {
      row.changesBefore = row.changes;
      row.typeBefore = row.type;
      this.rows[this.count++] = row;
    }
    row.usedBy = this.command;
    if (row.live) this.hits++;
    else this.misses++;
    this.onRow?.(row);
  }

  ofCommand(): Row[] {
    return this.rows.slice(0, this.count).filter(({ usedBy }) => usedBy === this.command);
  }

  forgetUnchanged(): void {
    const { rows, count } = this;
    this.count = 0;
    for (let i = 0; i < count; i++) if ((rows[i] as Row).dirty) rows[this.count++] = rows[i] as Row;
  }
}
