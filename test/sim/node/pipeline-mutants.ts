/** Wrong products (mutants.ts) in which pipelined commands take effect out of order. */

import type { Mutant } from './mutants.ts';

const directed = { nodes: 3, swarm: {}, seed: 1, slots: 256 } as const;

export const pipelineMutants = {
  ignoresPipelineOrder: {
    why: 'a command joins the front of its line, and overtakes those that wait there',
    file: 'run/cluster/pipeline/line-scheduler.js',
    find: 'earlier.waiting.push(',
    replace: 'earlier.waiting.unshift(',
    ...directed,
    schedule: 'busyPipelines',
  },
  readsPastClaim: {
    why: 'a replica answers reads of a key that a batch has claimed',
    file: 'repl/replica/claim-table.js',
    find: 'isAlone === true ? undefined : this.hiding(row)',
    replace: 'undefined',
    ...directed,
    schedule: 'readBeforeCommit',
  },
  readsPastOwnClaim: {
    why: 'the proposer of a direct batch answers reads of a key whose write is undecided',
    file: 'repl/replica/claim-table.js',
    find: 'isAlone === true ? undefined : this.hiding(row)',
    replace: 'undefined',
    ...directed,
    schedule: 'readBehindBatch',
  },
  listsPastClaim: {
    why: 'a replica lists keys while a batch has claimed one',
    file: 'repl/replica/claim-table.js',
    find: 'if (claims.length === 0)',
    replace: 'if (true)',
    ...directed,
    schedule: 'listBehindBatch',
  },
  writesPastSharedClaim: {
    why: 'a replica accepts writes of a key that a batch has read',
    file: 'repl/replica/claim-table.js',
    find: ': this.anyOn(row)',
    replace: ': this.hiding(row)',
    ...directed,
    schedule: 'crossedReads',
  },
  trustsExpiredClaim: {
    why: 'a replica confirms a write although it has let a reader pass its claim',
    file: 'repl/batch/served-batch.js',
    find: "claim?.state === 'held' && this.deps",
    replace: 'claim !== undefined && this.deps',
    ...directed,
    schedule: 'expiredClaim',
  },
  takesAnyOffer: {
    why: 'a replica takes a direct batch without comparing versions',
    file: 'repl/batch/served-batch.js',
    find: ' && isBase(each, grants[item])',
    replace: '',
    ...directed,
    schedule: 'collidingBatch',
  },
  skipsSecondCheck: {
    why: 'a batch of reads does not check that the versions are unchanged',
    file: 'repl/batch/batch-core.js',
    find: 'part === last && part.isAtOnce',
    replace: 'true',
    ...directed,
    schedule: 'tornBatchRead',
  },
  skipsSecondRead: {
    why: 'a read of several keys that runs alone reads them only once',
    file: 'run/cluster/several-reads.js',
    find: 'if (rows.length < 2)',
    replace: 'if (true)',
    ...directed,
    schedule: 'tornLoneRead',
  },
  repeatsOvertakenChange: {
    why: 'a write of a batch that was not chosen runs again after a later one has been seen',
    file: 'run/cluster/pipeline/batch-outcome.js',
    find: '!isIntact && at >= fixed',
    replace: '!isIntact',
    ...directed,
    schedule: 'changeBehindBatch',
  },
} as const satisfies Readonly<Record<string, Mutant>>;
