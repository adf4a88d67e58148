/** Gives each part of a node its share of the memory budget (config/memory-budget.ts). */

import type { MemoryPlan } from '../config/memory-budget.ts';
import { defaultSparseLimits } from '../engine/cursor/sparse-ranges.ts';
import type { EngineOptions } from '../engine/options.ts';
import type { Server } from '../run/server-state.ts';

/** Parts of `otherCacheBytes`. They add up to more than the whole, since few workloads fill more than one of them. */
const COLLECTIONS_PART = 2 / 3;
const SPARSE_RANGES_PART = 1 / 3;

export function engineMemory(plan: MemoryPlan): Partial<EngineOptions> {
  return {
    memtableBytes: plan.memtableBytes,
    blockCacheBytes: plan.blockCacheBytes,
    indexCacheBytes: plan.indexCacheBytes,
    sparse: { ...defaultSparseLimits, maxBytes: plan.otherCacheBytes * SPARSE_RANGES_PART },
  };
}

/** Sizes the caches above the engine, and makes CONFIG GET show the sizes that are in effect. */
export function applyMemoryPlan({ config, keyspace, memoryPlan: plan }: Server): void {
  keyspace.cells.maxBytes = plan.otherCacheBytes * COLLECTIONS_PART;
  config.showDerived('memory-budget', plan.budgetBytes);
  config.showDerived('memtable-size', plan.memtableBytes);
  config.showDerived('block-cache-size', plan.blockCacheBytes);
}
