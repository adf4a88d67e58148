/** The step GROUPBY. It takes single rows, and whole pages of columns. */

import { budget, type Pacer, work } from '../../util/budget.ts';
import { Heap } from '../../util/heap.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { type Column, valueAt } from '../query/column.ts';
import { cost } from '../query/limits.ts';
import { ColumnPage, PageRow } from './column-page.ts';
import type { Flow, StepContext } from './flow.ts';
import { ENTRY_BYTES, type MemoryBudget, sizeOfValue } from './memory-budget.ts';
import type { GroupStep } from './plan.ts';
import type { Accumulator } from './reducers.ts';
import { compareValues, identityOf, isList, type ResultRow, type Value } from './value.ts';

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

export function* group(step: GroupStep, input: Flow<ResultRow | ColumnPage>, context: StepContext): Flow {
  const { memory, pacer, random } = context;
  const groups: Groups = new Map();
  let row: ResultRow;
  const valueOf = (property: ByteText): Value => row.fields.get(property) ?? null;
  const addRow = (accumulator: Accumulator): number => accumulator.add(row, random);
  for (const item of input) {
    if (typeof item === 'string') {
      yield item;
      continue;
    }
    if (item instanceof ColumnPage) {
      yield* addPage(step, groups, item, context);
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

/** Finds the group of every row, and then runs one reducer at a time. V8 optimizes the loops better outside a generator. */
function* addPage(step: GroupStep, groups: Groups, page: ColumnPage, context: StepContext): Flow {
  const { pacer } = context;
  const { length } = page.stamps;
  const ofRows: Group[] = [];
  while (ofRows.length < length) {
    findGroups(step, groups, page, ofRows, context);
    if (pacer.isDue) yield 'pause';
  }
  for (const reducer of step.reducers.keys()) {
    for (const row = new PageRow(page); row.place < length;) {
      budget.atOnce(() => reduce(reducer, row, ofRows, context));
      if (pacer.isDue) yield 'pause';
    }
  }
}

/** Appends the groups of further rows to `ofRows`, until the slice is over. Rows with the same code need one lookup. */
function findGroups(
  step: GroupStep,
  groups: Groups,
  page: ColumnPage,
  ofRows: Group[],
  { memory, pacer }: StepContext,
): void {
  const { stamps } = page;
  const columns = step.properties.map((property) => page.column(property));
  const values = columns.map((): Value => null);
  const codes = columns.length === 1 && !(columns[0] instanceof Float64Array) ? columns[0]?.codes : undefined;
  const ofCodes: (Group | undefined)[] = [];
  for (let place = ofRows.length; place < stamps.length && !pacer.isDue; place++) {
    const code = codes?.[place];
    let found = code === undefined ? undefined : ofCodes[code];
    budget.spend(cost.POSITION);
    if (found === undefined) {
      for (let i = 0; i < columns.length; i++) values[i] = valueAt(columns[i] as Column, place) ?? null;
      found = groupOf(step, groups, values, memory);
      if (code !== undefined) ofCodes[code] = found;
    }
    if ((stamps[place] as number) < found.stamp) found.stamp = stamps[place] as number;
    ofRows.push(found);
  }
}

/** Gives further rows to one accumulator of their groups, until the slice is over. */
function reduce(reducer: number, row: PageRow, ofRows: readonly Group[], { memory, pacer, random }: StepContext): void {
  for (; row.place < ofRows.length && !pacer.isDue; row.place++) {
    const found = ofRows[row.place] as Group;
    budget.spend(cost.VALUE);
    const grown = (found.accumulators[reducer] as Accumulator).add(row, random);
    found.bytes += grown;
    memory.take(grown);
  }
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
      (found = { values: values.slice(), accumulators: reducers.map(({ start }) => start()), stamp: Infinity, bytes }),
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
