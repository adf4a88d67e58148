/** Keeps the resident memory of the process within its budget (memory-governor.ts). */

import { defineModule } from '../../kernel/module.ts';
import { Emitter } from '../../util/emitter.ts';
import { MemoryGovernor, GOVERNOR_INTERVAL_MS } from './memory-governor.ts';

export const memoryModule = defineModule({
  name: 'memory',
  create({ env, jobs, engine, server }) {
    const { machine, memoryPlan: plan } = server;
    const onChecked = new Emitter();
    return {
      onChecked,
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
        jobs.every({ name: 'memory', intervalMs: GOVERNOR_INTERVAL_MS }, () => {
          governor.check();
          onChecked.emit();
        });
      },
    };
  },
});
