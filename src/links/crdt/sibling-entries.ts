/**
 * The siblings of a linked key, as an element. Siblings have their own version vector, so the element has one entry for
 * all centres, whose value is the encoded sibling set. A set without values counts as wholly cut, but keeps its causal
 * context, so that a removed value cannot return from another centre.
 */

import { equalBytes } from '../../util/bytes.ts';
import { decodeSiblings, encodeSiblings } from '../../keyspace/versions/sibling-codec.ts';
import { EMPTY_ROW, mergeSiblings, type SiblingRow } from '../../keyspace/versions/siblings.ts';
import { ZERO } from './decimal.ts';
import { type Entries, isLive } from './entries.ts';

const EVERY_CENTRE = 0;

export function siblingsOfEntries([entry]: Entries): SiblingRow {
  return entry?.value === undefined ? EMPTY_ROW : decodeSiblings(entry.value);
}

export function entriesOfSiblings(siblings: SiblingRow, stamp: number): Entries {
  const cut = siblings.values.length === 0 ? { upTo: stamp, sum: ZERO, at: stamp } : undefined;
  return [
    {
      centre: EVERY_CENTRE,
      run: stamp,
      value: encodeSiblings({ ...siblings, takesMerges: true }),
      last: stamp,
      sum: ZERO,
      cut,
    },
  ];
}

export function removeSiblingEntries(entries: Entries, stamp: number): Entries {
  if (!entries.some(isLive)) return entries;
  return entriesOfSiblings({ ...siblingsOfEntries(entries), values: [] }, stamp);
}

/** Returns `own` itself if `other` has nothing new. */
export function joinSiblingEntries(own: Entries, other: Entries): Entries {
  const [[ours], [theirs]] = [own, other];
  if (ours === undefined || theirs === undefined) return theirs === undefined ? own : other;
  const stamp = Math.max(ours.run, theirs.run);
  const joined = entriesOfSiblings(mergeSiblings(siblingsOfEntries(own), siblingsOfEntries(other)), stamp);
  return stamp === ours.run && equalBytes(joined[0]?.value as Uint8Array, ours.value as Uint8Array) ? own : joined;
}

/** The value that a plain GET shows. */
export function visibleOfEntries(entries: Entries): Uint8Array | undefined {
  return siblingsOfEntries(entries).values.at(-1)?.value;
}
