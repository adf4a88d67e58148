/** Power failures, clean stops during a recovery, and snapshots that are put back. KVORUM_SIM_SEEDS runs more seeds. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { useSlots } from './mutant-run.ts';

// Two batches of a recovery, at a fraction of the cost of all slots.
useSlots(2_048);
const { powerLossWithJournal, stopDuringRecovery } = await import('./recovery-schedules.ts');
const { snapshotNeedsBothOwners, snapshotWithOwnerDown, youngSnapshot } = await import('./snapshot-schedules.ts');

const MORE_SEEDS = Number(process.env['KVORUM_SIM_SEEDS'] ?? 0);

function seedsOr(fixed: readonly number[]): readonly number[] {
  return MORE_SEEDS > 0 ? Array.from({ length: MORE_SEEDS }, (_, i) => i + 1) : fixed;
}

const powerLosses = [
  { nodes: 3, journal: 'slot', seeds: [1, 4] },
  { nodes: 3, journal: 'wide', seeds: [2, 3] },
  { nodes: 5, journal: 'slot', seeds: [5] },
  { nodes: 5, journal: 'wide', seeds: [9] },
] as const;

for (const { nodes, journal, seeds } of powerLosses) {
  void test(`${nodes} nodes recover by themselves after a power failure with a ${journal} journal`, async () => {
    for (const seed of seedsOr(seeds)) {
      assert.equal(await powerLossWithJournal({ seed, nodes, journal }), undefined, `seed ${seed}`);
    }
  });
}

for (const nodes of [3, 5]) {
  void test(`a recovery that is stopped goes on after the next start, on ${nodes} nodes`, async () => {
    for (const seed of seedsOr(nodes === 3 ? [1, 2] : [1]))
      assert.equal(await stopDuringRecovery(seed, nodes), undefined, `seed ${seed}`);
  });
}

const snapshots = [
  { what: 'is recognised after a single write', schedule: youngSnapshot, seeds: { 3: [1, 2], 5: [3] } },
  {
    what: 'does not wait for an owner that had no part in its lost writes',
    schedule: snapshotWithOwnerDown,
    seeds: { 3: [1], 5: [] },
  },
  {
    what: 'waits for an owner that had a part in its lost writes',
    schedule: snapshotNeedsBothOwners,
    seeds: { 3: [1, 2], 5: [] },
  },
] as const;

for (const { what, schedule, seeds } of snapshots) {
  void test(`a young snapshot ${what}`, async () => {
    for (const nodes of [3, 5] as const) {
      for (const seed of seedsOr(seeds[nodes])) {
        assert.equal(await schedule(seed, nodes), undefined, `${nodes} nodes, seed ${seed}`);
      }
    }
  });
}
