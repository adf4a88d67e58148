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
import { compareInDirection, identityOf, isList, isTrue, type ResultRow, type Value, compareValues } from './value.ts';
import { budget, type Pacer, work } from '../../util/budget.ts';
import { cost } from '../limits.ts';
import { Heap } from '../../util/heap.ts';

/** `pause`: other commands should run now. `needs-matches`: the pipeline has used up its input. Steps pass both on. */
export type Signal = 'pause' | 'needs-matches';

export type Flow = Generator<ResultRow | Signal, void, undefined>;

export interface StepContext {
  readonly memory: MemoryBudget;
  /** Any step pauses when it is due. The pipeline resumes it. */
  readonly pacer: Pacer;
  /** Returns an integer from 0 up to, but not including, `bound`. */
  readonly random: (bound: number) => number;
  readonly countsAll: boolean;
}

const LARGE_VALUE_BYTES = 4096;

export function runStep(step: Step, input: Flow, context: StepContext): Flow {
  switch (step.kind) {
    case 'apply':
      return keepRows(input, context, (row) => {
        const value = budget.within(work.STEP, row.fields, step.evaluate);
        row.fields.set(step.name, value);
        // A row that is on its way is not counted, but many steps could make it larger than the heap.
        if (sizeOfValue(value) > LARGE_VALUE_BYTES) context.memory.check(sizeOfRow(row));
        return true;
      });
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

/** An accumulator with its closures and its empty collections. */
const ACCUMULATOR_BYTES = 10 * ENTRY_BYTES;

interface Group {
  readonly values: readonly Value[];
  readonly accumulators: readonly Accumulator[];
  stamp: number;
  bytes: number;
}

/** Groups are found by their only value, or else by the identity of their values. */
type Groups = Map<Value, Group>;

function* group(step: GroupStep, input: Flow, { memory, pacer, random }: StepContext): Flow {
  const groups: Groups = new Map();
  let row: ResultRow;
  const valueOf = (property: ByteText): Value => row.fields.get(property) ?? null;
  const addRow = (accumulator: Accumulator): number => accumulator.add(row, random);
  for (const item of input) {
    if (typeof item === 'string') {
      yield item;
      continue;
    }
    row = item;
    const own = step.properties.map(valueOf);
    // One row with lists may belong to any number of groups.
    const all = own.some(isList) ? combinations(own) : undefined;
    for (let values = all === undefined ? own : all.next().value; values !== undefined; values = all?.next().value) {
      const found = groupOf(step, groups, values, memory);
      if (item.stamp < found.stamp) found.stamp = item.stamp;
      for (let i = 0; i < found.accumulators.length; i++) {
        budget.spend(cost.VALUE);
        const grown = budget.within(work.STEP, found.accumulators[i] as Accumulator, addRow);
        found.bytes += grown;
        memory.take(grown);
        if (pacer.isDue) yield 'pause';
      }
      if (pacer.isDue) yield 'pause';
    }
  }
  yield* rowsOfGroups(step, groups, memory, pacer);
}

function groupOf({ reducers }: GroupStep, groups: Groups, values: readonly Value[], memory: MemoryBudget): Group {
  const identity = values.length === 1 ? (values[0] as Value) : budget.within(work.STEP, values, identityOf);
  budget.spend(cost.WORD + (typeof identity === 'string' ? identity.length * cost.READ_BYTE : 0));
  let found = groups.get(identity);
  if (found === undefined) {
    const bytes = 3 * ENTRY_BYTES + 2 * sizeOfValue(values) + reducers.length * ACCUMULATOR_BYTES;
    budget.spend((2 + reducers.length) * cost.TERM);
    memory.take(bytes);
    groups.set(
      identity,
      (found = { values, accumulators: reducers.map(({ start }) => start()), stamp: Infinity, bytes }),
    );
  }
  return found;
}

/** A row whose property is a list belongs to one group for each element. An empty list counts as null. */
function* combinations(values: readonly Value[]): Generator<readonly Value[], undefined> {
  budget.spend(cost.VALUE + values.length * cost.FOLDED_BYTE);
  const at = values.findIndex(isList);
  const list = values[at];
  if (!isList(list)) yield values;
  else for (const item of list.length === 0 ? [null] : list) yield* combinations(values.with(at, item));
}

function* rowsOfGroups(step: GroupStep, groups: Groups, memory: MemoryBudget, pacer: Pacer): Flow {
  // Rows come in an order that differs from node to node, but a client that pages through the groups needs one order.
  const ordered = new Heap<Group>((a, b) => a.stamp - b.stamp || compareValues(a.values, b.values));
  for (const each of groups.values()) {
    ordered.push(each);
    budget.spend(cost.VALUE);
    if (pacer.isDue) yield 'pause';
  }
  groups.clear();
  for (let next = ordered.pop(); next !== undefined; next = ordered.pop()) {
    const { values, accumulators, stamp, bytes } = next;
    const fields = new Map<ByteText, Value>();
    for (const [i, property] of step.properties.entries()) fields.set(property, values[i] ?? null);
    for (const [i, { name }] of step.reducers.entries()) {
      fields.set(name, accumulators[i]?.result() ?? null);
      if (pacer.isDue) yield 'pause';
    }
    memory.release(bytes);
    budget.spend((fields.size + 8) * cost.VALUE);
    yield { fields, stamp };
    if (pacer.isDue) yield 'pause';
  }
}
