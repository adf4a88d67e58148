/**
 * The steps of a pipeline. Each is a generator that pulls rows from the step before it, so a pipeline does no more work
 * than its reader asks for, and a cursor is simply a suspended pipeline.
 */

import { unreachable } from '../../util/assert.ts';
import type { Flow, StepContext } from './flow.ts';
import { group } from './group.ts';
import { SLICE_ROWS } from './limits.ts';
import { type MemoryBudget, sizeOfRow, sizeOfValue } from './memory-budget.ts';
import type { ApplyStep, LimitStep, SortStep, Step } from './plan.ts';
import { RowHeap } from './row-heap.ts';
import { compareInDirection, isTrue, type ResultRow } from './value.ts';
import { budget, work } from '../../util/budget.ts';
import { cost } from '../query/limits.ts';

const LARGE_VALUE_BYTES = 4096;

export function runStep(step: Step, input: Flow, context: StepContext): Flow {
  switch (step.kind) {
    case 'apply':
      return apply(step, input, context);
    case 'filter':
      return keepRows(input, context, ({ fields }) => isTrue(budget.within(work.STEP, fields, step.evaluate)));
    case 'group':
      return group(step, input, context);
    case 'sort':
      return sort(step, input, context);
    case 'limit':
      return limit(step, input, context);
    default:
      return unreachable(step);
  }
}

export function* keepRows(input: Flow, { pacer }: StepContext, keeps: (row: ResultRow) => boolean): Flow {
  for (const item of input) {
    budget.spend(cost.VALUE);
    if (typeof item !== 'string' && pacer.isDue) yield 'pause';
    if (typeof item === 'string' || keeps(item)) yield item;
  }
}

function* apply({ name, evaluate }: ApplyStep, input: Flow, { memory, pacer }: StepContext): Flow {
  for (const item of input) {
    budget.spend(cost.VALUE);
    if (typeof item !== 'string') {
      if (pacer.isDue) yield 'pause';
      // A variable of this generator would keep the value alive, uncounted, after a later step has replaced it.
      item.fields.set(name, budget.within(work.STEP, item.fields, evaluate));
      // Measuring a long list takes about half as long as making it, and neither can yield.
      if (pacer.isDue) yield 'pause';
      // A row that is on its way is not counted, but many steps could make it larger than the heap.
      if (sizeOfValue(item.fields.get(name) ?? null) > LARGE_VALUE_BYTES) memory.check(sizeOfRow(item));
    }
    yield item;
  }
}

/** Passes the rows on, with a pause after each slice. */
function* inSlices(rows: Iterable<ResultRow>): Flow {
  let count = 0;
  for (const row of rows) {
    yield row;
    if (++count % SLICE_ROWS === 0) yield 'pause';
  }
}

function* limit({ offset, count }: LimitStep, input: Flow, { countsAll }: StepContext): Flow {
  const end = offset + count;
  let seen = 0;
  for (const item of input) {
    budget.spend(cost.VALUE);
    if (typeof item === 'string') yield item;
    else if (seen++ >= offset && seen <= end) yield item;
    // `LIMIT 0 0` is how clients ask for the total alone.
    if (seen >= end && count > 0 && !countsAll) return;
  }
}

function* sort({ keys, max }: SortStep, input: Flow, { memory, pacer }: StepContext): Flow {
  const heap = new RowHeap((a, b) => {
    for (const { property, isDescending } of keys) {
      const order = compareInDirection(a.fields.get(property) ?? null, b.fields.get(property) ?? null, isDescending);
      if (order !== 0) return order;
    }
    return a.stamp - b.stamp;
  });
  const offer = (row: ResultRow): void => {
    if (heap.size >= max && !heap.isBeforeLast(row)) return;
    if (heap.size === max) memory.release(sizeOfRow(heap.removeLast()));
    memory.take(sizeOfRow(row));
    heap.add(row);
  };
  const removeLast = (): ResultRow => heap.removeLast();
  for (const item of input) {
    if (typeof item === 'string') yield item;
    else budget.within(work.STEP, item, offer);
    if (pacer.isDue) yield 'pause';
  }
  const reversed: ResultRow[] = [];
  while (heap.size > 0) if (reversed.push(budget.atOnce(removeLast)) % SLICE_ROWS === 0 || pacer.isDue) yield 'pause';
  yield* inSlices(releasedFromEnd(reversed, memory));
}

/** Removes the rows one by one, so that neither the array nor the budget holds a row that has moved on. */
function* releasedFromEnd(rows: ResultRow[], memory: MemoryBudget): Generator<ResultRow> {
  for (let row = rows.pop(); row !== undefined; row = rows.pop()) {
    memory.release(sizeOfRow(row));
    yield row;
  }
}
