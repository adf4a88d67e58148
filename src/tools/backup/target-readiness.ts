/** Decides whether a running cluster is ready for a restore, and waits until it is. */

import { type Env, monotonicMs, sleep } from '../../env/env.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';

/** How long a cluster may take to become ready: a new one has to place its slots, and leases have to end. */
const READY_MS = 120_000;
const READY_POLL_MS = 500;

export interface NodeContents {
  readonly connection: { readonly address: string };
  readonly state: string;
  readonly backup: string;
  readonly keys: number;
  /** It has a 1 for each slot of which the node is a replica. */
  readonly slots: Uint8Array;
}

export interface WaitParts extends Pick<Env, 'clock' | 'timers'> {
  readonly print: (line: string) => void;
}

/** Calls `findObstacle` until it finds none. Rejects if that takes too long. */
export async function untilReady(
  findObstacle: () => Promise<string | undefined>,
  { clock, timers, print }: WaitParts,
): Promise<void> {
  const deadlineMs = monotonicMs(clock) + READY_MS;
  for (let isWaiting = false; ; isWaiting = true) {
    const obstacle = await findObstacle();
    if (obstacle === undefined) return;
    if (monotonicMs(clock) > deadlineMs) throw new Error(`the cluster is not ready: ${obstacle}`);
    if (!isWaiting) print(`waiting for the cluster: ${obstacle}`);
    await sleep(timers, READY_POLL_MS);
  }
}

/**
 * Names the replicas that still have keys, and throws if waiting cannot help. FLUSHALL is answered once a majority has it, so a
 * replica that was slow or down keeps its keys until hints or repair reach it. Another FLUSHALL need not ask that replica.
 */
export function whyNotEmpty(nodes: readonly NodeContents[], backupName: string): string | undefined {
  const behind = nodes.flatMap(({ keys, connection }) => (keys > 0 ? [connection.address] : []));
  if (behind.length === 0) return undefined;
  refuseClusterWithKeys(nodes, backupName);
  return `keys remain on ${behind.join(', ')}, although the other replicas are empty; if they stay, run KV.REPAIR START there`;
}

export function refuseClusterWithKeys(nodes: readonly NodeContents[], backupName: string): void {
  if (!majorityHasKeys(nodes)) return;
  const isRestored = nodes.some(({ state, backup }) => state === 'restored' && backup === backupName);
  const why = isRestored ? `backup ${backupName} has already been restored completely` : 'the cluster has keys';
  throw new Error(`${why}, and only an empty cluster can be restored into; FLUSHALL would empty it`);
}

/** A key that was written at quorum is stored by a majority of its slot's replicas. */
function majorityHasKeys(nodes: readonly NodeContents[]): boolean {
  for (let slot = 0; slot < SLOT_COUNT; slot++) {
    const replicas = nodes.filter(({ slots }) => slots[slot] === 1);
    if (2 * replicas.filter(({ keys }) => keys > 0).length > replicas.length) return true;
  }
  return false;
}
