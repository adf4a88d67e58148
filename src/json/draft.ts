/** Changes a document at the places that `locate` has found. */

import { assert } from '../util/assert.ts';
import { cost, MAX_DOCUMENT_BYTES, MAX_VALUES, TOO_LONG, TOO_MANY_VALUES } from './limits.ts';
import type { Match } from './select.ts';
import { cloneJson, countValues, isArray, isObject, type Json, type JsonArray, JsonError } from './value.ts';
import { budget } from '../util/budget.ts';

/** A document that one command changes in place. */
export class Draft {
  root: Json;
  private copiedValues = 0;
  private copiedLength = 0;

  constructor(root: Json) {
    this.root = root;
  }

  /**
   * Returns a copy of a value that is to be added. A path with many matches multiplies the value, so this throws
   * `JsonError` as soon as the copies alone exceed a limit, before they exhaust the memory.
   */
  copyOf<T extends Json>(value: T): T {
    this.copiedValues += countValues(value);
    if (this.copiedValues > MAX_VALUES) throw new JsonError(TOO_MANY_VALUES);
    if (typeof value === 'string') this.copiedLength += value.length;
    if (this.copiedLength > MAX_DOCUMENT_BYTES) throw new JsonError(TOO_LONG);
    return cloneJson(value) as T;
  }

  /** The current value of a match. A union may match the same place twice. Requires: as for `replace`. */
  valueAt({ parent, key }: Match): Json {
    if (parent === undefined) return this.root;
    const container = parent.value;
    return (isObject(container) ? container.get(key as string) : (container as JsonArray)[key as number]) as Json;
  }

  /** Returns the new value. Requires: no element was added to or removed from the match's parent. */
  replace<T extends Json>({ parent, key }: Match, value: T): T {
    if (parent === undefined) this.root = value;
    else if (isObject(parent.value)) parent.value.set(key as string, value);
    else (parent.value as JsonArray)[key as number] = value;
    return value;
  }

  /** Removes the values from their arrays and objects. Requires: none is the root. */
  remove(matches: readonly Match[]): void {
    for (const [container, keys] of keysByParent(matches)) {
      if (isObject(container)) {
        for (const key of keys) container.delete(key as string);
        continue;
      }
      assert(isArray(container), 'the root of a document cannot be removed');
      budget.spend(container.length * cost.COPIED);
      let kept = 0;
      for (const [index, item] of container.entries()) if (!keys.has(index)) container[kept++] = item;
      container.length = kept;
    }
  }
}

/** Returns the matches without repetitions, and without those that lie within another one. */
export function outermost(matches: readonly Match[]): readonly Match[] {
  if (matches.length <= 1) return matches;
  const matched = keysByParent(matches);
  const isWithinMatch = ({ parent }: Match): boolean => {
    budget.spend(cost.VISIT);
    return (
      parent !== undefined && (matched.get(parent.parent?.value)?.has(parent.key) === true || isWithinMatch(parent))
    );
  };
  // Deleting a place succeeds only once, which drops its repetitions.
  return matches
    .filter((match) => !isWithinMatch(match))
    .filter(({ parent, key }) => matched.get(parent?.value)?.delete(key));
}

/** Returns the matches so that each comes before those within which it lies. */
export function innermostFirst(matches: readonly Match[]): readonly Match[] {
  const depthOf = ({ parent }: Match): number => {
    budget.spend(cost.VISIT);
    return parent === undefined ? 0 : 1 + depthOf(parent);
  };
  const byDepth: Match[][] = [];
  for (const match of matches) (byDepth[depthOf(match)] ??= []).push(match);
  return byDepth.flat().reverse();
}

function keysByParent(matches: readonly Match[]): Map<Json | undefined, Set<number | string>> {
  const byParent = new Map<Json | undefined, Set<number | string>>();
  for (const { parent, key } of matches) {
    budget.spend(3 * cost.VISIT);
    byParent.set(parent?.value, (byParent.get(parent?.value) ?? new Set<number | string>()).add(key));
  }
  return byParent;
}
