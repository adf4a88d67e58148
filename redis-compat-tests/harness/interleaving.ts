/**
 * Another node publishes a key's events once a lease has begun or ended, which may happen in the middle of a case. Each
 * node's pushes have an order, but those of two nodes arrive on different connections, and have none.
 */

import { show, type Tree } from './tree.ts';

/** Merges the lists into the array that is shown as `written`, if that is possible without reordering any of them. */
export function interleavedAs(written: string, lists: readonly (readonly Tree[])[]): Tree[] | undefined {
  return merged(`${written.slice(1, -1)} `, lists);
}

/** `rest` has a space after each item. */
function merged(rest: string, lists: readonly (readonly Tree[])[]): Tree[] | undefined {
  if (rest === '') return lists.every((list) => list.length === 0) ? [] : undefined;
  for (const [i, [first, ...later]] of lists.entries()) {
    if (first === undefined) continue;
    const text = `${show(first)} `;
    const following = rest.startsWith(text) ? merged(rest.slice(text.length), lists.with(i, later)) : undefined;
    if (following !== undefined) return [first, ...following];
  }
  return undefined;
}
