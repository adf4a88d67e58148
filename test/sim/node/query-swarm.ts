/** Runs about queries: the faults of any run, with more joins and therefore moving slots, and few other clients. */

import { Prng } from '../prng.ts';
import type { SceneOptions } from './scene.ts';

export function querySceneOf(seed: number): SceneOptions {
  const random = new Prng(seed).split('queries');
  const nodes = random.pick([1, 3, 3, 3, 3, 4, 5, 5]);
  return {
    seed,
    nodes,
    swarm: {
      companies: ['queries'],
      keys: [],
      clients: 0,
      sessions: 0,
      // Without either of these, transactions take locks instead of a lease.
      tag: random.chance(0.25) ? '{one}' : '',
      hasWideJournals: random.chance(0.35),
      joins: nodes === 4 || (nodes === 5 && random.chance(0.4)),
      thinkMs: random.pick([3, 10, 20]),
      runMs: random.pick([3_000, 5_000]),
      clientTimeoutMs: random.pick([250, 600]),
      requestTimeoutMs: random.pick([200, 500]),
      troubleMs: random.pick([200, 500]),
      // Starting nodes would take most of the time, and hardly a query would be answered.
      fastCrashes: false,
      purges: nodes > 1 && random.chance(0.2),
    },
  };
}
