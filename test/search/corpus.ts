/** A few documents in memory, searched by a scan. The texts here are ordinary strings. */

import { parseJson } from '../../src/json/parse.ts';
import { encodeText } from '../../src/util/byte-text.ts';
import { compileSearch } from '../../src/search/query/compile.ts';
import { parseCreate } from '../../src/search/query/create-parser.ts';
import type { IndexDefinition } from '../../src/search/query/definition.ts';
import { type Document, IndexingFailure } from '../../src/search/query/document.ts';
import { matchDocument } from '../../src/search/query/match.ts';
import { type DocumentSource, readDocument } from '../../src/search/query/read-document.ts';
import { compareRanked, type Match, type SearchRequest } from '../../src/search/query/search.ts';
import { StatisticsCounter } from '../../src/search/query/statistics.ts';

/** The fields of a hash, or JSON text. */
export type Contents = Readonly<Record<string, string | Uint8Array>> | string;

/** `schema` is what follows the name in FT.CREATE. */
export function define(schema: string): IndexDefinition {
  return parseCreate(['index', ...encodeText(schema).split(' ')]);
}

export function sourceOf(contents: Contents, name = 'key'): DocumentSource & { key(): string } {
  const key = (): string => name;
  if (typeof contents === 'string') return { on: 'json', key, root: parseJson(contents) };
  return {
    on: 'hash',
    key,
    field: (field) => (contents[field] === undefined ? undefined : Buffer.from(contents[field])),
  };
}

export function floats(...numbers: readonly number[]): Buffer {
  return Buffer.from(new Float32Array(numbers).buffer);
}

export class Corpus {
  readonly definition: IndexDefinition;
  readonly documents = new Map<string, Document>();

  constructor(schema: string, keys: Readonly<Record<string, Contents>>) {
    this.definition = define(schema);
    for (const [key, contents] of Object.entries(keys)) {
      const document = readDocument(this.definition, sourceOf(contents, key));
      if (document !== undefined && !(document instanceof IndexingFailure)) this.documents.set(key, document);
    }
  }

  matches(query: string, options: Partial<SearchRequest> = {}): Match[] {
    const search = compileSearch(this.definition, { query: encodeText(query), dialect: 2, ...options });
    const counter = new StatisticsCounter(search);
    for (const document of this.documents.values()) counter.add(document);
    return [...this.documents]
      .flatMap(([key, document]) => matchDocument(search, key, document, counter.result()) ?? [])
      .sort((a, b) => compareRanked(search.order, a, b));
  }

  /** The keys that match, in the order of the search. */
  ranked(query: string, options: Partial<SearchRequest> = {}): string {
    return this.matches(query, options)
      .map(({ key }) => key)
      .join(' ');
  }

  /** The keys that match, in their own order. */
  keys(query: string, options: Partial<SearchRequest> = {}): string {
    return this.ranked(query, { isUnordered: true, ...options });
  }
}
