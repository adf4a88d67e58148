/**
 * The workloads and faults of the combined simulation, on slots that are moving for most of the run. Its own moves end within
 * some milliseconds, which is too soon for a lease or many batches.
 */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { SlotMove } from '../../../src/repl/moves/slot-move.ts';
import { Prng } from '../prng.ts';
import { drawCombination } from './combination.ts';
import { scenario } from './scenario.ts';
import { runScene } from './scene.ts';
import { formationOf } from './formation.ts';

scenario(
  'all features keep their guarantees on slots that move slowly',
  async (seed) => {
    const random = new Prng(seed).split('slow moves');
    // The formation is kept for other tests, so its own moves must not be slow.
    await formationOf({ nodes: 3, replicas: 3 });
    const held = mock.method(SlotMove.prototype, 'start', function (this: SlotMove) {
      this['deps'].env.timers.after(random.between(300, 2_000), () => this['step']({ kind: 'start' }));
    });
    try {
      const drawn = drawCombination(seed);
      const leased = random.pick(['accounts', 'scripts', 'queues', 'tokens'] as const);
      const companies = [...new Set([...(drawn.companies ?? []), leased])];
      const swarm = { ...drawn, companies, tag: '{one}', joins: true, episodes: [], losesWrites: false, runMs: 5_000 };
      assert.deepEqual((await runScene({ seed, nodes: 4, swarm })).violations, []);
      assert.ok(held.mock.callCount() > 0);
    } finally {
      held.mock.restore();
    }
  },
  2,
);
