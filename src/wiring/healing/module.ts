/** Replaces this node's former selves, and members that have been dead for too long (docs/design/healing.md). */

import { defineClusterModule } from '../../kernel/module.ts';
import { clusterFacadeModule } from '../cluster-facade.ts';
import { memberModule } from '../member/module.ts';
import { topologyModule } from '../topology/module.ts';
import { Healer } from './healer.ts';
import { ownRoom, ROOM } from './room.ts';

export const healingModule = defineClusterModule({
  name: 'healing',
  needs: { facade: clusterFacadeModule, member: memberModule, topology: topologyModule },
  methods: [ROOM],
  create(kernel, { facade: { facade }, member: { selves }, topology: { register, agreement } }) {
    const healer = new Healer({ kernel, selves, facade, register, agreement });
    kernel.keeper.onTopology(() => healer.wake());
    kernel.config.follow('cluster-replace-after', () => healer.wake());
    kernel.peers.serve(ROOM, () => ownRoom(kernel));
    return {};
  },
});
