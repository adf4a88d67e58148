/**
 * Detects another running process with this node's identity, which means that a data directory was copied. Two
 * processes that vote as one member could break each other's promises, so the one that started later exits. It finds
 * the other by connecting to its own address in the topology before it votes or serves clients, or is told by a member
 * that is connected to the other (cluster/bus-meeting.ts).
 */

import type { Bus } from '../cluster/bus.ts';
import { busMethod } from '../cluster/bus-method.ts';
import type { DuplicateNode } from '../cluster/bus-meeting.ts';
import type { DurableValues } from '../schema/durable-values.ts';
import { priority } from '../cluster/frame.ts';
import { decodeTopology } from '../cluster/topology-codec.ts';
import { monotonicMs, type Env } from '../env/env.ts';
import { EMPTY } from '../util/bytes.ts';
import { busAddress, TOPOLOGY_KNOWN } from '../repl/topology/topology-keeper.ts';

/** How long a node whose address has changed waits for an answer from its old address. */
const FORMER_TIMEOUT_MS = 500;

/** A message for the operator. */
export function duplicateText(duplicate: DuplicateNode): string {
  return (
    `${duplicate.reason}. One data directory is a copy of the other, and two processes must not vote as one member: ` +
    'stop the other one, or start this one with an empty dir'
  );
}

/** Returns this node's address in the stored topology, or undefined if there is none or it equals `address`. */
export function formerAddress(values: DurableValues, identity: string, address: string): string | undefined {
  const known = values.getValue(TOPOLOGY_KNOWN);
  if (known === undefined) return undefined;
  const self = decodeTopology(known).members.find((member) => member.identity === identity);
  const former = self === undefined ? address : busAddress(self);
  return former === address ? undefined : former;
}

/** Pings an address. If a duplicate of this node is there, the bus calls `onDuplicate` before this resolves. */
export function callFormer(bus: Bus, env: Pick<Env, 'clock'>, address: string): Promise<void> {
  const deadlineMs = monotonicMs(env.clock) + FORMER_TIMEOUT_MS;
  const ping = { method: busMethod.PING, priority: priority.CONTROL, deadlineMs, epoch: 0, payload: EMPTY };
  return new Promise((resolve) => bus.requestAt(address, ping, () => resolve()));
}
