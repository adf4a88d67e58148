/**
 * Lets a walk over sorted words skip those that cannot be within an edit distance of a given word. It does the job of a
 * Levenshtein automaton, with one row of the distance matrix for each character of a word's beginning.
 */

import { budget } from '../util/budget.ts';
import { type ByteText, decodeText, encodeText, isAscii } from './byte-text.ts';
import { cost } from './limits.ts';

const FIRST_NON_ASCII = 0x80;

export class FuzzyWalk {
  private readonly wanted: readonly number[];
  private readonly distance: number;
  /** Row i has the distances between the first i characters of `path` and each beginning of the wanted word. */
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
      if (codes === undefined) return word.slice(0, i) + String.fromCharCode(this.nextAscii(i, code));
      const beginning = encodeText(codes.slice(0, i + 1).reduce((text, each) => text + String.fromCodePoint(each), ''));
      // Bytes that are not UTF-8 have no place in the order of characters.
      return word.startsWith(beginning) && word < `${beginning}\xff` ? `${beginning}\xff` : undefined;
    }
    return undefined;
  }

  /** Makes this the character at `at` of the path. Returns false if no word that begins so is close enough. */
  private extend(at: number, code: number): boolean {
    const { wanted, rows } = this;
    const above = rows[at] as number[];
    const row = (rows[at + 1] ??= [...above]);
    let least = (row[0] = at + 1);
    for (let i = 0; i < wanted.length; i++) {
      const replaced = (above[i] as number) + (wanted[i] === code ? 0 : 1);
      row[i + 1] = Math.min(replaced, (above[i + 1] as number) + 1, (row[i] as number) + 1);
      least = Math.min(least, row[i + 1] as number);
    }
    budget.spend(cost.CLAUSE + 4 * wanted.length);
    this.path[at] = code;
    this.depth = least <= this.distance ? at + 1 : at;
    return least <= this.distance;
  }

  /** Once a character has failed, no edit is left, so only one that continues the wanted word can take its place. */
  private nextAscii(at: number, failed: number): number {
    const row = this.rows[at] as number[];
    let next = FIRST_NON_ASCII;
    for (let i = 0; i < this.wanted.length; i++) {
      const code = this.wanted[i] as number;
      if (code > failed && code < next && (row[i] as number) <= this.distance) next = code;
    }
    return next;
  }
}

function codePointsOf(word: ByteText): number[] {
  budget.spend(cost.TERM + word.length * cost.CLAUSE);
  return Array.from(decodeText(word), (character) => character.codePointAt(0) as number);
}
