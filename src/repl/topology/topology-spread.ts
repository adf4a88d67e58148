/**
 * Waits until the other members use a topology document. KV.POLICY does that before it replies, so that a client's next
 * write follows the new policy at whichever node it arrives.
 */

import { retryMs } from '../../background/retry.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Topology } from '../../cluster/topology.ts';
import { type Env, monotonicMs, sleep } from '../../env/env.ts';
import type { Peers } from '../../cluster/peers.ts';
import { TOPOLOGY_GET } from './topology-keeper.ts';

export interface SpreadDeps {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly peers: Pick<Peers, 'ask'>;
  readonly view: Pick<ClusterView, 'self' | 'nameOf' | 'isHealthy'>;
}

/** Resolves when every healthy member uses this document or a later one, or at the deadline. Never rejects. */
export async function spreadTopology(
  deps: SpreadDeps,
  { epoch, members }: Topology,
  deadlineMs: number,
): Promise<void> {
  const { env, view } = deps;
  const waitFor = async (member: MemberId): Promise<void> => {
    while (view.isHealthy(member) && monotonicMs(env.clock) < deadlineMs) {
      if (await hasEpoch(deps, member, epoch, deadlineMs)) return;
      await sleep(env.timers, retryMs.REQUEST);
    }
  };
  await Promise.all(members.filter(({ id }) => id !== view.self).map(({ id }) => waitFor(id)));
}

/** The request carries the epoch, which makes the member fetch the document if it lacks it. */
async function hasEpoch(
  { env, peers }: SpreadDeps,
  member: MemberId,
  epoch: number,
  deadlineMs: number,
): Promise<boolean> {
  const timeoutMs = deadlineMs - monotonicMs(env.clock);
  const document = await peers.ask(member, TOPOLOGY_GET, epoch - 1, { epoch, timeoutMs });
  return document !== undefined && document.length > 0;
}
