/**
 * Runs the operations whose work can far exceed the size of their sketch. A long one moves to the worker thread
 * (keyspace/rows/offload.ts), which gets a packed copy of the sketch and returns the elements that have changed.
 */

import { packCollection, PackedElements, readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { Elements } from '../../keyspace/cells/elements.ts';
import { type Job, offload } from '../../keyspace/rows/offload.ts';
import { budget, OverBudget, work } from '../../util/budget.ts';
import { compareBytes, EMPTY } from '../../util/bytes.ts';
import type { Args } from '../args.ts';
import type { Context } from '../command.ts';
import { CuckooFilter } from './cuckoo-filter.ts';
import { HeavyKeeper } from './heavy-keeper.ts';
import { PIECE_COST } from './sparse-bytes.ts';
import { mergeCost, StoredDigest } from './stored-digest.ts';

export const SKETCH_TASK = 'sketch';

/** A sketch with more pieces stays on the event loop, since copying it would take too long as well. */
const MAX_COPIED_PIECES = 2 ** 18;

type Items = readonly Uint8Array[];

function onFilter<T>(elements: Elements, use: (filter: CuckooFilter) => T): T {
  const filter = new CuckooFilter(elements);
  const result = use(filter);
  filter.save();
  return result;
}

/** Each operation stages its changes at its end, so that it can be abandoned before. */
const OPERATIONS = {
  findInFilter: (elements: Elements, items: Items) =>
    onFilter(elements, (filter) => items.map((item) => filter.has(item))),
  /** These two return 1 for each item that was added, 0 for one that was there, and -1 for one without room. */
  addToFilter: (elements: Elements, items: Items): number[] =>
    onFilter(elements, (filter) => items.map((item) => (filter.add(item) ? 1 : -1))),
  addNewToFilter: (elements: Elements, items: Items): number[] =>
    onFilter(elements, (filter) => items.map((item) => (filter.has(item) ? 0 : filter.add(item) ? 1 : -1))),
  compactFilter: (elements: Elements) => onFilter(elements, (filter) => filter.compact(true)),
  /** Returns the item that each has expelled. */
  addToTopK(elements: Elements, items: Items, increments?: readonly number[]) {
    const keeper = new HeavyKeeper(elements);
    const expelled = items.map((item, i) => keeper.add(item, increments?.[i] ?? 1) ?? null);
    keeper.save();
    return expelled;
  },
  /** The items are packed digests. */
  mergeDigests(elements: Elements, items: Items): void {
    const sources = items.map((item) => new StoredDigest(unpack(item)));
    budget.spend(mergeCost(sources));
    new StoredDigest(elements).addAll(sources.map((source) => source.centroids()));
  },
};

type Name = keyof typeof OPERATIONS;
type ResultOf<N extends Name> = ReturnType<(typeof OPERATIONS)[N]>;

export interface Operation<N extends Name> {
  readonly name: N;
  readonly items: Items;
  /** Whether the items are the values of other keys, and not arguments. */
  readonly areStored?: boolean;
  readonly increments?: readonly number[];
}

interface JobValue {
  readonly result: unknown;
  /** Two packed collections. The first also has the new meta bytes. */
  readonly changes?: { readonly put: Uint8Array; readonly deleted: Uint8Array };
}

/** Runs an operation on the sketch of argument 1, and stages its changes. Throws `Miss`. */
export function operate<N extends Name>(
  elements: Elements,
  operation: Operation<N>,
  args: Args,
  { isOfScript }: Context,
): ResultOf<N> {
  const { name, items, increments } = operation;
  const here = (): ResultOf<N> => OPERATIONS[name](elements, items, increments) as ResultOf<N>;
  if (!offload.hasThread || elements.count > MAX_COPIED_PIECES) return here();
  try {
    // Moving pays only once the work exceeds that of copying the sketch.
    return budget.within(work.STEP + elements.count * PIECE_COST, undefined, here);
  } catch (thrown) {
    if (!(thrown instanceof OverBudget)) throw thrown;
  }
  return offload.compute({
    key: () => args.text(1),
    isOfScript,
    here,
    job: () => ({
      task: SKETCH_TASK,
      settings: JSON.stringify({ name, increments }),
      inputs: [...items, elements.packed()],
      requestInputs: operation.areStored === true ? 0 : items.length,
    }),
    revive: (value) => stage(elements, value as JobValue) as ResultOf<N>,
  });
}

function stage(elements: Elements, { result, changes }: JobValue): unknown {
  if (changes === undefined) return result;
  putAll(elements, unpack(changes.put));
  for (const { tag, key } of unpack(changes.deleted).merged()) elements.delete(tag, key);
  return result;
}

/** Sets the elements and the meta bytes that `from` has. */
export function putAll(elements: Elements, from: Elements): void {
  for (const { tag, key, value } of from.merged()) elements.set(tag, key, value);
  elements.meta = from.meta;
}

export function unpack(
  packed: Uint8Array,
  row = { dirty: false, changes: 0, replaced: false, isSeen: false },
): Elements {
  const { count, meta, end } = readCollectionHead(packed);
  return new Elements(row, new PackedElements(packed, end), count, meta);
}

/** The worker thread's side of `operate`. */
export function runSketchJob({ settings, inputs }: Job): JobValue {
  const { name, increments } = JSON.parse(settings) as Omit<Operation<Name>, 'items'>;
  const row = { dirty: false, changes: 0, replaced: false, isSeen: false };
  const elements = unpack(inputs.at(-1) as Uint8Array, row);
  const result = OPERATIONS[name](elements, inputs.slice(0, -1) as Items, increments);
  if (!row.dirty) return { result };
  const staged = elements.staged.toSorted((a, b) => a.tag - b.tag || compareBytes(a.key, b.key));
  const pack = (isDeleted: boolean): Uint8Array => {
    const chosen = staged.filter(({ value }) => (value === undefined) === isDeleted);
    return packCollection(
      0,
      elements.meta,
      chosen.map(({ tag, key, value = EMPTY }) => ({ tag, key, value })),
    );
  };
  return { result, changes: { put: pack(false), deleted: pack(true) } };
}
