/** Wrong ways to answer a query in a cluster, each with a seed of query-swarm.ts that catches it. */

import type { Patch } from './mutant-loader.ts';

export const queryMutants = {
  skipsRecheck: {
    why: 'a key that one replica lists counts as a match, whatever the others say',
    file: 'search/service/replica-lists.js',
    find: 'isAgreed: votes === replicas',
    replace: 'isAgreed: true',
    seed: 1,
  },
  rechecksOneCopy: {
    why: 'candidates are read from one replica instead of a quorum',
    file: 'search/cluster/cluster-source.js',
    find: 'new KeyReads(deps, { client, level,',
    replace: 'new KeyReads(deps, { client, level: ONE,',
    seed: 1,
  },
  ignoresHorizon: {
    why: 'a key beyond the end of some list fills the page, although that replica may have earlier matches',
    file: 'search/service/query-core.js',
    find: 'if (isInSight)',
    replace: 'if (true)',
    also: {
      file: 'search/service/replica-lists.js',
      find: 'horizon !== undefined && compareRanked(order, match, horizon) > 0',
      replace: 'false',
    },
    seed: 1,
  },
  ignoresLocks: {
    why: 'replicas do not name their locked keys, so a committed transaction is missed until it is applied',
    file: 'search/cluster/replica-search.js',
    find: 'this.lockedKeys(search.definition, buckets)',
    replace: '[]',
    seed: 2,
  },
  ignoresJournals: {
    why: 'a replica answers while a journal entry is pending, which may be acknowledged already',
    file: 'search/cluster/replica-search.js',
    find: 'replica.journals.whenEntriesWritten(buckets.slots)',
    replace: 'undefined',
    seed: 4,
  },
  trustsFirstCount: {
    why: 'the total takes the count of one replica for a bucket on which they differ',
    file: 'search/service/replica-lists.js',
    find: 'if (votes === buckets.replicasOf(bucket))',
    replace: 'if (true)',
    seed: 1,
  },
  trustsFirstTable: {
    why: 'an aggregation takes the values of one replica for a bucket on which they differ',
    file: 'search/service/table-agreement.js',
    find: 'if (disputed.size === 0)',
    replace: 'if (true)',
    seed: 1,
  },
  trustsFirstTuple: {
    why: 'an aggregation takes the values of one replica for a key on which they differ',
    file: 'search/service/table-agreement.js',
    find: 'if (votes === buckets.replicasOf(buckets.bucketOf(key)))',
    replace: 'if (true)',
    seed: 1,
  },
  asksOneReplica: {
    why: 'a query at quorum asks one replica of each slot',
    file: 'search/cluster/cluster-source.js',
    find: ': this.demandOf(this.level)',
    replace: ': this.demandOf(ONE)',
    seed: 1,
  },
  losesNeighbours: {
    why: 'a search of partitions drops the documents that it has measured',
    file: 'search/index/segments/probe.js',
    find: 'if (distance <= limit)',
    replace: 'if (false)',
    seed: 1,
  },
} as const satisfies Readonly<Record<string, Patch & { readonly why: string; readonly seed: number }>>;
