/** The sorted terms of a part, and a cursor over them. */

import type { ByteText } from '../../../util/byte-text.ts';
import type { Sliced } from '../../../keyspace/rows/reading.ts';
import type { PostingList } from './postings.ts';

export interface TermEntry {
  readonly term: ByteText;
  /** The number of its postings, including those of deleted documents. It is 0 for an alias. */
  readonly count: number;
  /** Its list if that is short, and otherwise the number under which the part has it. */
  readonly list: PostingList | number;
}

/** Consecutive terms. */
export interface TermBlock {
  readonly terms: readonly ByteText[];
  entry(place: number): TermEntry;
}

export interface Dictionary {
  /** For each block, a text that is not above its terms, and is above all earlier ones. The first one is empty. */
  readonly bounds: readonly ByteText[];
  block(number: number): Sliced<TermBlock>;
}

/** The usual number of terms in a block. */
export const BLOCK_TERMS = 64;

/** The first place from `from` on whose text is at least `text`. */
export function placeOf(texts: readonly ByteText[], text: ByteText, from = 0): number {
  let low = from;
  for (let high = texts.length; low < high;) {
    const middle = (low + high) >>> 1;
    if ((texts[middle] as ByteText) < text) low = middle + 1;
    else high = middle;
  }
  return low;
}

export function blockOf(bounds: readonly ByteText[], term: ByteText): number {
  const place = placeOf(bounds, term);
  return place < bounds.length && bounds[place] === term ? place : place - 1;
}

/**
 * Within a block it moves without a generator: `if (!cursor.step()) yield* cursor.nextBlock()`. It finds blocks by their
 * bounds and not by their numbers, since those of a tail may split meanwhile.
 */
export class TermCursor {
  /** Undefined at the end. */
  term: ByteText | undefined = undefined;
  private readonly dictionary: Dictionary;
  private block: TermBlock | undefined = undefined;
  private terms: readonly ByteText[] = [];
  private lower = '';
  private upper: ByteText | undefined = '';
  private place = 0;

  constructor(dictionary: Dictionary) {
    this.dictionary = dictionary;
  }

  /** Requires: it is not at the end. */
  get entry(): TermEntry {
    return (this.block as TermBlock).entry(this.place);
  }

  /** Moves to the first term that is at least `target`. */
  *seek(target: ByteText): Sliced<void> {
    const isInBlock = target >= this.lower && (this.upper === undefined || target < this.upper);
    if (!isInBlock) yield* this.open(blockOf(this.dictionary.bounds, target));
    if (!this.moveTo(placeOf(this.terms, target))) yield* this.nextBlock();
  }

  /** Moves to the last term that is below `target`. */
  *seekBefore(target: ByteText): Sliced<void> {
    this.term = undefined;
    if (target === '') return;
    yield* this.open(placeOf(this.dictionary.bounds, target) - 1);
    if (!this.moveTo(placeOf(this.terms, target) - 1)) yield* this.nextBlock(-1);
  }

  /** Returns false if the block has no further term in that direction. */
  step(direction: 1 | -1 = 1): boolean {
    return this.moveTo(this.place + direction);
  }

  *nextBlock(direction: 1 | -1 = 1): Sliced<void> {
    if (direction < 0) yield* this.seekBefore(this.lower);
    else if (this.upper !== undefined) yield* this.seek(this.upper);
  }

  private moveTo(place: number): boolean {
    this.place = place;
    this.term = place >= 0 && place < this.terms.length ? this.terms[place] : undefined;
    return this.term !== undefined;
  }

  private *open(number: number): Sliced<void> {
    const { dictionary } = this;
    this.lower = dictionary.bounds[number] as ByteText;
    this.upper = dictionary.bounds[number + 1];
    this.block = yield* dictionary.block(number);
    this.terms = this.block.terms;
  }
}
