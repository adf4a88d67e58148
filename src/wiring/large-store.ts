/** Switches the feature `large-store` on when the engine asks for it (engine/format-switch.ts). */

import { LARGE_STORE } from '../engine/manifest/manifest.ts';
import { defineModule } from '../kernel/module.ts';
import { topologyModule } from './topology/module.ts';

export const largeStoreModule = defineModule({
  name: 'large-store',
  // Without the topology, a member would decide as if it were alone.
  needs: { topology: topologyModule },
  create({ engine, server }) {
    let isServing = false;
    engine.formats.onWanted.listen(() => {
      // A refusal needs no retry, because the engine asks again with its next SSTable.
      if (isServing) void server.keyspace.features.enable(LARGE_STORE);
    });
    return {
      ready: () => void (isServing = true),
      drain: () => void (isServing = false),
    };
  },
});
