/**
 * Posting lists: the documents that have a term, in blocks of up to 128 that can be skipped. All numbers are varints.
 *
 * ```
 * block      first document - last one of the previous block | last - first | highest frequency | least length
 *            bytes of its positions | bytes of its postings | postings
 * posting    4 * (document - previous one) + min(frequency, 3) | [frequency, from 3 on]
 * positions  for each posting, the distance of each position from the previous one
 * ```
 *
 * The frequency of a term that is not a word is 0. The length is that of the document's text, rounded down. The positions
 * are kept apart from the blocks, since only phrases need them.
 */

import { EMPTY } from '../../../util/bytes.ts';
import { Decoder, Encoder, requireIntact } from './coding.ts';
import { type Docs, seek } from './docs.ts';
import { BLOCK_POSTINGS, hits, keepWanted } from './hits.ts';

/** A word that occurs more often in one attribute has no stored positions, so a phrase must read the row. */
export const MAX_POSITIONS = 4096;

export const ESCAPED_FREQUENCY = 3;
const MAX_LENGTH = 2 ** 30 - 1;

export function storedPositions(frequency: number): number {
  return frequency > MAX_POSITIONS ? 0 : frequency;
}

/** The first number of a posting. `distance` is that from the previous document. */
export function postingCode(distance: number, frequency: number): number {
  return 4 * distance + Math.min(frequency, ESCAPED_FREQUENCY);
}

/** The blocks are bytes[start, end). The positions, if they were asked for, begin at positions[positionsAt]. */
export interface PostingList {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly positions: Uint8Array;
  readonly positionsAt: number;
}

export class PostingWriter {
  readonly blocks = new Encoder();
  readonly positions = new Encoder();
  count = 0;
  private readonly block = new Encoder();
  /** The open block has at most this many postings. */
  private inBlock = 0;
  private previousLast = 0;
  private first = 0;
  private last = 0;
  private maxFrequency = 0;
  private minLength = 0;
  private positionsAt = 0;

  clear(): void {
    this.blocks.clear();
    this.positions.clear();
    this.count = this.previousLast = 0;
  }

  /** Copies the posting's positions from `source`, which it advances. Requires: the documents ascend. */
  add(doc: number, frequency: number, length: number, source: Decoder): void {
    this.begin(doc, frequency, frequency === 0 ? 0 : Math.min(length, MAX_LENGTH) | 0, 1);
    this.block.varint(postingCode(doc - this.last, frequency));
    if (frequency >= ESCAPED_FREQUENCY) this.block.varint(frequency);
    this.positions.varints(source, storedPositions(frequency));
    this.last = doc;
    this.count++;
  }

  /**
   * Adds a whole list of `count` postings without decoding them, and raises each document by `offset`. Short lists share
   * a block. Requires: the reader was just opened, with the positions.
   */
  addList(reader: PostingReader, count: number, offset: number): void {
    while (reader.nextBlock()) {
      const first = reader.first + offset;
      this.begin(first, reader.maxFrequency, reader.minLength, Math.min(count, BLOCK_POSTINGS));
      reader.copyBlock(first - this.last, this.block, this.positions);
      this.last = reader.last + offset;
    }
    this.count += count;
  }

  /** Makes the open block ready for up to `count` postings, which begin at `doc`. */
  private begin(doc: number, maxFrequency: number, minLength: number, count: number): void {
    if (this.inBlock + count > BLOCK_POSTINGS) this.endBlock();
    if (this.inBlock === 0) {
      this.first = this.last = doc;
      this.maxFrequency = 0;
      this.minLength = MAX_LENGTH;
      this.positionsAt = this.positions.length;
    }
    this.inBlock += count;
    if (maxFrequency > this.maxFrequency) this.maxFrequency = maxFrequency;
    if (minLength < this.minLength) this.minLength = minLength;
  }

  /** Must also be called after the last posting. */
  endBlock(): void {
    const { blocks, block, first, last } = this;
    if (this.inBlock === 0) return;
    blocks.varint(first - this.previousLast).varint(last - first);
    blocks.varint(this.maxFrequency).varint(this.minLength);
    blocks.varint(this.positions.length - this.positionsAt).varint(block.length);
    blocks.raw(block.bytes, 0, block.length);
    block.clear();
    this.inBlock = 0;
    this.previousLast = last;
  }
}

/** A list is read with either `next` or `nextHits`. */
export class PostingReader {
  /** The header of the current block. */
  first = 0;
  last = 0;
  maxFrequency = 0;
  minLength = 0;
  /** The current posting: its place in the list that `next` was given, and its frequency. */
  place = 0;
  frequency = 0;
  /** The number of postings and headers that were decoded since `open`. */
  decoded = 0;
  private readonly input = new Decoder(EMPTY);
  private readonly positionInput = new Decoder(EMPTY);
  private doc = 0;
  private end = 0;
  private blockEnd = 0;
  private positionsEnd = 0;
  /** How many of the block's positions belong to the postings that `next` has decoded, and how many `positionInput` has passed. */
  private reachedPositions = 0;
  private passedPositions = 0;

  open({ bytes, start, end, positions, positionsAt }: PostingList): this {
    this.input.bytes = bytes;
    this.input.at = this.blockEnd = start;
    this.end = end;
    this.positionInput.bytes = positions;
    this.positionsEnd = positionsAt;
    this.last = this.place = this.decoded = 0;
    return this;
  }

  /** Returns false at the end. */
  nextBlock(): boolean {
    const { input } = this;
    input.at = this.blockEnd;
    if (input.at >= this.end) return false;
    this.doc = this.first = this.last + input.varint();
    this.last = this.first + input.varint();
    this.maxFrequency = input.varint();
    this.minLength = input.varint();
    this.positionInput.at = this.positionsEnd;
    this.positionsEnd += input.varint();
    this.blockEnd = input.varint() + input.at;
    this.reachedPositions = this.passedPositions = 0;
    this.decoded++;
    return true;
  }

  /** Copies the block that `nextBlock` has found, with its first posting at this distance from the previous document. */
  copyBlock(distance: number, postings: Encoder, positions: Encoder): void {
    const { input, positionInput } = this;
    postings.varint(postingCode(distance, input.varint())).raw(input.bytes, input.at, this.blockEnd);
    positions.raw(positionInput.bytes, positionInput.at, this.positionsEnd);
  }

  /** Moves to the next posting whose document is in `docs`, skipping the blocks that have none. Returns false at the end. */
  next(docs: Docs): boolean {
    const { input } = this;
    while (input.at < this.blockEnd || this.nextBlockWith(docs)) {
      const code = input.varint();
      const doc = (this.doc += code >> 2);
      const frequency = (code & 3) === ESCAPED_FREQUENCY ? input.varint() : code & 3;
      this.reachedPositions += storedPositions(frequency);
      this.decoded++;
      const place = (this.place = seek(docs, this.place, doc));
      if (place === docs.length) return false;
      this.frequency = frequency;
      if (docs[place] === doc) return true;
    }
    return false;
  }

  /** Like `next`, but several times as fast: it fills `hits` from a whole block. Returns their number, or -1 at the end. */
  nextHits(docs: Docs): number {
    if (!this.nextBlockWith(docs)) return -1;
    const { last, place: from } = this;
    const to = (this.place = seek(docs, from, last + 1));
    const count = this.decodeUpTo(docs[to - 1] as number);
    this.decoded += count;
    return keepWanted(count, this, docs, from, to);
  }

  /** Returns a decoder at the positions of a hit. The caller must read all of them, and ask for hits in their order. */
  positionsOfHit(hit: number): Decoder {
    return this.positionsAfter(hits.earlierPositions[hit] as number, storedPositions(hits.frequencies[hit] as number));
  }

  /** Returns a decoder at the positions of the current posting. The caller must read all of them. */
  positions(): Decoder {
    const count = storedPositions(this.frequency);
    return this.positionsAfter(this.reachedPositions - count, count);
  }

  /** Skips to the end of the block's first `earlier` positions. The caller then reads `count` more. */
  private positionsAfter(earlier: number, count: number): Decoder {
    this.positionInput.skipVarints(earlier - this.passedPositions);
    this.passedPositions = earlier + count;
    return this.positionInput;
  }

  /** Puts postings of the block into `hits` until it reaches `last`, with documents instead of places. Returns their number. */
  private decodeUpTo(last: number): number {
    const { input } = this;
    const { bytes } = input;
    const { places, frequencies, earlierPositions } = hits;
    for (let { at } = input, doc = this.first, positions = 0, count = 0; ;) {
      let code = bytes[at++] as number;
      let frequency = code & 3;
      earlierPositions[count] = positions;
      if (code >= 0x80 || frequency === ESCAPED_FREQUENCY) {
        input.at = at - 1;
        code = input.varint() | 0;
        if (frequency === ESCAPED_FREQUENCY) frequency = input.varint() | 0;
        positions += storedPositions(frequency);
        ({ at } = input);
      } else positions += frequency;
      places[count] = doc += code >> 2;
      frequencies[count++] = frequency;
      if (doc >= last) return count;
      requireIntact(count < BLOCK_POSTINGS);
    }
  }

  private nextBlockWith(docs: Docs): boolean {
    while (this.nextBlock()) {
      this.place = seek(docs, this.place, this.first);
      if (this.place === docs.length) return false;
      if ((docs[this.place] as number) <= this.last) return true;
    }
    return false;
  }
}
