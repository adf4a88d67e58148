/**
 * Waits until the other members use a topology document. KV.POLICY does that before it replies, so that a client's next
 * write follows the new policy at whichever node it arrives.
 */

import { writeU64 } from '../../cluster/big-endian.ts';
import type { Bus } from '../../cluster/bus.ts';
import { busMethod, METHOD_ANSWERED } from '../../cluster/bus-method.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Topology } from '../../cluster/topology.ts';
import { type Env, monotonicMs, sleep } from '../../env/env.ts';

/** How long a member gets to fetch and store the document before it is asked again. */
const ASK_AGAIN_MS = 10;

export interface SpreadDeps {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly bus: Pick<Bus, 'request'>;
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
      await sleep(env.timers, ASK_AGAIN_MS);
    }
  };
  await Promise.all(members.filter(({ id }) => id !== view.self).map(({ id }) => waitFor(id)));
}

/** The request carries the epoch, which makes the member fetch the document if it lacks it. */
function hasEpoch({ bus, view }: SpreadDeps, member: MemberId, epoch: number, deadlineMs: number): Promise<boolean> {
  const payload = new Uint8Array(8);
  writeU64(payload, 0, epoch - 1);
  const outgoing = { method: busMethod.TOPOLOGY_GET, priority: priority.CONTROL, deadlineMs, epoch, payload };
  return new Promise((resolve) => {
    bus.request(view.nameOf(member), outgoing, (outcome) => {
      const isAnswer = outcome.kind === 'answered' && outcome.message.method === METHOD_ANSWERED;
      resolve(isAnswer && outcome.message.payload.length > 0);
    });
  });
}
