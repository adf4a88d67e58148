/**
 * Lets a walk over sorted words skip those that cannot be within an edit distance of a given word. It does the job of a
 * Levenshtein automaton, with one row of the distance matrix for each character of a word's beginning.
 */

import { budget } from '../../util/budget.ts';
import { type ByteText, decodeText, encodeText, isAscii } from '../../util/byte-text.ts';
import { cost } from './limits.ts';

const FIRST_NON_ASCII = 0x80;

/** It is above all code points. */
const NO_CODE = 0x110000;

/** A walk's target grows no longer. It would otherwise lie beyond a word that the dictionary has cut short. */
const MAX_COMPLETED = 32;

export class FuzzyWalk {
  private readonly wanted: readonly number[];
  private readonly distance: number;
  /**
   * Row i has the distances between the first i characters of `path` and each beginning of the wanted word. Only those
   * within `distance` of the diagonal are computed, since the others are too large in any case.
   */
  private readonly rows: number[][];
  private readonly path: number[] = [];
  private depth = 0;

  constructor(word: ByteText, distance: number) {
    this.wanted = codePointsOf(word);
    this.distance = distance;
    this.rows = [Array.from({ length: this.wanted.length + 1 }, (_, i) => i)];
  }

  /** Returns undefined if the word may match. Otherwise no word from this one up to the returned text does. */
  skipFrom(word: ByteText): ByteText | undefined {
    const codes = isAscii(word) ? undefined : codePointsOf(word);
    for (let i = 0; i < (codes ?? word).length; i++) {
      const code = codes === undefined ? word.charCodeAt(i) : (codes[i] as number);
      if ((i < this.depth && this.path[i] === code) || this.extend(i, code)) continue;
      if (codes === undefined) return this.firstMatchAfter(word, i);
      const beginning = encodeText(codes.slice(0, i + 1).reduce((text, each) => text + String.fromCodePoint(each), ''));
      // Bytes that are not UTF-8 have no place in the order of characters.
      return word.startsWith(beginning) && word < `${beginning}\xff` ? `${beginning}\xff` : undefined;
    }
    return undefined;
  }

  /** Makes this the character at `at` of the path. Returns false if no word that begins so is close enough. */
  private extend(at: number, code: number): boolean {
    const { wanted, rows, distance } = this;
    const above = rows[at] as number[];
    const row = rows[at + 1] ?? this.addRow();
    let least = (row[0] = at + 1);
    for (let i = Math.max(0, at - distance); i < wanted.length && i <= at + distance; i++) {
      const replaced = (above[i] as number) + (wanted[i] === code ? 0 : 1);
      row[i + 1] = Math.min(replaced, (above[i + 1] as number) + 1, (row[i] as number) + 1);
      least = Math.min(least, row[i + 1] as number);
    }
    budget.spend(cost.CLAUSE);
    this.path[at] = code;
    this.depth = least <= distance ? at + 1 : at;
    return least <= distance;
  }

  private addRow(): number[] {
    const row = (this.rows[0] as number[]).map(() => this.distance + 1);
    budget.spend(4 * row.length);
    this.rows.push(row);
    return row;
  }

  /**
   * Returns the least text that matches and follows all words which begin like this one up to and including `failedAt`.
   * The text ends early where it would leave ASCII. Each seek in a dictionary costs more than this.
   */
  private firstMatchAfter(word: ByteText, failedAt: number): ByteText {
    let at = failedAt;
    let code = this.nextCode(at, word.charCodeAt(at));
    while (code === NO_CODE && at > 0) code = this.nextCode(--at, word.charCodeAt(at));
    let text = word.slice(0, at);
    for (; code < FIRST_NON_ASCII; code = this.nextCode(at, -1)) {
      text += String.fromCharCode(code);
      this.extend(at++, code);
      if (at >= MAX_COMPLETED || (this.rows[at]?.[this.wanted.length] as number) <= this.distance) return text;
    }
    return text + String.fromCharCode(FIRST_NON_ASCII);
  }

  /** Returns the least character above `after` that may stand at this place of the path, or `NO_CODE`. */
  private nextCode(at: number, after: number): number {
    const { wanted, distance } = this;
    const row = this.rows[at] as number[];
    let next = NO_CODE;
    for (let i = Math.max(0, at - distance); i < row.length && i <= at + distance; i++) {
      // Any character will do while an edit is left. After that, it must continue the wanted word.
      if ((row[i] as number) < distance) return after + 1;
      if (row[i] === distance && i < wanted.length && (wanted[i] as number) > after)
        next = Math.min(next, wanted[i] as number);
    }
    return next;
  }
}

function codePointsOf(word: ByteText): number[] {
  budget.spend(cost.TERM + word.length * cost.CLAUSE);
  return Array.from(decodeText(word), (character) => character.codePointAt(0) as number);
}
