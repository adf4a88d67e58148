/**
 * A sorted set as a persistent AVL tree: adding an item makes a new tree that shares all other paths with the old one. So a
 * walk sees the items as they were when it began, without a copy.
 */

export interface TreeOrder<T> {
  compare(this: void, a: T, b: T): number;
  /** A walk can pass any number of tombstones in logarithmic time. */
  isTombstone?(item: T): boolean;
}

interface Node<T> {
  readonly item: T;
  readonly left: Node<T> | undefined;
  readonly right: Node<T> | undefined;
  readonly height: number;
  readonly hasOnlyTombstones: boolean;
}

export interface TreeWalk<T> {
  readonly reverse: boolean;
  /** Whether the item comes before the start of the walk, in its direction. */
  isEarly(this: void, item: T): boolean;
  readonly skipsTombstones?: boolean;
}

export class SortedTree<T> {
  private readonly order: TreeOrder<T>;
  private readonly root: Node<T> | undefined;

  constructor(order: TreeOrder<T>, root?: Node<T>) {
    this.order = order;
    this.root = root;
  }

  /** Returns a tree in which these items are added, or replace equal ones. Those for an empty tree must be distinct. */
  with(items: readonly T[]): SortedTree<T> {
    let { root } = this;
    if (root === undefined) root = this.built(items.toSorted(this.order.compare), 0, items.length);
    else for (const item of items) root = this.inserted(root, item);
    return new SortedTree(this.order, root);
  }

  /** Returns a function that gives the next item, or undefined at the end. */
  walk({ reverse, isEarly, skipsTombstones = false }: TreeWalk<T>): () => T | undefined {
    const path: Node<T>[] = [];
    const descend = (from: Node<T> | undefined, isSeeking: boolean): void => {
      for (let node = from; node !== undefined;) {
        if (skipsTombstones && node.hasOnlyTombstones) return;
        const isPassed = isSeeking && isEarly(node.item);
        if (!isPassed) path.push(node);
        node = isPassed === reverse ? node.left : node.right;
      }
    };
    descend(this.root, true);
    return () => {
      for (let node = path.pop(); node !== undefined; node = path.pop()) {
        descend(reverse ? node.left : node.right, false);
        if (!skipsTombstones || this.order.isTombstone?.(node.item) !== true) return node.item;
      }
      return undefined;
    };
  }

  private built(sorted: readonly T[], from: number, end: number): Node<T> | undefined {
    if (from === end) return undefined;
    const middle = (from + end) >> 1;
    return this.node(this.built(sorted, from, middle), sorted[middle] as T, this.built(sorted, middle + 1, end));
  }

  private inserted(into: Node<T> | undefined, item: T): Node<T> {
    if (into === undefined) return this.node(undefined, item, undefined);
    const side = this.order.compare(item, into.item);
    if (side === 0) return this.node(into.left, item, into.right);
    return side < 0
      ? this.balanced(this.inserted(into.left, item), into.item, into.right)
      : this.balanced(into.left, into.item, this.inserted(into.right, item));
  }

  private balanced(left: Node<T> | undefined, item: T, right: Node<T> | undefined): Node<T> {
    if (left !== undefined && left.height > heightOf(right) + 1) {
      const inner = left.right;
      return inner === undefined || inner.height <= heightOf(left.left)
        ? this.node(left.left, left.item, this.node(inner, item, right))
        : this.node(this.node(left.left, left.item, inner.left), inner.item, this.node(inner.right, item, right));
    }
    if (right !== undefined && right.height > heightOf(left) + 1) {
      const inner = right.left;
      return inner === undefined || inner.height <= heightOf(right.right)
        ? this.node(this.node(left, item, inner), right.item, right.right)
        : this.node(this.node(left, item, inner.left), inner.item, this.node(inner.right, right.item, right.right));
    }
    return this.node(left, item, right);
  }

  private node(left: Node<T> | undefined, item: T, right: Node<T> | undefined): Node<T> {
    const hasOnlyTombstones =
      left?.hasOnlyTombstones !== false &&
      right?.hasOnlyTombstones !== false &&
      this.order.isTombstone?.(item) === true;
    return { item, left, right, height: 1 + Math.max(heightOf(left), heightOf(right)), hasOnlyTombstones };
  }
}

function heightOf(node: Node<unknown> | undefined): number {
  return node?.height ?? 0;
}
