/**
 * Decides which stored index stands for a definition, and which one serves a search. While an index is built for a new
 * attribute or in a new format, its predecessor is kept up to date, and answers what it can.
 */

import type { IndexDefinition } from '../query/definition.ts';
import type { Search } from '../query/search.ts';
import { addedAttributes, fitnessOf } from '../query/succession.ts';
import type { StoredIndex } from './stored-index.ts';

export interface Choice {
  /** Undefined if all rows must be scanned. */
  readonly index: StoredIndex | undefined;
  /** If false, the index only proposes candidates. */
  readonly isExact: boolean;
}

/** The indexes that have the documents of the definition. The one whose backfill has come furthest is first. */
export function indexesFor(stored: readonly StoredIndex[], definition: IndexDefinition): StoredIndex[] {
  const same = stored.filter(({ rows }) => addedAttributes(rows.definition, definition) === 0);
  return same.sort((a, b) => b.frontier - a.frontier);
}

/** A filled index that has the definition's attributes, or the first of them. */
export function predecessorOf(stored: readonly StoredIndex[], definition: IndexDefinition): StoredIndex | undefined {
  return stored.findLast(
    ({ rows, isFilled }) => isFilled && addedAttributes(rows.definition, definition) !== undefined,
  );
}

export function chooseIndex(stored: readonly StoredIndex[], search: Search): Choice {
  const [index] = indexesFor(stored, search.definition);
  const predecessor = index?.isFilled === true ? undefined : predecessorOf(stored, search.definition);
  const fitness = predecessor === undefined ? 'none' : fitnessOf(predecessor.rows.definition, search);
  return fitness === 'none' ? { index, isExact: true } : { index: predecessor, isExact: fitness === 'exact' };
}
