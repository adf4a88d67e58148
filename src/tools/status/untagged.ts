/** The finding about keys whose transactions only a hash tag can make cheaper (docs/transactions.md). */

import { type Finding, notice } from './finding.ts';
import type { NodeFacts } from './node-facts.ts';

const MAX_NAMED = 3;

export function ofUntagged(nodes: readonly NodeFacts[]): Finding[] {
  const rates = new Map<string, number>();
  for (const { prefix, perSecond } of nodes.flatMap(({ untagged = [] }) => untagged))
    rates.set(prefix, (rates.get(prefix) ?? 0) + perSecond);
  return [...rates]
    .sort(([, a], [, b]) => b - a)
    .slice(0, MAX_NAMED)
    .map(([prefix, rate]) =>
      notice(
        `keys ${prefix === '' ? 'without a prefix' : `with the prefix ${prefix}`} need a hash tag: ` +
          `${rate} transactions a second use them across replica sets, and they are too many to gather`,
        'give the keys that change together the same text in braces, as in {mail}:queue and {mail}:job:17',
      ),
    );
}
