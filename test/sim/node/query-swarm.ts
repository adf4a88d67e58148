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
      keys: ['register'],
      clients: 1,
      sessions: 0,
      joins: nodes === 4 || (nodes === 5 && random.chance(0.4)),
      thinkMs: random.pick([3, 10, 20]),
      runMs: random.pick([1_200, 2_400]),
      clientTimeoutMs: random.pick([400, 1_500]),
      requestTimeoutMs: random.pick([300, 1_000]),
      troubleMs: random.pick([100, 300]),
      purges: nodes > 1 && random.chance(0.2),
    },
  };
}
