/** The finding about nodes that have kept Redis's access rule through an upgrade. */

import { type Finding, notice } from './finding.ts';
import { type NodeFacts, numberIn } from './node-facts.ts';

/** It is a notice, because an upgrade must not change the exit code. */
export function ofAccess(nodes: readonly NodeFacts[]): Finding[] {
  const inheriting = nodes.filter(({ info }) => numberIn(info, 'acl_allkeys_inherited') > 0);
  const addresses = new Set(inheriting.map(({ address, member }) => member?.machine?.address ?? address));
  if (addresses.size === 0) return [];
  return [
    notice(
      `users with key patterns can list and flush all keys at ${[...addresses].join(', ')}, as before the upgrade`,
      'set acl-keyspace-commands on every node: patterns limits them, and allkeys keeps this',
    ),
  ];
}
