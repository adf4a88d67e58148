/** Finds out whether the members have room for the copies that a rebalance would give them. */

import { machineOf } from '../../cluster/machines.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import type { Kernel } from '../../kernel/kernel.ts';
import type { Preview } from '../../repl/topology/rebalance-control.ts';
import { sum } from '../../util/arrays.ts';
import { wire } from '../../util/wire.ts';

/** The sizes are estimates, and compaction needs space for a second copy of what it merges. */
const DISK_MARGIN = 2;

interface Room {
  /** The free space of the node's disk beyond the reserve at which it refuses writes. */
  readonly diskBytes: number;
  /** What the node can store before it evicts keys or replies OOM. */
  readonly belowLimitBytes: number;
}

export const ROOM = method<null, Room>({
  name: 'ROOM',
  number: 107,
  since: 'faebcdce',
  route: 'rebalancer → members',
  purpose: 'ask how much more data a member can store',
  timeoutMs: 2_000,
  request: wire.nothing,
  answer: wire.struct({ diskBytes: wire.f64, belowLimitBytes: wire.f64 }),
});

export function ownRoom({ env, config, engine, server: { eviction } }: Kernel): Room {
  const limit = (eviction.isOn && config.get('maxmemory')) || Infinity;
  return {
    diskBytes: env.disk.freeBytes(config.get('dir')) - engine.diskNeededBytes,
    belowLimitBytes: limit - eviction.storedBytes,
  };
}

/** Resolves to the reason why the plan must not be carried out, or to undefined if every member has room for it. */
export async function whyNoRoom({ members }: Preview, peers: Pick<Peers, 'ask'>): Promise<string | undefined> {
  const gaining = members.filter(({ bytesIn, slotsNow, slotsAfter }) => bytesIn > 0 || slotsAfter > slotsNow);
  const reasons = gaining.map(async ({ member, bytesIn }) => {
    const room = await peers.ask(member.id, ROOM, null);
    const address = formatHostPort(member);
    if (room === undefined) return `${address} does not say how much room it has; it may run an earlier release`;
    // The shards of a machine usually share one disk.
    const shards = gaining.filter((other) => machineOf(other.member) === machineOf(member));
    if (room.diskBytes <= DISK_MARGIN * sum(shards.map((shard) => shard.bytesIn)))
      return `the disk of ${address} has no room for the copies`;
    return room.belowLimitBytes < bytesIn ? `the copies would take ${address} above its maxmemory` : undefined;
  });
  return (await Promise.all(reasons)).find((reason) => reason !== undefined);
}
