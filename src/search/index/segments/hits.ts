/** The postings of one block that belong to wanted documents, and the ways to find them. */

import { type Docs, seek } from './docs.ts';

/** The most postings in a block. */
export const BLOCK_POSTINGS = 128;

/** What `PostingReader.nextHits` has found: the places of the documents, and the term's frequency in each. */
export const hits = {
  places: new Int32Array(BLOCK_POSTINGS),
  frequencies: new Int32Array(BLOCK_POSTINGS),
  /** How many of the block's positions belong to earlier postings. */
  earlierPositions: new Int32Array(BLOCK_POSTINGS),
};

/** For each document from the first of a block on, its place plus 1, or else 0. It is all zeros between two blocks. */
const marks = new Int32Array(8192);

/** Marking more documents for each posting would take longer than seeking each posting among them. */
const MARKS_PER_POSTING = 12;

/**
 * Turns the documents in `hits` into places, drops the postings that have none, and returns how many are left. The block
 * reaches from `first` to `last`, and docs[from, to) are the documents within it.
 */
export function keepWanted(
  count: number,
  { first, last }: { first: number; last: number },
  docs: Docs,
  from: number,
  to: number,
): number {
  if (to - from > last - first) return keepAll(count, from - first);
  const isDense = last - first < marks.length && to - from <= MARKS_PER_POSTING * count;
  return isDense ? keepMarked(count, docs, from, to, first) : keepFound(count, docs, from);
}

/** The documents have no gaps here. */
function keepAll(count: number, offset: number): number {
  const { places } = hits;
  if (offset !== 0) for (let i = 0; i < count; i++) places[i] = (places[i] as number) + offset;
  return count;
}

/** It has no branch, since none on whether a posting is wanted could be predicted. */
function keepMarked(count: number, docs: Docs, from: number, to: number, first: number): number {
  for (let place = from; place < to; place++) marks[(docs[place] as number) - first] = place + 1;
  let kept = 0;
  for (let i = 0; i < count; i++) {
    const mark = marks[(hits.places[i] as number) - first] as number;
    moveHit(i, kept, mark - 1);
    kept += (0 - mark) >>> 31;
  }
  for (let place = from; place < to; place++) marks[(docs[place] as number) - first] = 0;
  return kept;
}

function keepFound(count: number, docs: Docs, from: number): number {
  let kept = 0;
  for (let i = 0, place = from; i < count; i++) {
    const doc = hits.places[i] as number;
    place = seek(docs, place, doc);
    if (place === docs.length) break;
    if (docs[place] === doc) moveHit(i, kept++, place);
  }
  return kept;
}

function moveHit(from: number, to: number, place: number): void {
  const { places, frequencies, earlierPositions } = hits;
  places[to] = place;
  frequencies[to] = frequencies[from] as number;
  earlierPositions[to] = earlierPositions[from] as number;
}
