/** Faults where features meet, which only the combined runs look for. mutant-loader.ts applies them. */

import type { Patch } from './mutant-loader.ts';
import type { CompanyName, EpisodeName, Swarm } from './swarm.ts';

/** What a seed must have drawn to catch a mutant. The search leaves out all other seeds, which keeps it short. */
export type Ingredient = 'linked centres' | CompanyName | EpisodeName;

export interface CombinedMutant extends Patch {
  /** What is broken, and what it costs. */
  readonly why: string;
  readonly needs: Ingredient;
}

export const combinedMutants: Readonly<Record<string, CombinedMutant>> = {
  feedSkipsEntries: {
    why: "a consumer's cursor passes the entries that did not fit into a page",
    file: 'features/change-feed/log-page.js',
    find: 'page.upTo = entry.position - 1;',
    replace: 'page.isCut = true;',
    needs: 'changes',
  },
  feedSkipsExpiry: {
    why: 'a key that expires gets no entry in the change log, because its modification version stays the same',
    file: 'features/change-feed/log/row-change.js',
    find: 'if (!wasLive)\n',
    replace: 'if (true)\n',
    needs: 'changes',
  },
  feedShowsUnchosen: {
    why: 'the feed shows what one replica has, whether or not that was chosen',
    file: 'features/change-feed/chosen-reads.js',
    find: 'import { QUORUM }',
    replace: 'import { ONE as QUORUM }',
    also: {
      file: 'routing/cluster-runner.js',
      find: 'run.level = beyond(run.row) ?? QUORUM;',
      replace: "run.level = command.name === 'kv.changeread' ? client.cluster.level : (beyond(run.row) ?? QUORUM);",
    },
    needs: 'changes',
  },
  followerLacksDeliveries: {
    why: "a change of a stream's consumer groups gets no entry in the change log, so a follower never hears of it",
    file: 'features/change-feed/log/change-log.js',
    find: 'this.isFollowed ? detailsOf(',
    replace: 'false ? detailsOf(',
    needs: 'changes',
  },
  followerResumesAtTheEnd: {
    why: 'a follower that resumes gets only the changes from then on',
    file: 'migration/psync/session.js',
    find: 'placeIn(checkpoint);',
    replace: 'await reads.retrying(() => logs.start());',
    needs: 'changes',
  },
  deletesLaterWrites: {
    why: 'a deletion by prefix also takes the keys that were written after its reply',
    file: 'features/deletions/commands.js',
    find: 'row.mark.stamp <= cutoff',
    replace: 'true',
    needs: 'deletions',
  },
  expiresRefill: {
    why: 'a centre deletes an expired key at the floor, with the members that another centre has added since',
    file: 'links/crdt/garbage.js',
    find: 'Math.max(endAt, header.clock) <= floor',
    replace: 'endAt <= floor',
    also: { file: 'links/crdt/parts.js', find: ' && sent.hasLiveEntry', replace: ' && false' },
    needs: 'linked centres',
  },
  lastMemberIgnoresLocks: {
    why: 'a cluster that has shrunk to one member runs commands on its store, which tears transactions',
    file: 'repl/topology/topology-keeper.js',
    find: 'isReplicated(next)',
    replace:
      'next.members.length > 1 || this.self === 0 || next.slots.some(({ replicas }) => replicas.incoming.length > 0)',
    needs: 'shrink',
  },
  endsTransactionEarly: {
    why: 'EXEC drops its queue before the commit, and fails when the commit of a linked key misses the cache',
    file: 'dispatch/transaction.js',
    find: 'return runs.some(',
    replace: 'forgetTransaction(client); return runs.some(',
    needs: 'linked centres',
  },
  addsRelinkedCounters: {
    why: 'a counter whose policy is set again is added to the increments that it contains',
    file: 'links/crdt/conversion.js',
    find: 'if (!hasRival)',
    replace: 'if (true)',
    needs: 'linked centres',
  },
  expiresChangedKeys: {
    why: "a policy's TTL is given to an existing key that is changed",
    file: 'keyspace/state/row-policies.js',
    find: '!row.isNew',
    replace: '!row.replaced',
    needs: 'policies',
  },
  rangeTrustsAnyReplica: {
    why: 'a range has every key that some replica lists, also one whose deletion that replica has missed',
    file: 'routing/scans/quorum-pages.js',
    find: 'each.votes < askedFor(each.key)',
    replace: 'false',
    needs: 'ranges',
  },
  flushKeepsOrderEntries: {
    why: 'a replica goes on trusting the entries of ordered keys that a flush or a move has removed',
    file: 'keyspace/order/key-order.js',
    find: 'this.stale.mark(this.store, slots);',
    replace: '',
    needs: 'ranges',
  },
};

/** The runs with one failing node must catch these. */
export const oneFailureMutants: Readonly<Record<string, Patch & { readonly why: string }>> = {
  hedgesWithoutLooking: {
    why: 'a hedged write is sent to the next replica although the late coordinator has made it, so it is applied twice',
    file: 'repl/forwarding/forward.js',
    find: 'await outcomes.ofForwarded(tracking, change.clientDeadlineMs, isWanted)',
    replace: "await 'not-applied'",
  },
};

/** All mutants that the combined runs must catch. Some are in mutants.ts, since other runs catch them too. */
export const INGREDIENTS: Readonly<Record<string, Ingredient>> = {
  ...Object.fromEntries(Object.entries(combinedMutants).map(([name, { needs }]) => [name, needs])),
  scriptDropsLock: 'tallies',
  staysStuckAfterPowerLoss: 'outage',
  finishesRecoveryAtStop: 'powerCut',
  missesYoungSnapshot: 'snapshot',
};

/** Only `everysec` makes a node recover. A power cut may then lose writes below quorum, so no client makes any. */
const RECOVERING = { appendfsync: 'everysec', losesWrites: false, sessions: 0, hintWriters: 0, purges: false } as const;

const repeated = (name: EpisodeName): EpisodeName[] => Array.from({ length: 8 }, () => name);

/** These mutants need a rare coincidence. Their search repeats the episode, and leaves out the workloads that cannot notice. */
export const FAVOURED: Readonly<Record<string, Partial<Swarm>>> = {
  staysStuckAfterPowerLoss: { ...RECOVERING, episodes: repeated('outage'), companies: ['tallies'], thinkMs: 15 },
  finishesRecoveryAtStop: { ...RECOVERING, episodes: repeated('powerCut'), companies: [], keys: ['counter', 'log'] },
};
