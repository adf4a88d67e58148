/** A running aggregation. It does no I/O: its driver supplies pages of matches when it asks for them. */

import { assert } from '../../util/assert.ts';
import { aggregationLimitBytes, MemoryBudget, sizeOfPage, sizeOfRow } from './memory-budget.ts';
import type { Aggregation } from './plan.ts';
import { ColumnPage } from './column-page.ts';
import type { Flow, Signal } from './flow.ts';
import { group } from './group.ts';
import { keepRows, runStep } from './steps.ts';
import type { ResultRow } from './value.ts';
import { Pacer } from '../../util/budget.ts';
import { SLICE_ROWS } from './limits.ts';

export type MatchPage = readonly ResultRow[] | ColumnPage;

export interface Results {
  /** The rows that were counted for these results, before SORTBY's MAX and LIMIT. It is at least their number. */
  readonly total: number;
  readonly rows: readonly ResultRow[];
  /** Whether the pipeline has ended. As in Redis, results that have the size that was asked for never say so. */
  readonly isLast: boolean;
}

export class Pipeline {
  private readonly memory: MemoryBudget;
  private readonly pacer = new Pacer();
  private readonly output: Flow;
  private page: MatchPage | undefined = undefined;
  private needsPage = false;
  private hasEnded = false;
  private readonly ready: ResultRow[] = [];
  private counted = 0;

  /** `random` returns an integer from 0 up to, but not including, its argument. */
  constructor(
    { steps, countsAll }: Pick<Aggregation, 'steps' | 'countsAll'>,
    random: (bound: number) => number,
    limitBytes = aggregationLimitBytes(),
  ) {
    this.memory = new MemoryBudget(limitBytes);
    const context = { memory: this.memory, pacer: this.pacer, random, countsAll };
    const countedAt = steps.findLastIndex(({ kind }) => kind === 'group' || kind === 'filter') + 1;
    const [first] = steps;
    const isGrouped = first?.kind === 'group';
    let flow = isGrouped
      ? group(
          first,
          this.matches<ResultRow | ColumnPage>((page) => this.whole(page)),
          context,
        )
      : this.matches((page) => this.oneByOne(page.rows()));
    for (const step of steps.slice(Number(isGrouped), countedAt)) flow = runStep(step, flow, context);
    flow = keepRows(flow, context, () => ++this.counted > 0);
    for (const step of steps.slice(countedAt)) flow = runStep(step, flow, context);
    this.output = flow;
  }

  /** The estimated memory that it holds. */
  get usedBytes(): number {
    return this.memory.usedBytes;
  }

  /**
   * Works until `count` rows are ready or the pipeline has ended, and then returns `ready`. If it returns a signal, the
   * driver obeys that and calls again. Throws `SearchError`, after which the pipeline is unusable.
   */
  advance(count: number): Signal | 'ready' {
    this.pacer.resume();
    while (this.ready.length < count && !this.hasEnded) {
      const { done, value } = this.output.next();
      if (done === true) this.hasEnded = true;
      else if (typeof value === 'string') return value;
      else {
        this.memory.take(sizeOfRow(value));
        this.ready.push(value);
      }
    }
    return 'ready';
  }

  /** Answers `needs-matches` with further rows, or with undefined if there are no more. */
  supply(page: MatchPage | undefined): void {
    assert(this.needsPage, 'a pipeline must be given only the pages that it asks for');
    this.needsPage = false;
    this.page = page;
  }

  /** Removes up to `count` rows that are ready. */
  take(count: number): Results {
    const rows = this.ready.splice(0, count);
    for (const row of rows) this.memory.release(sizeOfRow(row));
    const total = Math.max(this.counted, rows.length);
    this.counted = 0;
    return { total, rows, isLast: this.hasEnded && this.ready.length === 0 };
  }

  private *matches<Item>(ofColumns: (page: ColumnPage) => Flow<Item>): Flow<Item | ResultRow> {
    for (;;) {
      this.needsPage = true;
      yield 'needs-matches';
      if (this.page === undefined) return;
      const flow = this.page instanceof ColumnPage ? ofColumns(this.page) : this.oneByOne([...this.page]);
      this.page = undefined;
      yield* flow;
    }
  }

  private *whole(page: ColumnPage): Flow<ColumnPage> {
    const bytes = sizeOfPage(page);
    this.memory.take(bytes);
    yield page;
    this.memory.release(bytes);
  }

  /** Empties the array, so that it holds no row that has moved on. */
  private *oneByOne(rows: ResultRow[]): Flow {
    const { length } = rows.reverse();
    const share = Math.ceil(rows.reduce((sum, row) => sum + sizeOfRow(row), 0) / Math.max(length, 1));
    this.memory.take(share * length);
    for (let row = rows.pop(); row !== undefined; row = rows.pop()) {
      // A step that keeps the row counts it again.
      this.memory.release(share);
      yield row;
      if ((length - rows.length) % SLICE_ROWS === 0) yield 'pause';
    }
  }
}
