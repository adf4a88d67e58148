/** Builds a whole vector set from an RDB value, level by level, which is much faster than inserting its elements. */

import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import type { RdbReader } from '../../rdb/reader.ts';
import { readVectorElement, readVectorHeader, type VectorElement, type VectorSetHeader } from './rdb-form.ts';
import { budget, Pacer } from '../../util/budget.ts';
import { EMPTY, equalBytes, latin1 } from '../../util/bytes.ts';
import { memberKey } from '../collections/member-key.ts';
import type { Sliced } from '../sliced.ts';
import { centroidOf, Clustering, type Point } from './clustering.ts';
import {
  areApart,
  ATTRIBUTES,
  BRANCH,
  branchOf,
  type Child,
  ENTRY,
  entryKey,
  Layout,
  NAME,
  PARENT,
  PROJECTION,
  SIZE,
  u32,
} from './layout.ts';
import { hadamardMatrix } from './projection.ts';
import { numbersIn } from './space.ts';

/** The work of reading or writing an element, besides that of its bytes. */
const ELEMENT_COST = 8_000;

/** The elements of an empty collection, or cells that are written ahead. */
type Target = Pick<Elements, 'add' | 'meta'>;

interface Entry extends Point {
  readonly name: Uint8Array;
  readonly bytes: Uint8Array;
}

/** Like `buildVectorSet`, for an encoded value after its first byte. Throws `DamagedError`. */
export function restoreVectorSet(from: RdbReader, target: Target): Sliced<boolean> {
  const { header, count } = readVectorHeader(from);
  function* elements(): Generator<VectorElement> {
    for (let left = count; left > 0; left--) yield readVectorElement(from, header, left === 1);
  }
  return buildVectorSet(header, elements(), target);
}

/** Returns false if there are no elements, or two with the same name. */
export function* buildVectorSet(
  { shape, projection }: VectorSetHeader,
  elements: Iterable<VectorElement>,
  target: Target,
): Sliced<boolean> {
  const layout = new Layout(shape);
  const pacer = new Pacer();
  const names = new Set<string>();
  const entries: Entry[] = [];
  for (const element of elements) {
    const { name, attributes } = element;
    if (names.add(latin1(name)).size === entries.length) return false;
    const bytes = layout.entry(element);
    entries.push({ name, bytes, vector: numbersIn(bytes) });
    target.add(ELEMENT, memberKey(name), EMPTY);
    if (attributes !== undefined) layout.withAttributes++;
    if (attributes !== undefined && areApart(attributes)) target.add(ATTRIBUTES, name, attributes);
    budget.spend(ELEMENT_COST + bytes.length + (attributes?.length ?? 0));
    if (pacer.isDue) yield* pacer.rest(undefined);
  }
  if (entries.length === 0) return false;
  if (!equalBytes(projection, yield* hadamardMatrix(shape))) target.add(PROJECTION, EMPTY, projection);
  let level = yield* writeLeaves(layout, entries, target);
  for (; level.length > 1; layout.height++) level = yield* writeBranches(layout, level, target);
  layout.root = (level[0] as Child).id;
  layout.added = entries.length;
  target.meta = layout.encode();
  return true;
}

function* writeLeaves(layout: Layout, entries: readonly Entry[], target: Target): Sliced<Child[]> {
  const leaves: Child[] = [];
  for (const group of yield* new Clustering(layout.space).groups(entries, layout.leafCapacity)) {
    const id = layout.newId();
    target.add(SIZE, u32(id), u32(group.length));
    for (const { name, bytes } of group) {
      target.add(NAME, name, u32(id));
      target.add(ENTRY, entryKey(id, name), bytes);
    }
    leaves.push(layout.child(id, centroidOf(layout.space, group)));
    yield undefined;
  }
  return leaves;
}

function* writeBranches(layout: Layout, children: readonly Child[], target: Target): Sliced<Child[]> {
  const branches: Child[] = [];
  for (const group of yield* new Clustering(layout.centroids).groups(children, layout.branchCapacity)) {
    const id = layout.newId();
    target.add(BRANCH, u32(id), branchOf(group));
    for (const child of group) target.add(PARENT, u32(child.id), u32(id));
    branches.push(layout.child(id, centroidOf(layout.centroids, group)));
    yield undefined;
  }
  return branches;
}
