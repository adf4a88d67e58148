/** Finds the first matches of a search that sorts by a NUMERIC attribute, by walking that attribute's entries in order. */

import type { ByteText } from '../../../util/byte-text.ts';
import type { Ranked, Search } from '../../query/search.ts';
import { afterPrefix, numberOfTerm, VALUE } from '../../query/term-format.ts';
import type { Plan, TermRange } from '../../query/term.ts';
import type { LocalSearch } from '../local-search.ts';
import { MatchCollector } from '../match-collector.ts';
import { RangeWalk } from './range-walk.ts';
import type { Reading, Sliced } from '../../../keyspace/rows/reading.ts';
import type { StoredIndex } from '../stored-index.ts';

export interface SortedRange {
  readonly range: TermRange;
  /** Whether the plan requires the range, so that every match has an entry in it. */
  readonly isRequired: boolean;
}

/** The entries whose order is that of the search, if there are any. */
export function sortedRangeOf({ definition, order }: Search, plan: Plan, index: StoredIndex): SortedRange | undefined {
  if (order.by !== 'attribute' || index.severalValues.has(order.attribute)) return undefined;
  const attribute = definition.attributes[order.attribute];
  if (attribute?.type !== 'NUMERIC' || !attribute.isIndexed) return undefined;
  for (const part of plan.kind === 'and' ? plan.children : [plan]) {
    if (part.kind === 'range' && part.attribute === order.attribute) return { range: part, isRequired: true };
  }
  return {
    range: { kind: 'range', attribute: order.attribute, from: VALUE, to: afterPrefix(VALUE) },
    isRequired: false,
  };
}

export interface SortedWalk extends SortedRange {
  readonly reading: Reading;
  readonly number: number;
  readonly request: LocalSearch;
  /** Throws `Miss`. */
  isMatch(key: ByteText): boolean;
  /** The walk gives up after this much work. */
  readonly mostCost: number;
}

/** Returns one more match than the request's limit, or all. Returns undefined if the caller must find them another way. */
export function* firstBySortedWalk(options: SortedWalk): Sliced<readonly Ranked[] | undefined> {
  const { reading, request } = options;
  const { isDescending } = request.search.order;
  const walk = new RangeWalk(reading, options.number, options.range, isDescending);
  const collector = new MatchCollector({ ...request, limit: request.limit + 1 });
  const lastCost = reading.spent + options.mostCost;
  let isOnEntry = false;
  const isComplete = yield* reading.run(() => {
    for (; isOnEntry || walk.next(); isOnEntry = false) {
      isOnEntry = true;
      if (collector.last !== undefined) return true;
      if (reading.spent > lastCost) return false;
      if (options.isMatch(walk.key)) collector.rank(walk.key, numberOfTerm(walk.value));
    }
    // Matches without the attribute have no entry, and sort last.
    return options.isRequired || collector.last !== undefined;
  });
  walk.close();
  return isComplete ? (yield* collector.finish(reading)).matches : undefined;
}
