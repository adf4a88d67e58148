/** Power failures, clean stops during a recovery, and snapshots that are put back. */

import assert from 'node:assert/strict';
import { useSlots } from './mutant-run.ts';
import { scenario } from './scenario.ts';

// Two batches of a recovery, at a fraction of the cost of all slots.
useSlots(2_048);
const { powerLossWithJournal, stopDuringRecovery } = await import('./recovery-schedules.ts');
const { snapshotNeedsBothReplicas, snapshotWithReplicaDown, youngSnapshot } = await import('./snapshot-schedules.ts');

for (const nodes of [3, 5]) {
  for (const journal of ['slot', 'wide'] as const) {
    scenario(
      `${nodes} nodes recover by themselves after a power failure with a ${journal} journal`,
      async (seed) => {
        assert.equal(await powerLossWithJournal({ seed, nodes, journal }), undefined);
      },
      nodes === 3 ? 4 : 1,
    );
  }

  scenario(
    `a recovery that is stopped goes on after the next start, on ${nodes} nodes`,
    async (seed) => {
      assert.equal(await stopDuringRecovery(seed, nodes), undefined);
    },
    nodes === 3 ? 2 : 1,
  );

  scenario(
    `a young snapshot is recognised after a single write, on ${nodes} nodes`,
    async (seed) => {
      assert.equal(await youngSnapshot(seed, nodes), undefined);
    },
    nodes === 3 ? 2 : 1,
  );
}

scenario('a young snapshot does not wait for a replica that had no part in its lost writes', async (seed) => {
  assert.equal(await snapshotWithReplicaDown(seed, 3), undefined);
});

scenario('a young snapshot waits for a replica that had a part in its lost writes', async (seed) => {
  assert.equal(await snapshotNeedsBothReplicas(seed, 3), undefined);
});
