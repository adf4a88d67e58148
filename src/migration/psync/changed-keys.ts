/** Merges the entries of the change logs, so that a key which has changed many times is read once. It does no I/O. */

import { type ChangeEntry, entryKind } from '../../features/change-feed/log/change-entry.ts';
import { FUNCTIONS_ROW } from '../../features/change-feed/log/row-details.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { keyText } from '../../keyspace/rows/row-key.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { bytesOf } from '../../util/bytes.ts';

/** No further entries are fetched once those in memory take about this much. */
const MAX_BYTES = 16 * 2 ** 20;
const ITEM_BYTES = 100;

const ELEMENT_TAG = String.fromCharCode(ELEMENT);

export interface ChangedKey {
  /** A physical database. */
  readonly database: number;
  readonly key: string;
  readonly row: RowName;
  readonly type: number;
  readonly since: number;
  /** Undefined if the whole key must be read. */
  cells: Set<string> | undefined;
  postponed: readonly string[];
}

export class ChangedKeys {
  haveFunctionsChanged = false;
  private readonly byRow = new Map<RowName, ChangedKey>();
  private bytes = 0;

  get isFull(): boolean {
    return this.bytes >= MAX_BYTES;
  }

  get keys(): ChangedKey[] {
    return [...this.byRow.values()];
  }

  /** Requires: the entries come in the order of their positions, as far as the members' clocks agree. */
  add({ kind, row, type, position, elements }: ChangeEntry): void {
    if (kind === entryKind.MARKERS || kind === entryKind.FLUSH) return;
    if (row === FUNCTIONS_ROW) {
      this.haveFunctionsChanged = true;
      return;
    }
    let changed = this.byRow.get(row);
    if (changed === undefined) {
      const key = keyText(bytesOf(row), row.length);
      changed = { database: row.charCodeAt(2), key, row, type, since: position, cells: new Set(), postponed: [] };
      this.byRow.set(row, changed);
      this.bytes += 4 * ITEM_BYTES + 2 * row.length;
    }
    if (type !== changed.type || (kind !== entryKind.ELEMENTS && kind !== entryKind.DETAILS)) changed.cells = undefined;
    const { cells } = changed;
    if (cells === undefined) return;
    for (const element of elements) {
      const cell = kind === entryKind.ELEMENTS ? ELEMENT_TAG + element : element;
      if (!cells.has(cell)) this.bytes += ITEM_BYTES + cell.length;
      cells.add(cell);
    }
  }

  /** Takes over cells that the last round could not send. Requires: no entry has been added. */
  postpone(key: ChangedKey, cells: readonly string[]): void {
    const postponed = [...(this.byRow.get(key.row)?.postponed ?? []), ...cells];
    this.byRow.set(key.row, { ...key, cells: new Set(postponed), postponed });
  }
}
