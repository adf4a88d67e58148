/**
 * Knows which members have `preserve-downgrade yes`. A feature is on for all members or for none, so one such member
 * holds it back for the cluster.
 *
 * Gossip carries the setting, also that of a member that is down. But gossip takes a moment, so a node exchanges the
 * setting with all reachable members when its own changes, and before it switches a feature on.
 */

import { aboutOf, type Membership } from '../../cluster/membership.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { wire } from '../../util/wire.ts';

interface Hold {
  readonly isHolding: boolean;
  /** The member's incarnation in gossip, which orders what it has told and what is gossiped about it. */
  readonly incarnation: number;
}

export const DOWNGRADE_HOLD = method({
  name: 'DOWNGRADE_HOLD',
  number: 81,
  since: 'c29f7863',
  needs: 'downgrade-holds',
  route: 'member → all',
  purpose: 'exchange the values of `preserve-downgrade`',
  request: wire.json<Hold>(),
  answer: wire.json<Hold>(),
});

export interface DowngradeHoldsOptions {
  readonly peers: Peers;
  readonly membership: Pick<Membership, 'get' | 'tellAbout'>;
  /** Returns this node's own setting. */
  isHolding(): boolean;
}

export class DowngradeHolds {
  private readonly options: DowngradeHoldsOptions;
  private readonly told = new Map<NodeName, Hold>();

  constructor(options: DowngradeHoldsOptions) {
    this.options = options;
    options.peers.serve(DOWNGRADE_HOLD, (hold, { from }) => {
      this.note(from, hold);
      return this.own();
    });
  }

  /** Returns undefined if nothing is known of the member. */
  isHolding(member: NodeName): boolean | undefined {
    if (member === this.options.peers.self) return this.options.isHolding();
    const [told, gossiped] = [this.told.get(member), this.options.membership.get(member)];
    if (gossiped === undefined || (told?.incarnation ?? -1) >= gossiped.incarnation) return told?.isHolding;
    return aboutOf(gossiped.about).isHolding === true;
  }

  /** Never rejects. A member that does not answer is judged by what was last known of it. */
  async exchange(): Promise<void> {
    const { peers } = this.options;
    const own = this.own();
    await Promise.all(peers.others().map(async (name) => this.note(name, await peers.ask(name, DOWNGRADE_HOLD, own))));
  }

  private own(): Hold {
    const { membership, peers } = this.options;
    // No later incarnation may then have the previous setting.
    membership.tellAbout();
    return { isHolding: this.options.isHolding(), incarnation: membership.get(peers.self)?.incarnation ?? 0 };
  }

  private note(member: NodeName, hold: Hold | undefined): void {
    if (hold !== undefined && hold.incarnation >= (this.told.get(member)?.incarnation ?? 0))
      this.told.set(member, hold);
  }
}
