/** Advertises a shard port only if other nodes can reach it (shard-reach.ts). */

import type { NodeName } from '../../cluster/swim-message.ts';
import { defineClusterModule } from '../../kernel/module.ts';
import { REACH, ShardReach } from './shard-reach.ts';

export const shardReachModule = defineClusterModule({
  name: 'shard-reach',
  methods: [REACH],
  create({ env, engine, peers, bus, keeper, ports }) {
    const neighbours = (): NodeName[] => peers.others().filter((name) => bus.neighbours.has(name));
    const reach = new ShardReach({
      env,
      values: engine,
      keeper,
      ports,
      askNeighbours: (port) => peers.askEach(neighbours(), REACH, port),
    });
    peers.serve(REACH, (port, { from }) => reach.connects(from, port));
    return { reach, ready: () => reach.start(), stop: () => reach.close() };
  },
});
