/**
 * The tree of partitions of a vector set (layout.ts). Like a B-tree it grows at the root: a full partition is split in
 * two by k-means, and an empty one is removed. The methods throw `Miss`. The caller stores the layout after a change.
 */

import { readU32 } from '../../util/big-endian.ts';
import type { Elements } from '../../keyspace/cells/elements.ts';
import { type Bytes, copyOf } from '../../util/bytes.ts';
import { checkStored } from '../errors.ts';
import { inOneGo } from '../sliced.ts';
import { centroidOf, Clustering, type Point } from './clustering.ts';
import {
  BRANCH,
  branchOf,
  type Child,
  entriesOf,
  ENTRY,
  entryKey,
  ID_BYTES,
  type Layout,
  NAME,
  PARENT,
  SIZE,
  u32,
} from './layout.ts';
import { NearestLeaves } from './nearest-leaves.ts';
import { numbersIn } from './space.ts';

/** An insertion compares the centroids of about this many full branches on each level. */
const INSERTION_BRANCHES = 3;

/** The vectors of a leaf that is split may move to this many other leaves. */
const NEIGHBOURS = 16;

interface Entry extends Point {
  readonly name: Uint8Array;
  readonly bytes: Uint8Array;
}

export class PartitionTree {
  private readonly elements: Elements;
  private readonly layout: Layout;

  constructor(elements: Elements, layout: Layout) {
    this.elements = elements;
    this.layout = layout;
  }

  /** Returns a value that must exist. */
  read(tag: number, key: Uint8Array): Bytes {
    const value = this.elements.get(tag, key);
    checkStored(value !== undefined, 'the tree of a vector set is complete');
    return value;
  }

  leafOf(name: Uint8Array): number | undefined {
    const id = this.elements.get(NAME, name);
    return id === undefined ? undefined : readU32(id, 0);
  }

  /** Requires: the name is not in the tree. */
  insert(name: Uint8Array, entry: Uint8Array): void {
    const { elements, layout } = this;
    const leaf = this.leavesNear(layout.space.direction(numbersIn(entry))).next()?.id as number;
    elements.add(NAME, name, u32(leaf));
    elements.add(ENTRY, entryKey(leaf, name), entry);
    if (this.resize(leaf, 1) > layout.leafCapacity) this.splitLeaf(leaf);
  }

  remove(name: Uint8Array, leaf: number): void {
    const { elements, layout } = this;
    elements.drop(NAME, name);
    elements.drop(ENTRY, entryKey(leaf, name));
    if (this.resize(leaf, -1) > 0 || layout.height === 0) return;
    elements.drop(SIZE, u32(leaf));
    this.detach(leaf);
    while (layout.height > 0) {
      const [only, second] = this.childrenOf(layout.root);
      if (second !== undefined) return;
      elements.drop(BRANCH, u32(layout.root));
      layout.root = (only as Child).id;
      layout.height--;
      elements.drop(PARENT, u32(layout.root));
    }
  }

  leavesNear(probe: Float64Array, width = INSERTION_BRANCHES * this.layout.branchCapacity): NearestLeaves {
    return new NearestLeaves(this.layout, (id) => this.read(BRANCH, u32(id)), probe, width);
  }

  /** The root has two children at least, so this never reaches it. */
  private detach(id: number): void {
    const parent = this.numberOf(PARENT, id);
    const others = this.childrenOf(parent).filter((child) => child.id !== id);
    this.elements.drop(PARENT, u32(id));
    if (others.length > 0) this.elements.replace(BRANCH, u32(parent), branchOf(others));
    else {
      this.elements.drop(BRANCH, u32(parent));
      this.detach(parent);
    }
  }

  /** Vectors that are nearer to a neighbour than to their half move there, which corrects the borders of earlier splits. */
  private splitLeaf(leaf: number): void {
    const { elements, layout } = this;
    const { space, centroids } = layout;
    const entries: Entry[] = [];
    elements.each(ENTRY, entriesOf(leaf), (key, value) => {
      const bytes = copyOf(value);
      entries.push({ name: copyOf(key.subarray(ID_BYTES)), bytes, vector: numbersIn(bytes) });
    });
    const sibling = layout.newId();
    elements.add(SIZE, u32(sibling), u32(0));
    const sides = inOneGo(new Clustering(space).bisect(entries)).sort((a, b) => b.length - a.length);
    const halves = sides.map((side, i) => {
      const id = i === 0 ? leaf : sibling;
      const centroid = centroidOf(space, side);
      const neighbours = this.neighboursOf(leaf, centroid);
      const staying: Entry[] = [];
      for (const entry of side) {
        const probe = space.direction(entry.vector);
        let [target, best] = [id, space.dot(centroid, entry.vector)];
        const mustStay = staying.length === 0 && entry === side.at(-1);
        for (const other of mustStay ? [] : neighbours) {
          const cosine = centroids.dot(probe, other.vector);
          if (cosine > best && this.numberOf(SIZE, other.id) < layout.leafCapacity) [target, best] = [other.id, cosine];
        }
        if (target === id) staying.push(entry);
        if (target !== leaf) this.move(entry, leaf, target);
      }
      return layout.child(id, centroidOf(space, staying));
    });
    this.replaceChild(leaf, halves);
  }

  private neighboursOf(leaf: number, centroid: Float64Array): (Point & { readonly id: number })[] {
    const leaves = this.leavesNear(centroid);
    const neighbours = [];
    for (let near = leaves.next(); near !== undefined && neighbours.length < NEIGHBOURS; near = leaves.next()) {
      if (near.id === leaf) continue;
      neighbours.push({ id: near.id, vector: numbersIn(this.read(BRANCH, u32(near.parent)).subarray(near.offset)) });
    }
    return neighbours;
  }

  private move({ name, bytes }: Entry, from: number, to: number): void {
    this.elements.drop(ENTRY, entryKey(from, name));
    this.elements.add(ENTRY, entryKey(to, name), bytes);
    this.elements.replace(NAME, name, u32(to));
    this.resize(from, -1);
    this.resize(to, 1);
  }

  /** Puts the halves of a partition in its place. One of them has its id. */
  private replaceChild(id: number, halves: readonly Child[]): void {
    const { elements, layout } = this;
    if (id === layout.root) {
      layout.root = layout.newId();
      layout.height++;
      elements.add(BRANCH, u32(layout.root), branchOf(halves));
      for (const half of halves) elements.add(PARENT, u32(half.id), u32(layout.root));
      return;
    }
    const parent = this.numberOf(PARENT, id);
    const children = [...this.childrenOf(parent).filter((child) => child.id !== id), ...halves];
    for (const half of halves) if (half.id !== id) elements.add(PARENT, u32(half.id), u32(parent));
    if (children.length > layout.branchCapacity) this.splitBranch(parent, children);
    else elements.replace(BRANCH, u32(parent), branchOf(children));
  }

  private splitBranch(branch: number, children: readonly Child[]): void {
    const { elements, layout } = this;
    const [kept, moved] = inOneGo(new Clustering(layout.centroids).bisect(children));
    const sibling = layout.newId();
    elements.replace(BRANCH, u32(branch), branchOf(kept));
    elements.add(BRANCH, u32(sibling), branchOf(moved));
    for (const { id } of moved) elements.replace(PARENT, u32(id), u32(sibling));
    this.replaceChild(branch, [
      layout.child(branch, centroidOf(layout.centroids, kept)),
      layout.child(sibling, centroidOf(layout.centroids, moved)),
    ]);
  }

  private resize(leaf: number, by: number): number {
    const size = this.numberOf(SIZE, leaf) + by;
    this.elements.replace(SIZE, u32(leaf), u32(size));
    return size;
  }

  private numberOf(tag: number, id: number): number {
    return readU32(this.read(tag, u32(id)), 0);
  }

  private childrenOf(branch: number): Child[] {
    return this.layout.children(this.read(BRANCH, u32(branch)));
  }
}
