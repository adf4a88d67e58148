/**
 * The dictionary of a segment. All numbers are varints.
 *
 * ```
 * FIRST_TERMS   one blob: the bound of each block, as texts
 * TERMS         a blob for each block. For each term:
 *               bytes shared with the previous term | text, the rest | number of postings, 0 for an alias
 *               0 | number of its blobs in POSTINGS and POSITIONS                      a long list
 *               bytes of the blocks | bytes of the positions | blocks | positions      a short list (postings.ts)
 * ```
 */

import type { ByteText } from '../../../util/byte-text.ts';
import { latin1 } from '../../../util/bytes.ts';
import { Decoder, Encoder, requireIntact } from './coding.ts';
import { file } from './columns.ts';
import { BLOCK_TERMS, type TermBlock, type TermEntry } from './dictionary.ts';
import type { PostingWriter } from './postings.ts';

/** A longer list has blobs of its own, so that a walk over the terms need not read it. */
const MAX_SHORT_LIST_BYTES = 256;

const MAX_BLOCK_BYTES = 8 * 1024;

/** What a decoded term takes besides its bytes. */
const TERM_OVERHEAD_BYTES = 36;

type Put = (file: number, number: number, bytes: Uint8Array) => void;

export class TermsWriter {
  private readonly put: Put;
  private readonly bounds = new Encoder();
  private readonly block = new Encoder();
  private previous = '';
  private terms = 0;
  private blocks = 0;
  private longLists = 0;

  constructor(put: Put) {
    this.put = put;
  }

  /** Requires: the terms ascend. */
  add(term: ByteText, { count, blocks, positions }: PostingWriter): void {
    const { block, previous } = this;
    if (this.terms === BLOCK_TERMS || block.length > MAX_BLOCK_BYTES) this.endBlock();
    let shared = 0;
    while (shared < previous.length && previous.charCodeAt(shared) === term.charCodeAt(shared)) shared++;
    if (this.terms++ === 0) {
      this.bounds.text(this.blocks === 0 ? '' : term.slice(0, shared + 1));
      shared = 0;
    }
    this.previous = term;
    block.varint(shared).text(term.slice(shared)).varint(count);
    if (count === 0) return;
    if (blocks.length + positions.length <= MAX_SHORT_LIST_BYTES) {
      block.varint(blocks.length).varint(positions.length);
      block.raw(blocks.bytes, 0, blocks.length).raw(positions.bytes, 0, positions.length);
      return;
    }
    block.varint(0).varint(this.longLists);
    this.put(file.POSTINGS, this.longLists, blocks.written);
    this.put(file.POSITIONS, this.longLists++, positions.written);
  }

  /** Requires: there is at least one term. */
  finish(): void {
    this.endBlock();
    this.put(file.FIRST_TERMS, 0, this.bounds.written);
  }

  private endBlock(): void {
    this.put(file.TERMS, this.blocks++, this.block.written);
    this.block.clear();
    this.terms = 0;
  }
}

export function decodeBounds(bytes: Uint8Array): { bounds: ByteText[]; heldBytes: number } {
  const bounds: ByteText[] = [];
  for (const input = new Decoder(bytes); !input.isAtEnd;) bounds.push(input.text());
  return { bounds, heldBytes: bytes.length + bounds.length * TERM_OVERHEAD_BYTES };
}

export function decodeTerms(bytes: Uint8Array): StoredTerms {
  return new StoredTerms(bytes);
}

class StoredTerms implements TermBlock {
  readonly terms: ByteText[] = [];
  readonly heldBytes: number;
  private readonly input: Decoder;
  /** Where the number of each term's postings is. */
  private readonly starts: number[] = [];

  constructor(bytes: Uint8Array) {
    const input = (this.input = new Decoder(bytes));
    const term = new Encoder();
    this.heldBytes = bytes.length;
    while (!input.isAtEnd) {
      const shared = input.varint();
      requireIntact(shared <= term.length);
      term.length = shared;
      const rest = input.varint();
      term.raw(bytes, input.at, (input.at += rest));
      this.terms.push(latin1(term.bytes, 0, term.length));
      this.starts.push(input.at);
      this.heldBytes += term.length + TERM_OVERHEAD_BYTES;
      if (input.varint() === 0) continue;
      const blockBytes = input.varint();
      const positionBytes = input.varint();
      if (blockBytes > 0) input.at += blockBytes + positionBytes;
    }
  }

  entry(place: number): TermEntry {
    const { input } = this;
    const term = this.terms[place] as ByteText;
    input.at = this.starts[place] as number;
    const count = input.varint();
    if (count === 0) return { term, count, list: 0 };
    const blockBytes = input.varint();
    const number = input.varint();
    if (blockBytes === 0) return { term, count, list: number };
    const { bytes, at: start } = input;
    const end = start + blockBytes;
    return { term, count, list: { bytes, start, end, positions: bytes, positionsAt: end } };
  }
}
