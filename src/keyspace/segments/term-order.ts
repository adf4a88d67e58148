/** The terms of a tail in their order: a list of short sorted blocks, so that adding a term moves only a few others. */

import type { ByteText } from '../../search/byte-text.ts';
import { BLOCK_TERMS } from './dictionary.ts';

/** Sorted texts. Their first bytes are kept as numbers too, which decide most comparisons without a cache miss. */
interface Run {
  readonly texts: ByteText[];
  readonly heads: number[];
}

export interface OrderedBlock extends Run {
  /** The number of each term, or 0 for an alias. */
  readonly numbers: number[];
}

/** A double cannot hold all their bits, but rounding keeps the order. */
const HEAD_BYTES = 8;

export class TermOrder {
  /** See `Dictionary.bounds`. */
  readonly bounds: Run = { texts: [''], heads: [0] };
  readonly blocks: OrderedBlock[] = [{ texts: [], heads: [], numbers: [] }];

  /** Requires: the term is new. */
  add(term: ByteText, number: number): void {
    const { bounds, blocks } = this;
    const head = headOf(term);
    const next = placeAfter(bounds, term, head);
    const block = blocks[next - 1] as OrderedBlock;
    const { texts, heads, numbers } = block;
    const place = placeAfter(block, term, head);
    texts.splice(place, 0, term);
    heads.splice(place, 0, head);
    numbers.splice(place, 0, number);
    if (texts.length < BLOCK_TERMS) return;
    const half = BLOCK_TERMS / 2;
    bounds.texts.splice(next, 0, texts[half] as ByteText);
    bounds.heads.splice(next, 0, heads[half] as number);
    blocks.splice(next, 0, { texts: texts.splice(half), heads: heads.splice(half), numbers: numbers.splice(half) });
  }
}

function headOf(text: ByteText): number {
  let [high, low] = [0, 0];
  for (let i = 0; i < HEAD_BYTES; i++) {
    const byte = i < text.length ? text.charCodeAt(i) : 0;
    if (i < HEAD_BYTES / 2) high = high * 256 + byte;
    else low = low * 256 + byte;
  }
  return high * 2 ** 32 + low;
}

function placeAfter({ texts, heads }: Run, text: ByteText, head: number): number {
  let low = 0;
  for (let high = heads.length; low < high;) {
    const middle = (low + high) >>> 1;
    const other = heads[middle] as number;
    if (other < head || (other === head && (texts[middle] as ByteText) <= text)) low = middle + 1;
    else high = middle;
  }
  return low;
}
