/**
 * Another running process with this node's identity: one data directory is a copy of the other. Two processes that
 * vote as one member could break each other's promises, so the one started later exits. It finds out by calling the
 * address at which the cluster knows it, before it votes or serves anybody; or from a member that has met the other
 * one (cluster/bus-meeting.ts).
 */

import type { Bus } from '../cluster/bus.ts';
import { busMethod } from '../cluster/bus-method.ts';
import type { DuplicateNode } from '../cluster/bus-meeting.ts';
import type { DurableValues } from '../cluster/durable-values.ts';
import { priority } from '../cluster/frame.ts';
import { decodeTopology } from '../cluster/topology-codec.ts';
import { monotonicMs, type Env } from '../env/env.ts';
import { EMPTY } from '../util/bytes.ts';
import { busAddress, TOPOLOGY_KNOWN } from '../repl/topology/topology-keeper.ts';

/** How long a node whose address has changed waits for a process at the old one, if the call is not refused. */
const FORMER_TIMEOUT_MS = 500;

/** A message for the operator. */
export function duplicateText(duplicate: DuplicateNode): string {
  return (
    `${duplicate.reason}. One data directory is a copy of the other, and two processes must not vote as one member: ` +
    'stop the other one, or start this one with an empty dir'
  );
}

/** The address at which the cluster knows this node; undefined: none, or `address`. */
export function formerAddress(values: DurableValues, identity: string, address: string): string | undefined {
  const known = values.getValue(TOPOLOGY_KNOWN);
  if (known === undefined) return undefined;
  const self = decodeTopology(known).members.find((member) => member.identity === identity);
  const former = self === undefined ? address : busAddress(self);
  return former === address ? undefined : former;
}

/** Calls an address. If another run of this node is there, the bus has reported it (`onDuplicate`) before this resolves. */
export function callFormer(bus: Bus, env: Pick<Env, 'clock'>, address: string): Promise<void> {
  const deadlineMs = monotonicMs(env.clock) + FORMER_TIMEOUT_MS;
  const ping = { method: busMethod.PING, priority: priority.CONTROL, deadlineMs, epoch: 0, payload: EMPTY };
  return new Promise((resolve) => bus.requestAt(address, ping, () => resolve()));
}
