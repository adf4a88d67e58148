/** A vector set as a map from names to vectors and attributes. The methods throw `Miss`. */

import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { VectorElement, VectorShape } from './rdb-form.ts';
import { copyOf, EMPTY } from '../../util/bytes.ts';
import type { Args } from '../args.ts';
import { elementsAt } from '../collections/collection-row.ts';
import { memberKey } from '../collections/member-key.ts';
import { requireFeature } from '../features.ts';
import { areApart, attributePlace, ATTRIBUTES, ENTRY, entryKey, Layout, PROJECTION, SIZE, u32 } from './layout.ts';
import { PartitionTree } from './partition-tree.ts';
import { project } from './projection.ts';

/** Returns the set that argument 1 names, or undefined if the key does not exist. Throws `Miss` and `CommandError`. */
export function vectorSetOf(view: View, args: Args): VectorSet | undefined {
  const elements = elementsAt(view, args, 1, rowType.VECTOR_SET);
  return elements === undefined ? undefined : new VectorSet(elements);
}

export class VectorSet {
  readonly elements: Elements;
  readonly layout: Layout;
  readonly tree: PartitionTree;

  constructor(elements: Elements, layout = Layout.decode(elements.meta)) {
    this.elements = elements;
    this.layout = layout;
    this.tree = new PartitionTree(elements, layout);
  }

  /** The caller must add an element. */
  static create(view: View, row: Row, shape: VectorShape): VectorSet {
    requireFeature(view, 'vector-sets');
    const set = new VectorSet(view.create(row, rowType.VECTOR_SET), new Layout(shape));
    set.elements.add(SIZE, u32(set.layout.root), u32(0));
    return set;
  }

  /** The bytes are valid until the tick ends. */
  get(name: Uint8Array): VectorElement | undefined {
    const leaf = this.tree.leafOf(name);
    return leaf === undefined ? undefined : this.elementOf(name, this.tree.read(ENTRY, entryKey(leaf, name)));
  }

  elementOf(name: Uint8Array, entry: Uint8Array): VectorElement {
    const { codes, norm, range } = this.layout.space.unpack(entry);
    return {
      name,
      attributes: this.attributesOf(name, entry.subarray(this.layout.space.packedBytes)),
      codes,
      norm,
      range,
    };
  }

  /** `tail` is what follows the vector in the element's entry. Long attributes are copied. */
  attributesOf(name: Uint8Array, tail: Uint8Array): Uint8Array | undefined {
    if (tail[0] === attributePlace.NONE) return undefined;
    return tail[0] === attributePlace.INLINE ? tail.subarray(1) : copyOf(this.tree.read(ATTRIBUTES, name));
  }

  /** Adds or replaces an element, which keeps its attributes unless it brings new ones. Returns true if it is new. */
  put(element: VectorElement): boolean {
    const { elements, layout, tree } = this;
    const { name } = element;
    const before = this.get(name);
    const attributes = element.attributes ?? before?.attributes;
    if (before === undefined) elements.add(ELEMENT, memberKey(name), EMPTY);
    else tree.remove(name, tree.leafOf(name) as number);
    tree.insert(name, layout.entry({ ...element, attributes }));
    layout.added++;
    this.finishChange(name, before?.attributes, attributes);
    return before === undefined;
  }

  /** Returns false if there is no such element. */
  setAttributes(name: Uint8Array, attributes: Uint8Array | undefined): boolean {
    const before = this.get(name);
    if (before === undefined) return false;
    const key = entryKey(this.tree.leafOf(name) as number, name);
    this.elements.replace(ENTRY, key, this.layout.entry({ ...before, attributes }));
    this.finishChange(name, before.attributes, attributes);
    return true;
  }

  /** Returns false if there is no such element. The caller must delete a set that has become empty. */
  remove(name: Uint8Array): boolean {
    const before = this.get(name);
    if (before === undefined) return false;
    this.elements.drop(ELEMENT, memberKey(name));
    this.tree.remove(name, this.tree.leafOf(name) as number);
    this.finishChange(name, before.attributes, undefined);
    return true;
  }

  /** Requires: the set has a projection, and the values have its input dimensions. */
  reduce(values: Float64Array): Float64Array {
    return project(values, this.layout.shape, this.elements.get(PROJECTION, EMPTY));
  }

  /** Accounts for an element's attributes, and stores the layout. */
  private finishChange(name: Uint8Array, before: Uint8Array | undefined, after: Uint8Array | undefined): void {
    const { elements, layout } = this;
    if (before !== after) {
      if (before !== undefined && areApart(before)) elements.drop(ATTRIBUTES, name);
      if (after !== undefined && areApart(after)) elements.add(ATTRIBUTES, name, after);
      layout.withAttributes += Number(after !== undefined) - Number(before !== undefined);
    }
    elements.meta = layout.encode();
  }
}
