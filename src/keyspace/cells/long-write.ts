/**
 * Runs the long changes of one request, and keeps their results for its next run (docs/design/long-writes.md). The request
 * may be a single command, a script or an EXEC, on a standalone node or in a transaction of a cluster.
 *
 * ```
 * handler throws LongChange ─▶ it runs again on a view of its own ─▶ the request gets a Miss, while the slices run
 * the request runs again ─▶ the handler finds the result, if it has the same arguments and the same rows
 * ```
 *
 * The rows should not change meanwhile. In a cluster, locks see to that. A standalone node *holds* them: a lookup of a held
 * row for writing is a `Miss` that lasts until they are released. FLUSHALL, SWAPDB and expiry name no rows and do not wait.
 *
 * Invariants:
 * - A result is used only if its rows are as the slices saw them, and nothing may have deleted its cells.
 * - A request releases all its rows before it waits for another's, so there is no deadlock.
 * - `end` makes garbage of all cells that no head refers to by then.
 */

import { budget } from '../../util/budget.ts';
import { compareRanges } from '../../util/bytes.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import type { Keyspace } from '../rows/keyspace.ts';
import { describeRow } from '../rows/lasting-row.ts';
import { Miss } from '../rows/miss.ts';
import type { Row } from '../rows/row.ts';
import type { Ranges } from '../rows/row-prefetch.ts';
import { headText } from '../rows/seen-rows.ts';
import type { View } from '../rows/view.ts';
import type { Version } from '../versions/version.ts';
import type { CellsAhead } from './cells-ahead.ts';
import { LongChange, type Made, type Slices, type TickHost } from './long-change.ts';
import type { LongCall, LongHost } from './long-host.ts';

/**
 * A script that writes the time into a key gives its long change other input at each run. After this many results that
 * were of no use, the request does its work in one tick.
 */
const MAX_WASTED = 2;

/** Each result costs a further run of the whole script or EXEC. */
const MAX_RESULTS = 16;

/** Slices between two measurements of the heap. */
const CHECK_SLICES = 16;

export interface LongWriteOptions extends TickHost {
  readonly keyspace: Keyspace;
  /** In a cluster, returns the version under which a row is locked. Without it, the write holds its rows itself. */
  readonly lockedAt?: (row: string) => Version;
}

interface Result {
  readonly row: string;
  readonly args: Ranges;
  readonly input: string;
  readonly cells: CellsAhead;
  /** Undefined while the slices run. */
  outcome: PromiseSettledResult<unknown> | undefined;
  /** The last run of the request that has used it. */
  usedIn: number;
}

export class LongWrite implements LongHost<View> {
  private readonly options: LongWriteOptions;
  private results: Result[] = [];
  private held: string[] = [];
  private waiters: (() => void)[] = [];
  private wasted = 0;
  /** Whether a handler is being called on its own view. */
  private isForked = false;

  constructor(options: LongWriteOptions) {
    this.options = options;
  }

  get isHolding(): boolean {
    return this.held.length > 0;
  }

  madeFor(view: View, row: Row): Made | undefined {
    if (this.results.length === 0) return undefined;
    const name = headText(row);
    const input = this.inputOf(view);
    const result = this.results.find(
      (each) => each.row === name && each.input === input && areEqual(each.args, view.args as Ranges),
    );
    if (result?.outcome === undefined) return undefined;
    if (!this.isForked) result.usedIn = view.runs;
    if (result.outcome.status === 'rejected') throw result.outcome.reason;
    return { cells: result.cells, answer: result.outcome.value };
  }

  take(view: View, _change: LongChange, callOf: () => LongCall<View>): void {
    this.dropUnused(view);
    const input = this.wasted < MAX_WASTED && this.results.length < MAX_RESULTS ? this.inputOf(view) : undefined;
    if (input === undefined) return;
    const call = callOf();
    const own = view.fork(call.args);
    const change = this.changeOn(own, call);
    if (change === undefined) return;
    const { keyspace, lockedAt } = this.options;
    const row = headText(change.row);
    const cells = keyspace.cellsAhead(change.row, lockedAt?.(row));
    const result: Result = { row, args: call.args, input, cells, outcome: undefined, usedIn: -1 };
    this.results.push(result);
    if (lockedAt === undefined) for (const each of own.commandRows()) this.hold(headText(each));
    const ended = Promise.allSettled([this.run(change.make(cells), result)]).then(([outcome]) => {
      const thrown: unknown = outcome.status === 'rejected' ? outcome.reason : undefined;
      // The other replicas can store a result that this node has no room for.
      if (lockedAt !== undefined && isStorageError(thrown)) this.wasted = MAX_WASTED;
      else if (thrown instanceof Miss) return thrown.load();
      else result.outcome = outcome;
      return undefined;
    });
    throw new Miss(() => ended, 'work');
  }

  /** Resolves when the rows that the request holds now are released. */
  whenReleased(): Promise<void> {
    return this.held.length === 0 ? Promise.resolve() : new Promise((resolve) => this.waiters.push(resolve));
  }

  /** Lets others write the rows. The results are kept, since the rows may stay as they are. */
  release(): void {
    const { held, waiters } = this;
    if (held.length === 0) return;
    this.held = [];
    this.waiters = [];
    for (const name of held) this.options.keyspace.held.delete(name);
    for (const goOn of waiters) goOn();
  }

  /** Called when the request has committed, or never will. */
  end(): void {
    this.release();
    for (const { cells } of this.results) this.options.keyspace.endCellsAhead(cells);
    this.results = [];
  }

  private hold(name: string): void {
    const { held } = this.options.keyspace;
    // A script may have read the row before another request began to hold it.
    if (held.has(name)) return;
    held.set(name, this);
    this.held.push(name);
  }

  /** A run asks for new slices only after it has passed all earlier long changes, so it has no use for the others. */
  private dropUnused({ runs }: View): void {
    const unused = this.results.filter(({ usedIn }) => usedIn !== runs);
    if (unused.length === 0) return;
    this.wasted++;
    this.results = this.results.filter(({ usedIn }) => usedIn === runs);
    for (const { cells } of unused) this.options.keyspace.endCellsAhead(cells);
  }

  /** Returns undefined if a result could not be recognized, or would be flushed by the view's own commit. */
  private inputOf(view: View): string | undefined {
    if (view.flushes.size > 0 || view.databases !== undefined) return undefined;
    const parts: string[] = [];
    for (const row of view.commandRows()) {
      const text = describeRow(row);
      if (text === undefined) return undefined;
      parts.push(`${row.headLength}:${headText(row)} ${this.options.keyspace.losses(row.head)} ${text.length}:${text}`);
    }
    return parts.sort().join();
  }

  private changeOn(own: View, call: LongCall<View>): LongChange | undefined {
    this.isForked = true;
    try {
      call.run(own);
      own.closeStreams();
      return undefined;
    } catch (thrown) {
      if (thrown instanceof LongChange) return thrown;
      throw thrown;
    } finally {
      this.isForked = false;
    }
  }

  /** The first slice runs during this call. */
  private async run(slices: Slices<unknown>, result: Result): Promise<unknown> {
    try {
      for (let count = 1; this.results.includes(result); count++) {
        if (count % CHECK_SLICES === 0) budget.check();
        const step = slices.next();
        result.cells.endSlice();
        if (step.done === true) return step.value;
        await (step.value ?? this.options.rest());
      }
      return undefined;
    } finally {
      slices.return(undefined);
    }
  }
}

function areEqual(a: Ranges, b: Ranges): boolean {
  if (a.count !== b.count) return false;
  for (let i = 0; i < a.count; i++) {
    const [start, end] = [a.starts[i] as number, a.ends[i] as number];
    const [from, to] = [b.starts[i] as number, b.ends[i] as number];
    // Copies of a very long request share its buffer.
    if (a.bytes === b.bytes && start === from && end === to) continue;
    if (end - start !== to - from || compareRanges(a.bytes, start, end, b.bytes, from, to) !== 0) return false;
  }
  return true;
}
