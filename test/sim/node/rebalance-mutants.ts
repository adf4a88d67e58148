/** Wrong products (mutants.ts) that fail clients while the topology changes. */

import type { Mutant } from './mutants.ts';

export const rebalanceMutants = {
  raisesWithoutJointQuorum: {
    why: 'a slot that only gains replicas gets them at once, so the new ones are a majority that has seen nothing',
    file: 'cluster/topology.js',
    find: 'const reorders = sameMembers(current, to);',
    replace: 'const reorders = current.every((id) => to.includes(id));',
    nodes: 3,
    swarm: {},
    schedule: 'raisedReplicationFactor',
    seed: 1,
  },
  linksOnlyForwardedWrites: {
    why: 'writes on the fast path leave gaps in the lineage after a change of the topology, so outcomes stay uncertain',
    file: 'repl/lineage/link-recorder.js',
    find: 'return nowMs < this.linksAllUntilMs;',
    replace: 'return false;',
    nodes: 3,
    swarm: {},
    schedule: 'overwrittenAfterNewEpoch',
    seed: 1,
  },
  linksBlindWrites: {
    why: 'the link of a blind write names no parent, so an earlier write seems not to have happened and is made again',
    file: 'repl/coordinator/fast-path.js',
    find: 'task.isBlind === true && !isLinked',
    replace: 'task.isBlind === true',
    nodes: 3,
    swarm: {},
    schedule: 'overwrittenAfterNewEpoch',
    seed: 1,
  },
  copiesUnverifiedSnapshot: {
    why: "a bulk copy trusts one replica's snapshot, which lacks a write that the other two have acknowledged",
    file: 'repl/moves/bulk-copy.js',
    find: '2 * agreeing.length > current.length',
    replace: 'true',
    nodes: 3,
    swarm: {},
    schedule: 'everyReplicaLacksAWrite',
    seed: 1,
  },
  loadsOverNewerRows: {
    why: 'a row of a snapshot replaces what a client has written at the new replica since',
    file: 'repl/owner/row-loader.js',
    find: 'compareVersions(head, before) <= 0',
    replace: 'false',
    nodes: 3,
    swarm: {},
    schedule: 'writtenBehindSnapshot',
    seed: 1,
  },
} as const satisfies Readonly<Record<string, Mutant>>;
