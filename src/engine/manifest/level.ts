/**
 * A sorted, immutable list of tables, as a copy-on-write B-tree like Pebble's `LevelMetadata`. A change copies only the
 * paths to the tables that it touches. Each node sums up its tables, so that no query has to visit them all.
 *
 * Invariants: all leaves have the same depth; only the root may be empty; no node is wider than `MAX_WIDTH`.
 */

import { compareBytes } from '../../util/bytes.ts';
import type { TableMeta } from '../table/format.ts';
import { KeyIndex } from '../table/key-index.ts';

const MAX_WIDTH = 32;

/** Requires: it returns 0 only for tables with the same number. */
export type TableOrder = (a: TableMeta, b: TableMeta) => number;

/** Each subtree is a `Level` too. A leaf has tables, and any other node has children. */
export class Level {
  static readonly EMPTY: Level = new Level([], []);
  readonly length: number = 0;
  readonly bytes: number = 0;
  /** The bytes in blob files to which the tables refer. */
  readonly blobBytes: number = 0;
  readonly hasRangeTombstones: boolean = false;
  /** The largest part of a table's records that are tombstones. */
  readonly tombstonePart: number = 0;
  /** When the oldest table was created. */
  readonly createdMs: number = Number.POSITIVE_INFINITY;
  /** The tables of a leaf, or the last table of each child. */
  private readonly tables: readonly TableMeta[];
  private readonly children: readonly Level[];
  /** The number of tables before each child. */
  private readonly starts: number[] = [];
  private readonly height: number = 0;
  private uppers: KeyIndex | undefined = undefined;

  private constructor(tables: readonly TableMeta[], children: readonly Level[]) {
    this.tables = children.length === 0 ? tables : children.map((child) => child.tables.at(-1) as TableMeta);
    this.children = children;
    for (const table of tables) {
      this.length++;
      this.bytes += table.bytes;
      this.blobBytes += table.blobBytes ?? 0;
      this.hasRangeTombstones ||= table.rangeTombstones.count > 0;
      this.tombstonePart = Math.max(this.tombstonePart, table.tombstones / Math.max(1, table.records));
      this.createdMs = Math.min(this.createdMs, table.createdMs);
    }
    for (const child of children) {
      this.starts.push(this.length);
      this.height = child.height + 1;
      this.length += child.length;
      this.bytes += child.bytes;
      this.blobBytes += child.blobBytes;
      this.hasRangeTombstones ||= child.hasRangeTombstones;
      this.tombstonePart = Math.max(this.tombstonePart, child.tombstonePart);
      this.createdMs = Math.min(this.createdMs, child.createdMs);
    }
  }

  static ofOne(table: TableMeta): Level {
    return new Level([table], []);
  }

  /** Requires: `removed` are objects of this list, and every change of a list uses the same order. */
  with(added: readonly TableMeta[], removed: readonly TableMeta[], order: TableOrder): Level {
    let nodes = this.changed(added.toSorted(order), removed.toSorted(order), order);
    while (nodes.length > 1) nodes = split(nodes).map((children) => new Level([], children));
    let root = nodes[0] ?? Level.EMPTY;
    while (root.children.length === 1) root = root.children[0] as Level;
    return root;
  }

  /** Returns the nodes that replace this one. It may empty both lists, which must be sorted. */
  private changed(added: TableMeta[], removed: TableMeta[], order: TableOrder): Level[] {
    if (added.length + removed.length === 0) return [this];
    if (this.height === 0) {
      const tables = this.tables.filter((table) => !removed.includes(table)).concat(added);
      return split(tables.sort(order)).map((part) => new Level(part, []));
    }
    const children: Level[] = [];
    this.children.forEach((child, i) => {
      const last = i + 1 < this.children.length ? this.tables[i] : undefined;
      for (const node of child.changed(takeUpTo(added, last, order), takeUpTo(removed, last, order), order)) {
        const left = children.at(-1);
        if (left === undefined || left.tables.length + node.tables.length > MAX_WIDTH / 2) children.push(node);
        else children[children.length - 1] = left.joined(node);
      }
    });
    return split(children).map((part) => new Level([], part));
  }

  private joined(right: Level): Level {
    return new Level(this.height === 0 ? this.tables.concat(right.tables) : [], this.children.concat(right.children));
  }

  /** Returns undefined outside of the list, also for a negative index. */
  get(index: number): TableMeta | undefined {
    if (index < 0 || index >= this.length) return undefined;
    if (this.height === 0) return this.tables[index];
    const at = this.childWith(index);
    return (this.children[at] as Level).get(index - (this.starts[at] as number));
  }

  private childWith(index: number): number {
    let at = this.starts.length - 1;
    while ((this.starts[at] as number) > index) at--;
    return at;
  }

  /** The index of the first table that passes, or `length`. Requires: all later tables pass too. */
  search(passes: (table: TableMeta) => boolean): number {
    let low = 0;
    for (let high = this.tables.length; low < high;) {
      const middle = (low + high) >> 1;
      if (passes(this.tables[middle] as TableMeta)) high = middle;
      else low = middle + 1;
    }
    if (low === this.tables.length) return this.length;
    return this.height === 0 ? low : (this.starts[low] as number) + (this.children[low] as Level).search(passes);
  }

  /** The index of the first table that begins at or after the key. This and the next two need a list in key order. */
  firstFrom(key: Uint8Array): number {
    return this.search(({ lower }) => compareBytes(lower, key) >= 0);
  }

  /** The index of the first table that ends after key[start, end). */
  firstAbove(key: Uint8Array, start: number, end: number): number {
    const at = this.index().firstAbove(key, start, end);
    if (at === this.tables.length) return this.length;
    if (this.height === 0) return at;
    return (this.starts[at] as number) + (this.children[at] as Level).firstAbove(key, start, end);
  }

  /** The table at `firstAbove`, found in one descent. */
  tableAbove(key: Uint8Array, keyLength: number): TableMeta | undefined {
    const at = this.index().firstAbove(key, 0, keyLength);
    if (at === this.tables.length) return undefined;
    return this.height === 0 ? this.tables[at] : (this.children[at] as Level).tableAbove(key, keyLength);
  }

  private index(): KeyIndex {
    return (this.uppers ??= KeyIndex.ofKeys(this.tables.map(({ upper }) => upper)));
  }

  /** The size of the tables before this index. */
  bytesBefore(index: number): number {
    if (index >= this.length) return this.bytes;
    const at = this.height === 0 ? index : this.childWith(index);
    let bytes = this.children[at]?.bytesBefore(index - (this.starts[at] as number)) ?? 0;
    for (const part of (this.height === 0 ? this.tables : this.children).slice(0, at)) bytes += part.bytes;
    return bytes;
  }

  /**
   * Turns an offset in the concatenation of the tables, each followed by its values in blob files, into one in a table.
   * Returns undefined beyond the end.
   */
  locate(offset: number): { readonly table: TableMeta; readonly offset: number } | undefined {
    let rest = offset;
    for (const part of this.height === 0 ? this.tables : this.children) {
      const bytes = part.bytes + (part.blobBytes ?? 0);
      if (rest < bytes) return part instanceof Level ? part.locate(rest) : { table: part, offset: rest };
      rest -= bytes;
    }
    return undefined;
  }

  /** Returns the first result of `pick` for the tables in [from, to). Skips the subtrees that `mayHave` rejects. */
  pick<T>(
    mayHave: (subtree: Level) => boolean,
    pick: (table: TableMeta) => T | undefined,
    from = 0,
    to = this.length,
  ): T | undefined {
    if (from >= this.length || !mayHave(this)) return undefined;
    const isLeaf = this.height === 0;
    for (let i = isLeaf ? from : this.childWith(from); i < this.tables.length; i++) {
      const start = isLeaf ? i : (this.starts[i] as number);
      if (start >= to) break;
      const result = isLeaf
        ? pick(this.tables[i] as TableMeta)
        : (this.children[i] as Level).pick(mayHave, pick, Math.max(0, from - start), to - start);
      if (result !== undefined) return result;
    }
    return undefined;
  }

  slice(from = 0, to = this.length): TableMeta[] {
    const tables: TableMeta[] = [];
    const add = (table: TableMeta): void => void tables.push(table);
    this.pick(() => true, add, from, to);
    return tables;
  }

  /** The tables in [from, to) that have range tombstones. */
  covering(from = 0, to = this.length): TableMeta[] {
    const tables: TableMeta[] = [];
    const add = (table: TableMeta): void => {
      if (table.rangeTombstones.count > 0) tables.push(table);
    };
    this.pick((subtree) => subtree.hasRangeTombstones, add, from, to);
    return tables;
  }

  /** The tables whose numbers only one of the lists has. It does not visit the subtrees that they share. */
  static difference(before: Level, after: Level): { dropped: TableMeta[]; brought: TableMeta[] } {
    let [old, fresh] = [[before], [after]];
    for (let height = Math.max(before.height, after.height); height > 0; height--) {
      const opened = (node: Level): readonly Level[] => (node.height === height ? node.children : [node]);
      [old, fresh] = unshared(old.flatMap(opened), fresh.flatMap(opened), (node) => node);
    }
    const tablesOf = (leaves: Level[]): TableMeta[] => leaves.flatMap((leaf) => leaf.tables);
    const [dropped, brought] = unshared(tablesOf(old), tablesOf(fresh), ({ number }) => number);
    return { dropped, brought };
  }
}

function unshared<T>(a: readonly T[], b: readonly T[], identity: (item: T) => unknown): [T[], T[]] {
  const rest = new Set(b.map(identity));
  return [a.filter((item) => !rest.delete(identity(item))), b.filter((item) => rest.has(identity(item)))];
}

/** Removes and returns the tables up to `last`, or all if that is undefined. */
function takeUpTo(sorted: TableMeta[], last: TableMeta | undefined, order: TableOrder): TableMeta[] {
  if (last === undefined) return sorted;
  let count = 0;
  while (count < sorted.length && order(sorted[count] as TableMeta, last) <= 0) count++;
  return sorted.splice(0, count);
}

/** Cuts a list into the fewest parts that fit into nodes, of about equal length. */
function split<T>(items: readonly T[]): T[][] {
  const width = Math.ceil(items.length / Math.ceil(items.length / MAX_WIDTH));
  const parts: T[][] = [];
  for (let from = 0; from < items.length; from += width) parts.push(items.slice(from, from + width));
  return parts;
}
