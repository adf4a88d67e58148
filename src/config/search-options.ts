/** Queries over indexes: a part of the option table (`option-table.ts`), with the names of Redis 8. */

import { integer, tolerant } from './option.ts';

export const searchOptions = {
  'search-default-dialect': tolerant(
    integer({ initial: 1, min: 1, max: 4, summary: 'dialect of a query that does not name one' }),
  ),
  'search-max-search-results': tolerant(
    integer({ initial: 1_000_000, min: 0, max: 2 ** 31 - 1, summary: 'largest offset, count and KNN of FT.SEARCH' }),
  ),
  'search-timeout': tolerant(
    integer({ initial: 0, min: 0, max: 2 ** 31 - 1, summary: 'milliseconds after which a query fails; 0: no limit' }),
  ),
} as const;

export const searchOptionNames = Object.keys(searchOptions) as readonly (keyof typeof searchOptions)[];
