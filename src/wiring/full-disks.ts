/** Follows the gossip about full disks, so that this node refuses data for which the replicas have no room. */

import { FullMembers } from '../cluster/full-members.ts';
import { aboutOf } from '../cluster/membership.ts';
import { formatHostPort } from '../config/cluster-options.ts';
import { FULL_REPLICAS } from '../dispatch/node-services.ts';
import { defineClusterModule } from '../kernel/module.ts';

export const fullDisksModule = defineClusterModule({
  name: 'full-disks',
  create({ engine, identity, hooks, keeper, membership }) {
    const full = new FullMembers(keeper);
    full.note(identity.nodeId, engine.isFull);
    engine.onFullChange.listen(() => {
      full.note(identity.nodeId, engine.isFull);
      membership.tellAbout();
    });
    membership.onChange(({ name, status, about }) =>
      full.note(name, status !== 'dead' && status !== 'left' && aboutOf(about).isFull === true),
    );
    hooks.provide(FULL_REPLICAS, {
      get isAny() {
        return full.isAny;
      },
      closing: (slot, isWeak) => [
        ...new Set(full.closing(slot, isWeak).map((id) => formatHostPort(keeper.memberOf(id)))),
      ],
    });
    return { full };
  },
});
