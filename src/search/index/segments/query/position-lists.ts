/** The positions of the clauses of a phrase in some documents. They are linked lists in one array, since most are short. */

import type { Proximity } from '../../../query/query.ts';
import { type Decoder, grown } from '../coding.ts';
import { type Docs, type DocUnion, seek } from '../docs.ts';
import { hits } from '../hits.ts';
import { MAX_POSITIONS, type PostingReader } from '../postings.ts';

/** Comparing more positions of one document would delay other clients. Its row is matched instead, in the worker thread. */
const MAX_OF_DOCUMENT = 4 * MAX_POSITIONS;

export class PositionLists {
  /** The number of all positions. */
  size = 0;
  private readonly docs: Docs;
  private readonly clauses: number;
  /** For each document and clause, where its newest link is, or 0. A link is a position and where the previous link is. */
  private readonly newest: Int32Array;
  /** For each document and clause, bit p % 32 is set for each position p. */
  private readonly masks: Int32Array;
  private links: Int32Array;
  private readonly counts: Int32Array;

  constructor(docs: Docs, clauses: number) {
    this.docs = docs;
    this.clauses = clauses;
    this.newest = new Int32Array(docs.length * clauses);
    this.masks = new Int32Array(this.newest.length);
    this.links = new Int32Array(4 * this.newest.length);
    this.counts = new Int32Array(docs.length);
  }

  /** Adds the positions of a word in some of the documents. Those in which it has too many are added to `unsure`. */
  add(clause: number, reader: PostingReader, some: Docs, unsure: DocUnion): void {
    const { docs, counts } = this;
    for (let found = reader.nextHits(some), place = 0; found >= 0; found = reader.nextHits(some)) {
      for (let hit = 0; hit < found; hit++) {
        const frequency = hits.frequencies[hit] as number;
        const inSome = hits.places[hit] as number;
        place = some === docs ? inSome : seek(docs, place, some[inSome] as number);
        const count = (counts[place] as number) + frequency;
        if (frequency > MAX_POSITIONS || count > MAX_OF_DOCUMENT) unsure.add(docs[place] as number);
        else {
          counts[place] = count;
          this.append(place * this.clauses + clause, reader.positionsOfHit(hit), frequency);
        }
      }
    }
  }

  /** Returns false only if `areClose` would for the document at this place. It looks at the masks alone. */
  mayBeClose(place: number, { slop, isInOrder }: Proximity): boolean {
    const { masks, clauses } = this;
    // In order, these are the positions at which the clauses so far may end. Otherwise, those at which a window may.
    let ends = ALL_POSITIONS;
    for (let list = place * clauses; list < (place + 1) * clauses; list++) {
      const mask = masks[list] as number;
      if (mask !== 0) ends = isInOrder ? spread(rotated(ends), slop) & mask : ends & spread(mask, slop + clauses - 1);
    }
    return ends !== 0;
  }

  /** The positions of each clause that has any in the document at this place. */
  at(place: number): number[][] {
    const { links, clauses } = this;
    const lists: number[][] = [];
    for (let clause = 0; clause < clauses; clause++) {
      let at = this.newest[place * clauses + clause] as number;
      if (at === 0) continue;
      const list = [links[at] as number];
      while ((at = links[at + 1] as number) !== 0) list.push(links[at] as number);
      lists.push(list.length === 1 ? list : list.reverse());
    }
    return lists;
  }

  private append(list: number, input: Decoder, count: number): void {
    const needed = 2 * (this.size + count + 1);
    if (needed > this.links.length) this.links = grown(this.links, needed);
    const { links, newest, masks } = this;
    for (let left = count, position = 0; left > 0; left--) {
      const at = 2 * ++this.size;
      links[at] = position += input.varint();
      links[at + 1] = newest[list] as number;
      newest[list] = at;
      masks[list] = (masks[list] as number) | (1 << position);
    }
  }
}

const ALL_POSITIONS = ~0;

/** Moves each position of a mask on by one. */
function rotated(mask: number): number {
  return (mask << 1) | (mask >>> 31);
}

/** Adds the positions that follow one of the mask by up to `distance`. */
function spread(mask: number, distance: number): number {
  let all = mask;
  for (let left = distance; left > 0 && all !== ALL_POSITIONS && all !== 0; left--) all |= rotated(all);
  return all;
}
