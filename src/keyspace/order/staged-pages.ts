/** Shows a transaction or script its own writes among the stored keys of a range. */

import type { Sliced } from '../rows/reading.ts';
import { keyText } from '../rows/row-key.ts';
import type { Row } from '../rows/row.ts';
import { isPassed, type KeyPage, type KeyPages, sortKeys } from './key-range.ts';
import type { StoredPages } from './stored-pages.ts';

/** `nextSeen` walks the rows of the range that the view has looked up. */
export function withStagedRows(stored: StoredPages, nextSeen: () => Row | undefined, reverse: boolean): KeyPages {
  let row = nextSeen();
  if (row === undefined) return stored;
  let page: KeyPage | undefined;
  return {
    *next(count): Sliced<KeyPage> {
      page ??= yield* stored.next(count);
      const staged = new Map<string, Row>();
      let { last } = page;
      for (let passed = 1; row !== undefined && last === page.last; row = nextSeen(), passed++) {
        const key = keyText(row.head, row.headLength);
        if (!isPassed(key, last, reverse)) break;
        if (row.dirty) staged.set(key, row);
        // Any number of new keys may lie within one stored page.
        if (passed > count) last = key;
      }
      const keys = page.keys.filter(({ key }) => isPassed(key, last, reverse) && !staged.has(key));
      for (const [key, { live, type }] of staged) if (live) keys.push({ key, type });
      page =
        last === page.last
          ? undefined
          : { ...page, keys: page.keys.filter(({ key }) => !isPassed(key, last, reverse)) };
      return { keys: sortKeys(keys, reverse), last };
    },
    close: () => stored.close(),
  };
}
