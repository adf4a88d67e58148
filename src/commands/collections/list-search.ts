/**
 * Finds the elements of a list that equal a value. A script may search one list for each of its elements. So once the
 * searches of a view have together passed a part of the list, the next ones use the hashes of its stored values.
 */

import { crc32c } from '@node-rs/crc32';
import { ELEMENT, eachStep, type StagedElement } from '../../keyspace/cells/elements.ts';
import { bytesOf, compareBytes, copyOf, equalBytes, latin1 } from '../../util/bytes.ts';
import type { List, Match } from './list-row.ts';

/** A walk is quicker than the hashes for an element that is so near, or for more than so many equal ones. */
const NEAR_ELEMENTS = 32;
const MAX_HASHED_MATCHES = 16;

/** The hashes cost one walk. A script that has searched so much of a list usually goes on to search far more. */
const PART_BEFORE_HASHES = 1 / 8;

/** The elements to find: those equal to `value`, at most `most`, from the tail if `reverse`. */
export interface ListSearch {
  readonly value: Uint8Array;
  readonly most: number;
  readonly reverse: boolean;
}

/** Collects the matches among the elements that a walk passes. */
export class Matches {
  private readonly search: ListSearch;
  private readonly length: number;
  private readonly found: Match[] = [];
  passed = 0;

  constructor(search: ListSearch, length: number) {
    this.search = search;
    this.length = length;
  }

  /** Returns false once the search has found enough. */
  pass(key: Uint8Array, each: Uint8Array): boolean {
    const { value, most, reverse } = this.search;
    const passed = this.passed++;
    if (!equalBytes(each, value)) return true;
    return this.found.push({ index: reverse ? this.length - 1 - passed : passed, key: copyOf(key) }) < most;
  }

  get ascending(): Match[] {
    return this.search.reverse ? this.found.toReversed() : this.found;
  }
}

/** Walks over up to `reach` elements. Throws `Miss`. */
export function walkFor(list: List, search: ListSearch, reach = Infinity): Matches {
  const matches = new Matches(search, list.length);
  const whole = list.range(0, list.length, search.reverse);
  list.elements.each(ELEMENT, whole, (key, each) => matches.pass(key, each) && matches.passed < reach);
  return matches;
}

/** By the array of a view's staged changes, which is not used beyond their commit. */
const searched = new WeakMap<readonly StagedElement[], { passed: number; stored?: StoredHashes }>();

export function usesHashes({ elements, length }: List): boolean {
  return (searched.get(elements.staged)?.passed ?? 0) > length * PART_BEFORE_HASHES;
}

/** Returns the matches in ascending order. Throws `Miss`. */
export function matchesIn(list: List, search: ListSearch): Match[] {
  const { staged, dropped } = list.elements;
  if (staged.length === 0 || staged.length > list.length || dropped.length > 0) return walkFor(list, search).ascending;
  const before = searched.get(staged) ?? { passed: 0 };
  searched.set(staged, before);
  if (usesHashes(list)) {
    const near = walkFor(list, search, NEAR_ELEMENTS).ascending;
    const found = near.length === search.most ? near : (before.stored ??= new StoredHashes(list)).find(list, search);
    if (found !== undefined) return found;
  }
  const { passed, ascending } = walkFor(list, search);
  before.passed += passed;
  return ascending;
}

/** The stored elements between the bounds that a list has now. Later ones outside those are all staged. */
class StoredHashes {
  private readonly range: { readonly lower: Uint8Array; readonly upper: Uint8Array };
  /** As text, which takes less memory and has the same order. */
  private readonly keys: string[] = [];
  private readonly hashes: number[] = [];

  constructor(list: List) {
    this.range = list.range(0, list.length);
    eachStep(list.elements.base.steps(ELEMENT, this.range), (key, value) => {
      this.keys.push(latin1(key));
      this.hashes.push(hashOf(value));
    });
  }

  /** Returns undefined if too many elements match. */
  find({ elements }: List, { value, most, reverse }: ListSearch): Match[] | undefined {
    const { keys, hashes } = this;
    const isEqual = (each: Uint8Array | undefined): boolean => each !== undefined && equalBytes(each, value);
    const found = new Set(elements.staged.filter((each) => isEqual(each.value)).map(({ key }) => latin1(key)));
    const hash = hashOf(value);
    for (let at = hashes.indexOf(hash); at >= 0; at = hashes.indexOf(hash, at + 1)) {
      if (found.size > MAX_HASHED_MATCHES) return undefined;
      if (isEqual(elements.get(ELEMENT, bytesOf(keys[at] as string)))) found.add(keys[at] as string);
    }
    if (found.size > MAX_HASHED_MATCHES) return undefined;
    const names = [...found].sort();
    return (reverse ? names.slice(-most) : names.slice(0, most)).map((name) => this.matchOf(name, elements.staged));
  }

  private matchOf(name: string, staged: readonly StagedElement[]): Match {
    const { keys, range } = this;
    const key = bytesOf(name);
    let [index, end] = [0, keys.length];
    while (index < end) {
      const middle = (index + end) >> 1;
      if ((keys[middle] as string) < name) index = middle + 1;
      else end = middle;
    }
    for (const change of staged) {
      if (compareBytes(change.key, key) >= 0) continue;
      const isInRange = compareBytes(change.key, range.lower) >= 0 && compareBytes(change.key, range.upper) < 0;
      index += Number(change.value !== undefined) - Number(change.stored && isInRange);
    }
    return { index, key };
  }
}

/** It is a small integer, which an array holds without a box. */
function hashOf(value: Uint8Array): number {
  return crc32c(value) >>> 2;
}
