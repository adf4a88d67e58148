/** FT.SPELLCHECK: finds the words of a query that no document has, and similar words to suggest for them. */

import { type ByteText, compareText, foldCase } from '../../util/byte-text.ts';
import { MAX_PATTERN_BYTES } from './limits.ts';
import { matchesPattern } from './patterns.ts';
import type { Pattern, QueryNode } from './query.ts';
import { SearchError } from './search-error.ts';
import type { Search } from './search.ts';

export interface Correction {
  readonly word: ByteText;
  /** The best come first. A score is the fraction of the documents that have the suggested word. */
  readonly suggestions: readonly (readonly [word: ByteText, score: number])[];
}

/** The suggestions for all words of a query, which are kept in memory. */
const MAX_SUGGESTIONS = 100_000;

export interface QueryWord {
  readonly pattern: Extract<Pattern, { kind: 'fuzzy' }>;
  readonly attributes: readonly number[];
  /** The number of documents that have each similar word. */
  readonly holders: Map<ByteText, number>;
  isCorrect: boolean;
}

export class SpellingCheck {
  private readonly words: readonly QueryWord[];
  private suggestions = 0;

  /** Throws `SearchError`. */
  constructor({ root }: Search, distance: number) {
    this.words = [...wordsIn(root)].map(([text, attributes]) => {
      if (text.length > MAX_PATTERN_BYTES) throw new SearchError(`A word is limited to ${MAX_PATTERN_BYTES} bytes`);
      return {
        pattern: { kind: 'fuzzy', text, distance },
        attributes: [...attributes],
        holders: new Map(),
        isCorrect: false,
      };
    });
  }

  /** The words of the query that are not known to be correct. */
  get unknownWords(): QueryWord[] {
    return this.words.filter(({ isCorrect }) => !isCorrect);
  }

  /** Notes that one more document has this word, or a similar one. */
  addHolder(word: QueryWord, found: ByteText): void {
    word.isCorrect ||= found === word.pattern.text;
    this.suggest(word, found, 1);
  }

  /** Suggests a word of a dictionary for the words of the query that resemble it. */
  include(entry: ByteText): void {
    const folded = foldCase(entry);
    for (const word of this.words) if (matchesPattern(word.pattern, folded)) this.suggest(word, entry, 0);
  }

  /** Accepts a word of a dictionary as correct. */
  exclude(entry: ByteText): void {
    const folded = foldCase(entry);
    for (const word of this.words) word.isCorrect ||= word.pattern.text === folded;
  }

  corrections(documents: number): Correction[] {
    return this.unknownWords.map(({ pattern, holders }) => ({
      word: pattern.text,
      suggestions: [...holders]
        .sort(([a, holdersOfA], [b, holdersOfB]) => holdersOfB - holdersOfA || compareText(a, b))
        .map(([word, count]) => [word, count === 0 ? 0 : count / Math.max(documents, count)]),
    }));
  }

  private suggest({ holders }: QueryWord, suggestion: ByteText, documents: number): void {
    const before = holders.get(suggestion);
    if (before === undefined && ++this.suggestions > MAX_SUGGESTIONS) {
      throw new SearchError(`The number of suggestions exceeds maximum of ${MAX_SUGGESTIONS}`);
    }
    holders.set(suggestion, (before ?? 0) + documents);
  }
}

/** The plain words of a query, with the attributes in which it looks for each. */
function wordsIn(node: QueryNode, found = new Map<ByteText, Set<number>>()): Map<ByteText, Set<number>> {
  if ('children' in node) for (const child of node.children) wordsIn(child, found);
  else if ('child' in node) wordsIn(node.child, found);
  else if (node.kind === 'text' && node.pattern.kind === 'exact') {
    found.set(node.pattern.text, new Set([...(found.get(node.pattern.text) ?? []), ...node.attributes]));
  }
  return found;
}
