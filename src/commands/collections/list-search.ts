/**
 * Finds the elements of a list that equal a value. A script may search one list for each of its elements. So once the
 * searches of a view have together passed a part of the list, the next ones use the hashes of its stored values.
 */

import { CellElements } from '../../keyspace/cells/element-cells.ts';
import { ELEMENT, type StagedElement } from '../../keyspace/cells/elements.ts';
import { ValueHashes } from '../../keyspace/cells/value-hashes.ts';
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

interface Searched {
  passed: number;
  /** Whether the last search ended far from where it began, so that a walk would probably be in vain. */
  wasFar: boolean;
  /** Those of the stored elements between the bounds that the list had then. Later ones outside those are all staged. */
  stored?: ValueHashes;
}

/** By the array of a view's staged changes, which is not used beyond their commit. */
const searched = new WeakMap<readonly StagedElement[], Searched>();

export function usesHashes({ elements, length }: List): boolean {
  return (searched.get(elements.staged)?.passed ?? 0) > length * PART_BEFORE_HASHES;
}

/** Returns the matches in ascending order. Throws `Miss`. */
export function matchesIn(list: List, search: ListSearch): Match[] {
  const { staged, dropped } = list.elements;
  if (staged.length === 0 || staged.length > list.length || dropped.length > 0) return walkFor(list, search).ascending;
  const before = searched.get(staged) ?? { passed: 0, wasFar: false };
  searched.set(staged, before);
  let found: Match[] | undefined;
  if (usesHashes(list)) {
    const near = before.wasFar ? undefined : walkFor(list, search, NEAR_ELEMENTS).ascending;
    found = near?.length === search.most ? near : findByHash(list, search, (before.stored ??= storedHashes(list)));
  }
  if (found === undefined) {
    const walked = walkFor(list, search);
    before.passed += walked.passed;
    found = walked.ascending;
  }
  const isFar = ({ index }: Match): boolean => (search.reverse ? list.length - 1 - index : index) >= NEAR_ELEMENTS;
  before.wasFar = found.length < search.most || found.some(isFar);
  return found;
}

function storedHashes(list: List): ValueHashes {
  const { base } = list.elements;
  const { lower, upper } = list.range(0, list.length);
  const range = { lower: copyOf(lower), upper: copyOf(upper) };
  return base instanceof CellElements ? base.hashes(range) : new ValueHashes(base, range);
}

/** Returns undefined if too many elements match. */
function findByHash({ elements }: List, search: ListSearch, stored: ValueHashes): Match[] | undefined {
  const { value, most, reverse } = search;
  const isEqual = (each: Uint8Array | undefined): boolean => each !== undefined && equalBytes(each, value);
  const found = new Set(elements.staged.filter((each) => isEqual(each.value)).map(({ key }) => latin1(key)));
  for (const name of stored.candidatesFor(value)) {
    if (found.size > MAX_HASHED_MATCHES) return undefined;
    if (isEqual(elements.get(ELEMENT, bytesOf(name)))) found.add(name);
  }
  if (found.size > MAX_HASHED_MATCHES) return undefined;
  const names = [...found].sort();
  return (reverse ? names.slice(-most) : names.slice(0, most)).map((name) => matchOf(name, stored, elements.staged));
}

function matchOf(name: string, stored: ValueHashes, staged: readonly StagedElement[]): Match {
  const { range } = stored;
  const key = bytesOf(name);
  let index = stored.countBelow(name);
  for (const change of staged) {
    if (compareBytes(change.key, key) >= 0) continue;
    const isInRange = compareBytes(change.key, range.lower) >= 0 && compareBytes(change.key, range.upper) < 0;
    index += Number(change.value !== undefined) - Number(change.stored && isInRange);
  }
  return { index, key };
}
