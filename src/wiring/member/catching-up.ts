/**
 * Tells whether a member has caught up with its cluster since it started. An orchestrator stops the next node as soon as
 * this one is ready, so it must not be ready before.
 *
 * Once it has caught up, the answer no longer changes. All members may lack a few rows at the same time, as under
 * overload, and a load balancer would then have none left.
 */

import { machineOf } from '../../cluster/machines.ts';
import type { Member, MemberId } from '../../cluster/member.ts';

export interface CatchingUpView {
  readonly self: MemberId;
  readonly topology: { readonly members: readonly Pick<Member, 'id' | 'identity' | 'machine'>[] } | undefined;
  isHealthy(id: MemberId): boolean;
  /** Whether the member is reachable, or has not been unreachable for long. */
  isShown(id: MemberId): boolean;
}

export class CatchingUp {
  private isDone = false;

  /** Returns why the member has not caught up, or undefined if it has. `rowsToCopy` covers only reachable members. */
  whyBehind(view: CatchingUpView, rowsToCopy: number): string | undefined {
    if (this.isDone) return undefined;
    const members = view.topology?.members ?? [];
    const own = members.find(({ id }) => id === view.self);
    // The shards of one machine have no copies of each other's keys.
    const others = members.filter((member) => own === undefined || machineOf(member) !== machineOf(own));
    if (others.length > 0) {
      if (
        others.some(({ id }) => view.isShown(id) && !view.isHealthy(id)) ||
        !others.some(({ id }) => view.isHealthy(id))
      )
        return 'the node has yet to learn from the other members which writes it has missed';
      if (rowsToCopy > 0) return `the node is catching up with the other replicas (rows_to_copy:${rowsToCopy})`;
    }
    this.isDone = true;
    return undefined;
  }
}
