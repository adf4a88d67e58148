/** Gives each part of a node its share of the memory budget (config/memory-budget.ts). */

import type { MemoryPlan } from '../config/memory-budget.ts';
import { defaultSparseLimits } from '../engine/cursor/sparse-ranges.ts';
import type { EngineOptions } from '../engine/options.ts';
import type { Server } from '../dispatch/server-state.ts';

export function engineMemory(plan: MemoryPlan): Partial<EngineOptions> {
  return {
    memtableBytes: plan.memtableBytes,
    blockCacheBytes: plan.blockCacheBytes,
    indexCacheBytes: plan.indexCacheBytes,
    // The engine keeps two sets of sparse ranges.
    sparse: { ...defaultSparseLimits, maxBytes: plan.otherCacheBytes / 2 },
  };
}

/** Sizes the caches above the engine, and makes CONFIG GET show the sizes that are in effect. */
export function applyMemoryPlan({ config, keyspace, machine, memoryPlan: plan }: Server): void {
  const shards = machine.shard?.count ?? 1;
  keyspace.cells.maxBytes = plan.otherCacheBytes;
  config.showDerived('memory-budget', shards * plan.budgetBytes);
  config.showDerived('memtable-size', shards * plan.memtableBytes);
  config.showDerived('block-cache-size', shards * plan.blockCacheBytes);
}
