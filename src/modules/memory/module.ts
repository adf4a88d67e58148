/** Keeps the resident memory of the process within its budget (memory-governor.ts). */

import type { Timer } from '../../env/env.ts';
import { defineModule } from '../../kernel/module.ts';
import { MemoryGovernor, GOVERNOR_INTERVAL_MS } from './memory-governor.ts';

export const memoryModule = defineModule({
  name: 'memory',
  create({ env, engine, server }) {
    const { machine, memoryPlan: plan } = server;
    let timer: Timer | undefined;
    return {
      ready() {
        // A simulated node has no memory to measure.
        if (machine.memory().residentBytes === 0) return;
        const governor = new MemoryGovernor({
          machine,
          clock: env.clock,
          budgetBytes: plan.budgetBytes,
          cacheBytes: plan.blockCacheBytes + plan.indexCacheBytes,
          scaleCaches: (part) => engine.scaleCaches(part),
        });
        timer = env.timers.every(GOVERNOR_INTERVAL_MS, () => governor.check());
      },
      drain: () => timer?.cancel(),
    };
  },
});
