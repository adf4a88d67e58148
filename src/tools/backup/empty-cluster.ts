/**
 * Decides whether a cluster is empty enough for a restore. FLUSHALL is answered once a majority has it, so a replica that was
 * slow or down keeps its keys until hints or repair reach it. Another FLUSHALL need not ask that replica, and would not help.
 */

import { type Env, monotonicMs, sleep } from '../../env/env.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { type NodeStatus, READY_MS, READY_POLL_MS } from './restore-target.ts';

export interface StoredKeys extends Pick<NodeStatus, 'keys' | 'slots'> {
  readonly connection: { readonly address: string };
}

interface WaitParts {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly print: (line: string) => void;
}

/** A key that was written at quorum is stored by a majority of its slot's replicas. */
export function majorityHasKeys(nodes: readonly StoredKeys[]): boolean {
  for (let slot = 0; slot < SLOT_COUNT; slot++) {
    const replicas = nodes.filter(({ slots }) => slots[slot] === 1);
    if (2 * replicas.filter(({ keys }) => keys > 0).length > replicas.length) return true;
  }
  return false;
}

/** Waits while only a minority has keys, and resolves to whether all nodes are empty then. Rejects if that takes too long. */
export async function becomesEmpty(
  statuses: () => Promise<readonly StoredKeys[]>,
  { env, print }: WaitParts,
): Promise<boolean> {
  const deadlineMs = monotonicMs(env.clock) + READY_MS;
  for (let isWaiting = false; ; isWaiting = true) {
    const nodes = await statuses();
    const behind = nodes.flatMap(({ keys, connection }) => (keys > 0 ? [connection.address] : []));
    if (behind.length === 0) return true;
    if (majorityHasKeys(nodes)) return false;
    const obstacle = `keys remain on ${behind.join(', ')}, although the other replicas are empty`;
    if (monotonicMs(env.clock) > deadlineMs)
      throw new Error(`the cluster is not ready: ${obstacle}; run KV.REPAIR START there, and repeat this command`);
    if (!isWaiting) print(`waiting for the cluster: ${obstacle}`);
    await sleep(env.timers, READY_POLL_MS);
  }
}
