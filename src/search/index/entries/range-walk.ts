/** A walk over the entries of a range of terms, in the order of their values. */

import { compareRanges, copyOf, EMPTY, latin1 } from '../../../util/bytes.ts';
import type { Cursor } from '../../../engine/store.ts';
import type { ByteText } from '../../../util/byte-text.ts';
import type { TermRange } from '../../query/term.ts';
import { entryKey, TERM_AT, termEnd, valueOfTerm } from '../index-keys.ts';
import { cost, type Reading } from '../../../keyspace/rows/reading.ts';

/** After this many entries of a term that the range does not accept, the walk seeks the next term. */
const STEPS_BEFORE_SEEK = 8;

/** The cost of asking `TermRange.accepts`. */
const ACCEPT_COST = 12 * cost.STEP;

export class RangeWalk {
  /** The key of the current entry. */
  key: ByteText = '';
  /** How many entries of the current term the walk has seen, including the current one. */
  ofTerm = 0;
  private readonly reading: Reading;
  private readonly number: number;
  private readonly range: TermRange;
  private readonly reverse: boolean;
  private readonly cursor: Cursor;
  /** The current term is term[0, termLength), in the form in which the keys of its entries begin. */
  private term: Uint8Array = EMPTY;
  private termLength = 0;
  private isAccepted = true;
  private target: Uint8Array | undefined = undefined;

  constructor(reading: Reading, number: number, range: TermRange, reverse = false) {
    const { attribute, from, to } = range;
    this.reading = reading;
    this.number = number;
    this.range = range;
    this.reverse = reverse;
    this.cursor = reading.cursor(entryKey(number, attribute, from), entryKey(number, attribute, to), reverse);
  }

  /** The value of the current entry's term. */
  get value(): ByteText {
    return valueOfTerm(this.term, TERM_AT, this.termLength);
  }

  /** Moves to the next entry that the range accepts. Returns false at the end. Throws `Miss`. */
  next(): boolean {
    const { reading, cursor } = this;
    for (;;) {
      if (!(this.target === undefined ? reading.next(cursor) : reading.seek(cursor, this.target))) return false;
      this.target = undefined;
      const entry = cursor.key;
      const end = termEnd(entry, TERM_AT);
      if (end !== this.termLength || compareRanges(entry, 0, end, this.term, 0, end) !== 0) this.enter(entry, end);
      this.ofTerm++;
      if (this.isAccepted) {
        this.key = latin1(entry, end);
        return true;
      }
      if (this.ofTerm >= STEPS_BEFORE_SEEK && !this.reverse) this.skipTerm();
    }
  }

  /** Makes the next step leave the current term. Requires: the walk is not in reverse. */
  skipTerm(): void {
    this.target = entryKey(this.number, this.range.attribute, `${this.value}\0`);
  }

  close(): void {
    this.reading.closeCursor(this.cursor);
  }

  private enter(entry: Uint8Array, end: number): void {
    if (end > this.term.length) this.term = copyOf(entry);
    else for (let i = 0; i < end; i++) this.term[i] = entry[i] as number;
    this.termLength = end;
    this.ofTerm = 0;
    const { accepts } = this.range;
    if (accepts === undefined) return;
    this.reading.spend(ACCEPT_COST);
    this.isAccepted = accepts(this.value);
  }
}
