/** The finding about cut links, which the bus hides from clients (docs/design/detours.md). */

import { type Finding, notice } from './finding.ts';
import { type NodeFacts, numberIn } from './node-facts.ts';

export function ofDetours(nodes: readonly NodeFacts[]): Finding[] {
  const ends = nodes.filter(({ info }) => numberIn(info, 'cluster_peers_relayed') > 0).map(({ address }) => address);
  if (ends.length === 0) return [];
  return [
    notice(
      `a link between nodes is cut, so other nodes relay the traffic of ${ends.join(', ')}`,
      'check the network and the firewall between them before you stop a node; their logs name the relay',
    ),
  ];
}
