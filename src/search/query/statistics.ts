import type { Document } from './document.ts';
import { frequencyOf } from './occurrences.ts';
import type { Search, Statistics } from './search.ts';
import { lengthOf } from './words.ts';

/** Computes the statistics of a search from documents. */
export class StatisticsCounter {
  private readonly search: Search;
  private readonly frequencies: number[];
  private documents = 0;
  private totalLength = 0;

  constructor(search: Search) {
    this.search = search;
    this.frequencies = search.scoredWords.map(() => 0);
  }

  add(document: Document): void {
    const { definition, scoredWords } = this.search;
    this.documents++;
    this.totalLength += lengthOf(definition, document);
    scoredWords.forEach((word, i) => {
      if (frequencyOf(definition, document, word) !== undefined) this.frequencies[i] = (this.frequencies[i] ?? 0) + 1;
    });
  }

  result(): Statistics {
    return { documents: this.documents, totalLength: this.totalLength, frequencies: [...this.frequencies] };
  }
}

export function addStatistics(a: Statistics, b: Statistics): Statistics {
  return {
    documents: a.documents + b.documents,
    totalLength: a.totalLength + b.totalLength,
    frequencies: a.frequencies.map((frequency, i) => frequency + (b.frequencies[i] ?? 0)),
  };
}
