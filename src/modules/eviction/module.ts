/** Evicts keys when the node stores more than `maxmemory` (run/eviction/). */

import { defineModule } from '../../kernel/module.ts';
import { clusterEvictionModule } from './cluster-module.ts';

export const evictionModule = defineModule({
  name: 'eviction',
  needs: { clusterEviction: clusterEvictionModule },
  create({ server }) {
    return { start: () => server.eviction.start(), stop: () => server.eviction.stop() };
  },
});
