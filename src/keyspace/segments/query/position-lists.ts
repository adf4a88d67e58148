/** The positions of the clauses of a phrase in some documents. They are linked lists in one array, since most are short. */

import { grown } from '../coding.ts';
import { type Docs, type DocUnion, seek } from '../docs.ts';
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
  private links: Int32Array;
  private readonly counts: Int32Array;

  constructor(docs: Docs, clauses: number) {
    this.docs = docs;
    this.clauses = clauses;
    this.newest = new Int32Array(docs.length * clauses);
    this.links = new Int32Array(4 * this.newest.length);
    this.counts = new Int32Array(docs.length);
  }

  /** Adds the positions of a word in some of the documents. Those in which it has too many are added to `unsure`. */
  add(clause: number, reader: PostingReader, some: Docs, unsure: DocUnion): void {
    const { docs, newest, counts } = this;
    for (let place = 0; reader.next(some);) {
      const { frequency } = reader;
      place = seek(docs, place, some[reader.place] as number);
      const count = (counts[place] as number) + frequency;
      if (frequency > MAX_POSITIONS || count > MAX_OF_DOCUMENT) {
        unsure.add(docs[place] as number);
        continue;
      }
      counts[place] = count;
      const needed = 2 * (this.size + frequency + 1);
      if (needed > this.links.length) this.links = grown(this.links, needed);
      const list = place * this.clauses + clause;
      const input = reader.positions();
      for (let left = frequency, position = 0; left > 0; left--) {
        const at = 2 * ++this.size;
        this.links[at] = position += input.varint();
        this.links[at + 1] = newest[list] as number;
        newest[list] = at;
      }
    }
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
}
