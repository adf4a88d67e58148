/** What `kvorum status` says about ordered prefixes. Each node orders its own keys. */

import { minOf } from '../../util/arrays.ts';
import { counted } from '../tool.ts';
import { cli, type Finding, notice } from './finding.ts';
import { type NodeFacts, numberIn } from './node-facts.ts';

export function ofOrdering(nodes: readonly NodeFacts[]): Finding[] {
  const percentOf = ({ info }: NodeFacts): number => numberIn(info, 'order_backfill_percent');
  const busy = nodes.filter((node) => numberIn(node.info, 'ordered_prefixes') > 0 && percentOf(node) < 100);
  if (busy[0] === undefined) return [];
  return [
    notice(
      `existing keys are being ordered on ${counted(busy.length, 'node')}: at least ${minOf(busy.map(percentOf))} % done`,
      `wait; ranges may be slow until then, and ${cli(busy[0].address)} KV.RANGEINFO shows each prefix`,
    ),
  ];
}
