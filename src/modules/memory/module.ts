/** Keeps the resident memory of the process within its budget (memory-governor.ts). */

import { defineModule } from '../../kernel/module.ts';
import { MemoryGovernor, GOVERNOR_INTERVAL_MS } from './memory-governor.ts';

/**
 * Only a store of tens of gigabytes fills the engine's index cache, so search indexes may borrow this share of what is
 * free. The rest covers the blobs that they have evicted, and that are not yet collected.
 */
const LENT_SHARE = 0.5;

export const memoryModule = defineModule({
  name: 'memory',
  create({ env, jobs, engine, server }) {
    const { machine, memoryPlan: plan } = server;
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
        jobs.every({ name: 'memory', intervalMs: GOVERNOR_INTERVAL_MS }, () => {
          governor.check();
          server.keyspace.indexes.upkeep.setLoan(LENT_SHARE * engine.spareIndexCacheBytes);
        });
      },
    };
  },
});
