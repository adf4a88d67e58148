/** Shows a transaction or script its own writes among the stored keys of a range. */

import type { Sliced } from '../rows/reading.ts';
import { databaseOfHead, keyText } from '../rows/row-key.ts';
import type { Row } from '../rows/row.ts';
import { hasKey, isPassed, type KeyPage, type KeyPages, sortKeys } from './key-range.ts';
import type { StoredPages, StoredQuery } from './stored-pages.ts';

export function withStagedRows(stored: StoredPages, rows: readonly Row[], query: StoredQuery): KeyPages {
  const { database, range, reverse } = query;
  const staged = new Map<string, Row>();
  for (const row of rows) {
    const key = keyText(row.head, row.headLength);
    if (databaseOfHead(row.head) === database && hasKey(range, key)) staged.set(key, row);
  }
  if (staged.size === 0) return stored;
  return {
    *next(count): Sliced<KeyPage> {
      const page = yield* stored.next(count);
      const keys = page.keys.filter(({ key }) => !staged.has(key));
      for (const [key, { live, type }] of staged) {
        if (!isPassed(key, page.last, reverse)) continue;
        if (live) keys.push({ key, type });
        staged.delete(key);
      }
      return { keys: sortKeys(keys, reverse), last: page.last };
    },
    close: () => stored.close(),
  };
}
