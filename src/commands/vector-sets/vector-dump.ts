/** Turns a vector set into an RDB value. The result depends only on its content, and not on the shape of its tree. */

import type { Elements } from '../../keyspace/cells/elements.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { modulePart } from '../../rdb/foreign.ts';
import { type VectorElement, type VectorSetValue, writeVectorElement, writeVectorHeader } from './rdb-form.ts';
import { budget, Pacer } from '../../util/budget.ts';
import { copyOf, EMPTY, latin1 } from '../../util/bytes.ts';
import { readAtOnce, readSnapshot, whenLoaded } from '../collections/collection-snapshot.ts';
import { eachStepSliced } from '../collections/collection-steps.ts';
import type { SlicedPayload } from '../keys/rdb-payload.ts';
import { inOneGo, type Sliced } from '../sliced.ts';
import { withGraph } from './graph.ts';
import { ENTRY, ID_BYTES, type Layout, NAME, PROJECTION } from './layout.ts';
import { hadamardMatrix } from './projection.ts';
import { VectorSet } from './vector-set-row.ts';

/** The work of copying or encoding an element, besides that of its bytes. */
const ELEMENT_COST = 2_000;

interface Content {
  readonly layout: Layout;
  readonly projection: Uint8Array;
  readonly elements: readonly VectorElement[];
}

/** Throws `Miss`. */
export function valueOfVectorSet(view: View, row: Row): VectorSetValue {
  return inOneGo(valueOf(readAtOnce(view, row, contentOf)));
}

export function* dumpVectorSet(view: View, row: Row, payload: SlicedPayload): Sliced<void> {
  const { header, elements } = yield* valueOf(yield* readSnapshot(view, row, contentOf));
  writeVectorHeader(payload.out, header, elements.length);
  for (const element of elements) {
    writeVectorElement(payload.out, header, element);
    yield* payload.restIfDue();
  }
  payload.out.length(modulePart.END);
}

function* valueOf({ layout, projection, elements }: Content): Sliced<VectorSetValue> {
  const header = { shape: layout.shape, projection, hasAttributes: layout.withAttributes > 0 };
  return { kind: 'vector-set', header, elements: yield* withGraph(layout, elements) };
}

function* contentOf(stored: Elements): Sliced<Content> {
  const set = new VectorSet(stored);
  const { layout } = set;
  // The map keeps the order of the names, while the entries are read in the order in which they are stored.
  const entries = new Map<string, readonly [name: Uint8Array, entry: Uint8Array]>();
  yield* eachStepSliced(stored.walk(NAME), (name) => void entries.set(latin1(name), [EMPTY, EMPTY]));
  yield* eachStepSliced(stored.walk(ENTRY), (key, entry) => {
    entries.set(latin1(key, ID_BYTES), [copyOf(key.subarray(ID_BYTES)), copyOf(entry)]);
    budget.spend(ELEMENT_COST + entry.length);
  });
  const elements: VectorElement[] = [];
  const pacer = new Pacer();
  for (const [name, entry] of entries.values()) {
    const element = yield* whenLoaded(() => set.elementOf(name, entry));
    elements.push(element);
    budget.spend(ELEMENT_COST + (element.attributes?.length ?? 0));
    if (pacer.isDue) yield* pacer.rest(undefined);
  }
  const matrix = yield* whenLoaded(() => stored.get(PROJECTION, EMPTY));
  return { layout, elements, projection: matrix === undefined ? yield* hadamardMatrix(layout.shape) : copyOf(matrix) };
}
