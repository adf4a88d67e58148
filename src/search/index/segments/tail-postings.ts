/**
 * The posting lists of a tail. Each is one run of bytes in a common array, so reading it costs one cache miss, and not
 * one for each posting. A list that outgrows its room moves to the end of the array, where it gets twice as much.
 *
 * A list is a sequence of postings as in postings.ts, each followed by its positions.
 */

import { MAX_VARINT_BYTES, writeVarint } from '../../../engine/varint.ts';
import { Decoder, grown } from './coding.ts';
import { ESCAPED_FREQUENCY, postingCode, type PostingWriter, storedPositions } from './postings.ts';

/** The fields of an element of `lists`. */
const list = { COUNT: 0, LAST_DOC: 1, START: 2, LENGTH: 3, FIELDS: 4 } as const;

const LEAST_ROOM = 8;

/** The beginning of the posting that is being added. */
const head = new Uint8Array(2 * MAX_VARINT_BYTES);

export class TailPostings {
  /** By the number of the term. */
  private lists = new Int32Array(2 * list.FIELDS);
  private bytes = new Uint8Array(LEAST_ROOM);
  private usedBytes = 0;

  get heldBytes(): number {
    return this.usedBytes;
  }

  countOf(term: number): number {
    return this.lists[term * list.FIELDS + list.COUNT] as number;
  }

  /**
   * Copies the posting's positions from `source`, which it advances. It ignores a term that the document has had already.
   * Requires: the documents ascend, and a new term has the next number.
   */
  add(term: number, doc: number, frequency: number, source: Decoder): void {
    const of = term * list.FIELDS;
    if (of === this.lists.length) this.lists = grown(this.lists, 0);
    const { lists } = this;
    const { bytes: positions, at: from } = source;
    source.skipVarints(storedPositions(frequency));
    const count = lists[of + list.COUNT] as number;
    const distance = doc - (lists[of + list.LAST_DOC] as number);
    if (distance === 0 && count > 0) return;
    let headBytes = writeVarint(head, 0, postingCode(distance, frequency));
    if (frequency >= ESCAPED_FREQUENCY) headBytes = writeVarint(head, headBytes, frequency);
    const end = source.at;
    let at = this.extend(of, headBytes + end - from);
    const { bytes } = this;
    for (let i = 0; i < headBytes; i++) bytes[at++] = head[i] as number;
    for (let i = from; i < end; i++) bytes[at++] = positions[i] as number;
    lists[of + list.COUNT] = count + 1;
    lists[of + list.LAST_DOC] = doc;
  }

  /** Adds the postings of a term to the writer. `lengths` are those of the documents. */
  copyTo(writer: PostingWriter, term: number, lengths: Float64Array): void {
    const input = new Decoder(this.bytes, this.lists[term * list.FIELDS + list.START]);
    for (let left = this.countOf(term), doc = 0; left > 0; left--) {
      const code = input.varint();
      doc += code >> 2;
      writer.add(doc, (code & 3) === ESCAPED_FREQUENCY ? input.varint() : code & 3, lengths[doc] as number, input);
    }
  }

  /** Makes a list longer, and returns where the new bytes belong. */
  private extend(of: number, added: number): number {
    const { lists } = this;
    const length = lists[of + list.LENGTH] as number;
    let start = lists[of + list.START] as number;
    lists[of + list.LENGTH] = length + added;
    if (length === 0 || length + added > roomFor(length)) {
      const moved = this.usedBytes;
      this.usedBytes += roomFor(length + added);
      if (this.usedBytes > this.bytes.length) this.bytes = grown(this.bytes, this.usedBytes);
      if (length > 0) this.bytes.copyWithin(moved, start, start + length);
      lists[of + list.START] = start = moved;
    }
    return start + length;
  }
}

/** The least power of two that is enough. */
function roomFor(length: number): number {
  return length <= LEAST_ROOM ? LEAST_ROOM : 1 << (32 - Math.clz32(length - 1));
}
