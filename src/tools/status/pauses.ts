/** What `kvorum status` says about a node that CLIENT PAUSE keeps closed, as `kvorum cutover` leaves its source. */

import { type Finding, problem } from './finding.ts';
import { type NodeFacts, numberIn } from './node-facts.ts';

/** A pause that ends sooner than this is taken for a part of some routine. */
const LONG_PAUSE_MS = 3_600_000;

/** `nowMs`: since 1970. */
export function isClosedToWrites(info: NodeFacts['info'], nowMs: number): boolean {
  return numberIn(info, 'paused_until_time') * 1000 - nowMs > LONG_PAUSE_MS;
}

export function ofPauses(nodes: readonly NodeFacts[], nowMs: number): Finding[] {
  const closed = nodes.filter(({ info }) => isClosedToWrites(info, nowMs));
  const addresses = [...new Set(closed.map(({ address, member }) => member?.machine?.address ?? address))];
  if (addresses.length === 0) return [];
  return [
    problem(
      `writes wait at ${addresses.join(', ')}, because of CLIENT PAUSE or a cut-over`,
      `unless the applications have moved to another server, run kvorum cutover --reopen ${addresses[0]}`,
    ),
  ];
}
