/**
 * Writes that are too large for one tick of the event loop, on a standalone node.
 *
 * ```
 * handler ── throws LongChange ─▶ its rows are held ─▶ slices write a new generation of cells (cells-ahead.ts)
 * handler, run again ◀── `View.made` ─────────────────── done
 *    └─▶ stages the head for those cells ─▶ commit: one small batch ─▶ the rows are released
 * ```
 *
 * While rows are held, any command that wants to change them waits (`View.lookUp` throws a `Miss`), including EXEC and
 * scripts. Readers see the old values. FLUSHALL, SWAPDB and the expiry sweep do not name rows, and do not wait. When
 * the handler runs again it finds the rows changed, discards the prepared cells and starts over.
 *
 * Invariants: a change holds all its rows at once, from the tick in which the handler read them, so it never waits for
 * one row while holding another. If SWAPDB has given it other rows, it releases its own before it waits. The prepared
 * cells are installed only if every row is unchanged and nothing was flushed.
 */

import { copyOf, latin1 } from '../../util/bytes.ts';
import type { CellsAhead } from './cells-ahead.ts';
import type { CellElements } from './element-cells.ts';
import type { Head } from '../rows/head.ts';
import { Miss } from '../rows/miss.ts';
import { databaseOfHead } from '../rows/row-key.ts';
import type { Row } from '../rows/row.ts';

/** The most elements that are changed or copied in one tick, which takes about five milliseconds on a busy machine. */
export const LONG_ELEMENTS = 1000;

/** Up to one element in this many is changed in place. For more, the whole collection is rewritten. */
const REWRITTEN_SHARE = 64;

/** Returns how many of `count` elements may be removed in one tick. `cells` is the number of cells per element. */
export function mostInPlace(count: number, cells = 1): number {
  return Math.floor(Math.max(LONG_ELEMENTS, count / REWRITTEN_SHARE) / cells);
}

/** Cells that one slice writes: one to two milliseconds. */
export const CELLS_PER_SLICE = 500;

/** Work in slices: yields a promise to wait for, or `undefined` to let others run. */
export type Slices<T> = Generator<Promise<void> | undefined, T>;

/** Writes the row's new cells. Its result is passed to the handler. The view's rows are as the handler saw them. */
export type Make = (cells: CellsAhead) => Slices<unknown>;

/**
 * Thrown by a handler that has staged nothing, and only if `view.maySpanTicks`. The dispatcher then runs the slices,
 * and the handler again.
 */
export class LongChange {
  readonly row: Row;
  readonly make: Make;

  /** `row` is the row that gets new cells. */
  constructor(row: Row, make: Make) {
    this.row = row;
    this.make = make;
  }
}

/** Takes the place of `LongChange` in a cluster, a script or an EXEC. The result stays in memory until it is staged. */
export interface LongWork {
  /**
   * Returns the result of the slices, or throws so that the handler runs again when they have ended. They must depend only on
   * the command and the view's rows, and must open their walks in the first slice. Returns undefined if the caller must do
   * the work in this tick.
   */
  resultOf<T>(view: HeldView, slices: Slices<T>): T | undefined;
  /**
   * Like `resultOf`, but also works inside a script or an EXEC, which then runs again as a whole. The slices must depend
   * only on `sources` and on `task`, which names the command and its other arguments.
   */
  resultFrom<T>(sources: readonly Row[], task: string, slices: Slices<T>): T | undefined;
}

/** The result of the slices. */
export interface Made {
  /** If `cells.begin` was never called, the row stays as it is. */
  readonly cells: CellsAhead;
  /** What `make` returned. */
  readonly answer: unknown;
}

/** Lets a long change yield between its slices. */
export interface TickHost {
  /** Resolves when other commands have run and the store accepts writes. */
  rest(): Promise<void>;
}

/** The part of the keyspace that a long change uses. */
interface HoldingKeyspace {
  /** The changes that hold rows, by the text of the rows' head keys. */
  readonly held: Map<string, LongRun>;
  /** Returns the flush marker of a physical database. */
  flushMark(database: number): number;
  /** Starts new cells for a row, in a generation that no head refers to yet. */
  cellsAhead(row: Row): CellsAhead;
  endCellsAhead(cells: CellsAhead): void;
}

/** The rows that a view has looked up: rows[0, rowCount). */
export interface HeldView {
  readonly rows: readonly Row[];
  readonly rowCount: number;
}

/** A row as it was when the change began to hold it. */
interface HeldRow {
  readonly name: string;
  readonly isLive: boolean;
  readonly stamp: number;
  readonly actor: number;
}

/** One long change in progress. */
export class LongRun {
  /** Resolves when the rows are released. */
  readonly over: Promise<void>;
  private readonly keyspace: HoldingKeyspace;
  private readonly cells: CellsAhead;
  private readonly slices: Slices<unknown>;
  private readonly held: readonly HeldRow[];
  private readonly flushMarks: ReadonlyMap<number, number>;
  private answer: unknown = undefined;
  private isDone = false;
  private release: () => void = () => {};

  /** Holds every row that the view has looked up, and takes over the view. Throws `EngineError`. */
  constructor(keyspace: HoldingKeyspace, view: HeldView, { row, make }: LongChange) {
    this.keyspace = keyspace;
    this.over = new Promise((resolve) => {
      this.release = resolve;
    });
    const rows = view.rows.slice(0, view.rowCount);
    this.cells = keyspace.cellsAhead(row);
    this.held = rows.map(heldRow);
    const databases = rows.map(({ head }) => databaseOfHead(head));
    this.flushMarks = new Map(databases.map((database) => [database, keyspace.flushMark(database)]));
    for (const { name } of this.held) keyspace.held.set(name, this);
    this.slices = make(this.cells);
  }

  /** Runs the slices, starting at once. */
  async run(host: TickHost): Promise<void> {
    const { slices, cells } = this;
    for (;;) {
      const step = slices.next();
      cells.write();
      if (step.done === true) {
        this.answer = step.value;
        this.isDone = true;
        return;
      }
      if (step.value !== undefined) await step.value;
      else await host.rest();
    }
  }

  /** Returns what was prepared for this row, or undefined if there is nothing or the held rows have changed since. */
  madeFor(view: HeldView, row: Row): Made | undefined {
    const { cells, held, flushMarks, keyspace } = this;
    if (!this.isDone || latin1(row.head, 0, row.headLength) !== latin1(cells.head)) return undefined;
    for (const [database, mark] of flushMarks) if (keyspace.flushMark(database) !== mark) return undefined;
    const now = new Map(view.rows.slice(0, view.rowCount).map((each) => [nameOf(each), each]));
    const isSame = held.every(({ name, isLive, stamp, actor }) => {
      const found = now.get(name);
      return found?.live === isLive && found.before.stamp === stamp && found.before.actor === actor;
    });
    return isSame ? { cells, answer: this.answer } : undefined;
  }

  /** Releases the rows. It may be called more than once. Cells that were not installed become garbage. */
  end(): void {
    const { keyspace, held, cells } = this;
    this.isDone = false;
    this.slices.return(undefined);
    for (const { name } of held) if (keyspace.held.get(name) === this) keyspace.held.delete(name);
    keyspace.endCellsAhead(cells);
    this.release();
  }
}

function nameOf({ head, headLength }: { head: Uint8Array; headLength: number }): string {
  return latin1(head, 0, headLength);
}

function heldRow(row: Row): HeldRow {
  const before: Head = row.before;
  return { name: nameOf(row), isLive: row.live, stamp: before.stamp, actor: before.actor };
}

/** Copies a collection that is stored in cells. */
export function* copyCells(base: CellElements, meta: Uint8Array, cells: CellsAhead): Slices<void> {
  cells.begin();
  cells.meta = copyOf(meta);
  const steps = base.everyStep();
  try {
    for (let made = 0; ;) {
      try {
        if (!steps.next()) return;
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        yield thrown.load();
        continue;
      }
      cells.add(steps.tag, steps.key, steps.value);
      if (++made % CELLS_PER_SLICE === 0) yield undefined;
    }
  } finally {
    steps.close();
  }
}
