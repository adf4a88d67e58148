/**
 * What `Math.max(...values)` and `list.push(...items)` do, for any number of items. Arguments of a call are on the stack,
 * which overflows at about 120,000 of them.
 */

/** Returns `floor` if no value is greater. */
export function maxOf(values: Iterable<number>, floor = -Infinity): number {
  let max = floor;
  for (const value of values) max = Math.max(max, value);
  return max;
}

/** Returns `ceiling` if no value is less. */
export function minOf(values: Iterable<number>, ceiling = Infinity): number {
  let min = ceiling;
  for (const value of values) min = Math.min(min, value);
  return min;
}

export function pushAll<T>(list: T[], items: Iterable<T>): void {
  for (const item of items) list.push(item);
}

/** Inserts the items at the start of the list, in their order. */
export function unshiftAll<T>(list: T[], items: readonly T[]): void {
  const rest = list.splice(0);
  pushAll(list, items);
  pushAll(list, rest);
}

/** Groups the items by their key, and keeps their order. */
export function groupBy<T, Key>(items: Iterable<T>, keyOf: (item: T) => Key): Map<Key, T[]> {
  const groups = new Map<Key, T[]>();
  for (const item of items) {
    const key = keyOf(item);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [item]);
    else group.push(item);
  }
  return groups;
}

export function sum(values: Iterable<number>): number {
  let total = 0;
  for (const value of values) total += value;
  return total;
}

/** A binary search. Requires: the items for which `holds` is true come first. */
export function countWhile<T>(items: readonly T[], holds: (item: T) => boolean): number {
  let low = 0;
  for (let high = items.length; low < high;) {
    const middle = (low + high) >> 1;
    if (holds(items[middle] as T)) low = middle + 1;
    else high = middle;
  }
  return low;
}
