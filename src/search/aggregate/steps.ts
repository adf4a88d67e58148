/**
 * The steps of a pipeline. Each is a generator that pulls rows from the step before it, so a pipeline does no more work
 * than its reader asks for, and a cursor is simply a suspended pipeline.
 */

import { unreachable } from '../../util/assert.ts';
import type { ByteText } from '../byte-text.ts';
import { SLICE_ROWS } from './limits.ts';
import { ENTRY_BYTES, type MemoryBudget, sizeOfRow, sizeOfValue } from './memory-budget.ts';
import type { GroupStep, LimitStep, SortStep, Step } from './plan.ts';
import type { Accumulator } from './reducers.ts';
import { RowHeap } from './row-heap.ts';
import { compareInDirection, identityOf, isList, isTrue, type ResultRow, type Value } from './value.ts';

/** `pause`: other commands should run now. `needs-matches`: the pipeline has used up its input. Steps pass both on. */
export type Signal = 'pause' | 'needs-matches';

export type Flow = Generator<ResultRow | Signal, void, undefined>;

export interface StepContext {
  readonly budget: MemoryBudget;
  /** Returns an integer from 0 up to, but not including, `bound`. */
  readonly random: (bound: number) => number;
  readonly countsAll: boolean;
}

export function runStep(step: Step, input: Flow, context: StepContext): Flow {
  switch (step.kind) {
    case 'apply':
      return keepRows(input, ({ fields }) => {
        fields.set(step.name, step.evaluate(fields));
        return true;
      });
    case 'filter':
      return keepRows(input, ({ fields }) => isTrue(step.evaluate(fields)));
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

export function* keepRows(input: Flow, keeps: (row: ResultRow) => boolean): Flow {
  for (const item of input) if (typeof item === 'string' || keeps(item)) yield item;
}

/** Passes the rows on, with a pause after each slice. */
export function* inSlices(rows: Iterable<ResultRow>): Flow {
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
    if (typeof item === 'string') yield item;
    else if (seen++ >= offset && seen <= end) yield item;
    // `LIMIT 0 0` is how clients ask for the total alone.
    if (seen >= end && count > 0 && !countsAll) return;
  }
}

function* sort({ keys, max }: SortStep, input: Flow, { budget }: StepContext): Flow {
  const heap = new RowHeap((a, b) => {
    for (const { property, isDescending } of keys) {
      const order = compareInDirection(a.fields.get(property) ?? null, b.fields.get(property) ?? null, isDescending);
      if (order !== 0) return order;
    }
    return a.stamp - b.stamp;
  });
  for (const item of input) {
    if (typeof item === 'string') yield item;
    else if (heap.size < max || heap.isBeforeLast(item)) {
      if (heap.size === max) budget.release(sizeOfRow(heap.removeLast()));
      budget.take(sizeOfRow(item));
      heap.add(item);
    }
  }
  const reversed: ResultRow[] = [];
  while (heap.size > 0) if (reversed.push(heap.removeLast()) % SLICE_ROWS === 0) yield 'pause';
  yield* inSlices(releasedFromEnd(reversed, budget));
}

/** Removes the rows one by one, so that neither the array nor the budget holds a row that has moved on. */
export function* releasedFromEnd(rows: ResultRow[], budget: MemoryBudget): Generator<ResultRow> {
  for (let row = rows.pop(); row !== undefined; row = rows.pop()) {
    budget.release(sizeOfRow(row));
    yield row;
  }
}

/** An accumulator with its closures and its empty collections. */
const ACCUMULATOR_BYTES = 10 * ENTRY_BYTES;

interface Group {
  readonly values: readonly Value[];
  readonly accumulators: readonly Accumulator[];
  stamp: number;
  bytes: number;
}

function* group(step: GroupStep, input: Flow, { budget, random }: StepContext): Flow {
  const groups = new Map<string, Group>();
  let additions = 0;
  for (const item of input) {
    if (typeof item === 'string') {
      yield item;
      continue;
    }
    for (const values of combinations(step.properties.map((property) => item.fields.get(property) ?? null))) {
      const identity = identityOf(values);
      let found = groups.get(identity);
      let bytes = 0;
      if (found === undefined) {
        found = { values, accumulators: step.reducers.map(({ start }) => start()), stamp: item.stamp, bytes: 0 };
        groups.set(identity, found);
        bytes = 3 * ENTRY_BYTES + 2 * sizeOfValue(values) + step.reducers.length * ACCUMULATOR_BYTES;
      }
      for (const accumulator of found.accumulators) bytes += accumulator.add(item, random);
      found.stamp = Math.min(found.stamp, item.stamp);
      found.bytes += bytes;
      budget.take(bytes);
      // One row with lists may belong to any number of groups.
      if (++additions % (4 * SLICE_ROWS) === 0) yield 'pause';
    }
  }
  yield* inSlices(rowsOfGroups(step, groups, budget));
}

/** A row whose property is a list belongs to one group for each element. An empty list counts as null. */
function* combinations(values: readonly Value[]): Generator<readonly Value[]> {
  const at = values.findIndex(isList);
  const list = values[at];
  if (!isList(list)) yield values;
  else for (const item of list.length === 0 ? [null] : list) yield* combinations(values.with(at, item));
}

function* rowsOfGroups(step: GroupStep, groups: Map<string, Group>, budget: MemoryBudget): Generator<ResultRow> {
  for (const [identity, { values, accumulators, stamp, bytes }] of groups) {
    const fields = new Map<ByteText, Value>();
    for (const [i, property] of step.properties.entries()) fields.set(property, values[i] ?? null);
    for (const [i, { name }] of step.reducers.entries()) fields.set(name, accumulators[i]?.result() ?? null);
    groups.delete(identity);
    budget.release(bytes);
    yield { fields, stamp };
  }
}
