/** The built-in index of the labels of time series. Its definition is stored, so it must not change. */

import { type Condition, isMatcher, LABELS_FIELD, tagOf } from '../../commands/time-series/labels.ts';
import { LABELS } from '../../commands/time-series/layout.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { Index } from '../../search/service/search-service.ts';
import { KEY_PROPERTY } from '../../search/aggregate/loads.ts';
import { compileSearch } from '../../search/query/compile.ts';
import type { Projection } from '../../search/query/projection.ts';
import type { Search } from '../../search/query/search.ts';

/** Conditions beyond this length of the query are checked only on its matches. */
const MAX_QUERY_BYTES = 32 * 1024;

export const LABEL_INDEX: Index = {
  id: 'series-labels',
  aliases: [],
  definition: {
    name: 'the labels of time series',
    on: 'hash',
    builtIn: { type: rowType.TIME_SERIES, tag: LABELS },
    prefixes: [''],
    attributes: [
      {
        type: 'TAG',
        identifier: LABELS_FIELD,
        name: LABELS_FIELD,
        separator: ',',
        isCaseSensitive: true,
        isIndexed: true,
        isSortable: false,
        isUnnormalized: true,
        indexesMissing: false,
        indexesEmpty: false,
        hasSuffixTrie: false,
      },
    ],
    language: 'english',
    score: 1,
    analyzer: 2,
    options: [],
  },
};

export const KEY_AND_LABELS: Projection = {
  kind: 'values',
  loads: [KEY_PROPERTY, LABELS_FIELD].map((source) => ({
    source,
    name: source,
    isExplicit: true,
    showsAllMatches: false,
  })),
};

/** The search finds every series that satisfies the filter, and perhaps others. */
export function searchFor(filter: readonly Condition[]): Search {
  let query = '';
  for (const { name, values } of filter.filter(isMatcher)) {
    if (name.length * values.size > MAX_QUERY_BYTES) continue;
    const clause = `@${LABELS_FIELD}:{${Array.from(values, (value) => tagOf([name, value])).join('|')}} `;
    if (query.length + clause.length <= MAX_QUERY_BYTES) query += clause;
  }
  return compileSearch(LABEL_INDEX.definition, { query: query || '*', dialect: 2, isUnordered: true });
}
