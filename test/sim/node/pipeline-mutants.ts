/** Wrong products (mutants.ts) in which pipelined commands take effect out of order. */

import type { Mutant } from './mutants.ts';

const directed = { nodes: 3, swarm: {}, seed: 1 } as const;

export const pipelineMutants = {
  ignoresPipelineOrder: {
    why: 'pipelined commands on different keys run concurrently, so a reader sees a later write without an earlier one',
    file: 'run/cluster/pipeline-order.js',
    find: 'if (before === undefined) {',
    replace: 'if (true) {',
    ...directed,
    schedule: 'busyPipelines',
  },
  servesRestOfSeries: {
    why: 'an owner that refuses a request of a series serves those behind it',
    file: 'repl/owner/owner-endpoint.js',
    find: 'served !== place - 1',
    replace: 'false',
    ...directed,
    schedule: 'collidingSeries',
  },
  readsBehindSeries: {
    why: 'the proposer of a series answers reads of a key whose change is undecided',
    file: 'repl/owner/hidden-rows.js',
    find: 'return this.count > 0 && this.bySlot[slot] !== 0;',
    replace: 'return false;',
    ...directed,
    schedule: 'readBehindSeries',
  },
  listsBehindSeries: {
    why: 'the proposer of a series lists keys while one of its changes is undecided',
    file: 'repl/owner/hidden-rows.js',
    find: 'let left = this.count;',
    replace: 'let left = 0;',
    ...directed,
    schedule: 'listBehindSeries',
  },
  repeatsOvertakenChange: {
    why: 'a change of a series that was not chosen runs again after a later one has been seen',
    file: 'run/cluster/pipeline-order.js',
    find: 'if (first.isOvertaken) {',
    replace: 'if (false) {',
    ...directed,
    schedule: 'changeBehindSeries',
  },
} as const satisfies Readonly<Record<string, Mutant>>;
