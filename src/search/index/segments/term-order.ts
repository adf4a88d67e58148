/** The terms of a tail in their order: a list of short sorted blocks, so that adding a term moves only a few others. */

import type { ByteText } from '../../../util/byte-text.ts';
import { BLOCK_TERMS } from './dictionary.ts';

/** Texts in their order. It holds only numbers, which are cheap to move. */
interface Run {
  /** The first bytes of each text, which decide most comparisons without a cache miss. */
  readonly heads: number[];
  /** Where each is in `TermOrder.texts`. */
  readonly places: number[];
}

export class TermOrder {
  /** See `Dictionary.bounds`. */
  readonly bounds: ByteText[] = [''];
  /** In the order in which they were added. The first text is the first bound. */
  private readonly texts: ByteText[] = [''];
  private readonly numbers: number[] = [0];
  private readonly firsts: Run = { heads: [0], places: [0] };
  private readonly blocks: Run[] = [{ heads: [], places: [] }];

  /** `number` is that of the term, or 0 for an alias. Requires: the term is new. */
  add(term: ByteText, number: number): void {
    const { firsts, blocks, texts } = this;
    const head = headOf(term);
    const next = this.placeAfter(firsts, term, head);
    const block = blocks[next - 1] as Run;
    insert(block, this.placeAfter(block, term, head), head, texts.length);
    texts.push(term);
    this.numbers.push(number);
    if (block.heads.length < BLOCK_TERMS) return;
    const upper = { heads: block.heads.splice(BLOCK_TERMS / 2), places: block.places.splice(BLOCK_TERMS / 2) };
    const first = upper.places[0] as number;
    insert(firsts, next, upper.heads[0] as number, first);
    this.bounds.splice(next, 0, texts[first] as ByteText);
    blocks.splice(next, 0, upper);
  }

  /** Returns a copy of a block: its terms, and the number of each. */
  blockAt(number: number): { terms: ByteText[]; numbers: number[] } {
    const { places } = this.blocks[number] as Run;
    return {
      terms: places.map((place) => this.texts[place] as ByteText),
      numbers: places.map((place) => this.numbers[place] as number),
    };
  }

  private placeAfter({ heads, places }: Run, text: ByteText, head: number): number {
    let low = 0;
    for (let high = heads.length; low < high;) {
      const middle = (low + high) >>> 1;
      const other = heads[middle] as number;
      if (other < head || (other === head && (this.texts[places[middle] as number] as ByteText) <= text))
        low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** `splice` would take several times as long. */
function insert({ heads, places }: Run, at: number, head: number, place: number): void {
  heads.push(head);
  places.push(place);
  for (let i = heads.length - 1; i > at; i--) {
    heads[i] = heads[i - 1] as number;
    places[i] = places[i - 1] as number;
  }
  heads[at] = head;
  places[at] = place;
}

/** A double cannot hold all their bits, but rounding keeps the order. */
const HEAD_BYTES = 8;

function headOf(text: ByteText): number {
  let [high, low] = [0, 0];
  for (let i = 0; i < HEAD_BYTES; i++) {
    const byte = i < text.length ? text.charCodeAt(i) : 0;
    if (i < HEAD_BYTES / 2) high = high * 256 + byte;
    else low = low * 256 + byte;
  }
  return high * 2 ** 32 + low;
}
