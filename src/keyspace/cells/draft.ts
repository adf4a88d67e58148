/**
 * Lets a long change edit a collection step by step with ordinary handlers. The first step that changes something copies
 * the collection into the new cells, and each further step is written there at once. So the memory does not grow with the
 * change, and a command that changes nothing copies nothing.
 */

import { copyOf, pooledCopy } from '../../util/bytes.ts';
import type { RowType } from '../rows/head.ts';
import { lastingElements } from '../rows/lasting-row.ts';
import { Miss } from '../rows/miss.ts';
import { KEEP_DEADLINE, type Row } from '../rows/row.ts';
import type { View } from '../rows/view.ts';
import type { CellsAhead } from './cells-ahead.ts';
import { scanAll } from './element-scan.ts';
import type { Elements, StagedElement } from './elements.ts';
import { copyCells, LongChange, type Slices } from './long-change.ts';

/** The most items of one step, each of which looks up and changes a few cells. */
const STEP_ITEMS = 128;

/** What the steps have done, as far as keyspace events depend on it. */
interface Traces {
  /** One change of each kind. */
  readonly changes: Map<number, StagedElement>;
  readonly lostFields: Uint8Array[];
  readonly affectedFields: Uint8Array[];
}

interface Drafted<T> {
  readonly answer: T;
  readonly type: RowType;
  readonly traces: Traces;
}

/** Stages the finished draft of a row, and returns what its work has returned. */
export type Install<T> = () => T;

/**
 * Returns undefined if the caller must change the row itself, in this tick. `work` must use the row only inside the steps
 * of the draft, and must leave its deadline alone. Throws `LongChange`, `Miss`.
 */
export function draftOf<T>(
  view: View,
  row: Row,
  isLong: () => boolean,
  work: (draft: Draft) => Slices<T>,
): Install<T> | undefined {
  if (!view.maySpanTicks) return undefined;
  const made = view.made(row);
  if (made !== undefined) return () => install(view, row, made.cells, made.answer as Drafted<T>);
  if (!isLong()) return undefined;
  const make = function* (cells: CellsAhead): Slices<Drafted<T>> {
    const draft = new Draft(view, row, cells);
    return { answer: yield* work(draft), type: draft.type, traces: draft.traces };
  };
  throw new LongChange(row, make, { visits: Infinity });
}

function install<T>(view: View, row: Row, cells: CellsAhead, { answer, type, traces }: Drafted<T>): T {
  if (!cells.isBegun) return answer;
  view.setWritten(row, type, cells, KEEP_DEADLINE);
  row.changesAhead = [...traces.changes.values()];
  row.lostFields = traces.lostFields.concat(row.lostFields ?? []);
  row.affectedFields = traces.affectedFields.concat(row.affectedFields ?? []);
  return answer;
}

export class Draft {
  type: RowType;
  readonly traces: Traces = { changes: new Map(), lostFields: [], affectedFields: [] };
  private readonly view: View;
  private readonly row: Row;
  private readonly cells: CellsAhead;
  private readonly original: Elements | undefined;
  private isLive: boolean;
  /** A step starts over after each miss, so it shrinks while the cells are on disk. */
  private items = STEP_ITEMS;
  private itemsInSlice = 0;

  /** Requires: the view is the long change's own. */
  constructor(view: View, row: Row, cells: CellsAhead) {
    this.view = view;
    this.row = row;
    this.cells = cells;
    this.type = row.storedType;
    this.isLive = row.live;
    this.original = row.live ? view.elements(row) : undefined;
    view.maySpanTicks = false;
  }

  /** Calls `run` on the view, for up to so many items. It may be called again, so it must have no other effect. */
  *step<T>(run: (items: number) => T): Slices<T> {
    const { row } = this;
    for (;;) {
      const { items } = this;
      const stagedBefore = this.show();
      const { changes } = row;
      let result: T;
      try {
        result = run(items);
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        this.items = Math.ceil(items / 4);
        yield thrown.load();
        continue;
      }
      if (row.changes !== changes) yield* this.keep(stagedBefore);
      this.items = Math.min(2 * items, STEP_ITEMS);
      if ((this.itemsInSlice += items) < STEP_ITEMS) return result;
      this.itemsInSlice = 0;
      yield undefined;
      return result;
    }
  }

  /** Makes the row what the steps so far have made it. Returns the number of changes that earlier commands had staged. */
  private show(): number {
    const { view, row, cells, original } = this;
    row.lostFields = row.affectedFields = row.emptied = undefined;
    if (!this.isLive) view.remove(row);
    else if (cells.isBegun) view.setWritten(row, this.type, cells, KEEP_DEADLINE);
    else {
      view.create(row, this.type, KEEP_DEADLINE);
      row.elements = lastingElements(row, original as Elements);
    }
    return row.elements?.staged.length ?? 0;
  }

  private *keep(stagedBefore: number): Slices<void> {
    const { view, row, cells } = this;
    const { elements } = row;
    this.trace(elements?.staged.slice(stagedBefore) ?? []);
    this.isLive = row.live;
    if (elements === undefined) {
      cells.begin();
      cells.clear();
      view.keyspace.cells.forget(cells.head, cells.headLength, cells.generation);
      return;
    }
    this.type = row.storedType;
    if (cells.isBegun) {
      cells.change(elements);
      view.keyspace.cells.committed(cells.head, cells.headLength, cells.generation, elements);
      cells.meta = copyOf(elements.meta);
    } else yield* copyCells(scanAll(elements), elements.meta, cells);
    cells.count = elements.count;
    cells.write();
  }

  private trace(staged: readonly StagedElement[]): void {
    const { row, traces } = this;
    for (const key of row.lostFields ?? []) traces.lostFields.push(pooledCopy(key));
    for (const key of row.affectedFields ?? []) traces.affectedFields.push(pooledCopy(key));
    for (const { tag, key, value, stored } of staged) {
      const kind = 4 * tag + 2 * Number(value === undefined) + Number(stored);
      if (!traces.changes.has(kind))
        traces.changes.set(kind, { tag, key: copyOf(key), value: value && copyOf(value), stored });
    }
  }
}
