/** Clusters in which every write that can take a given path does so. */

import assert from 'node:assert/strict';
import { LEASE_LIMITS } from '../../../src/repl/lease/lease-limits.ts';
import { ClientCommand } from '../../../src/routing/client-command.ts';
import type { ClusterRunner } from '../../../src/routing/cluster-runner.ts';
import { must } from '../../../src/util/assert.ts';
import { counterOf } from '../../support/counters.ts';
import { clusterOf } from '../node/inside.ts';
import { Stage } from '../node/stage.ts';

/** Where the sessions run. */
export interface Venue {
  readonly stage: Stage;
  /** The node of the observed clients, and another one. */
  readonly home: number;
  readonly away: number;
  /** Hash tags for their keys. */
  readonly tags: readonly string[];
}

export interface ForcedPath {
  readonly nodes: number;
  readonly replicas: number;
  readonly flags: readonly string[];
  /** False if keyspace events would turn its writes away. */
  readonly takesEvents: boolean;
  /** The counter of `ClusterRunner.metrics` that grows with its writes. */
  readonly counter: string;
  force(stage: Stage): Promise<Venue> | Venue;
}

const NO_LEASES = ['--cluster-leases', 'no'];
const TAGS = ['a', 'b', 'c', 'd', 'e'];

function runnersOf({ machines }: Stage): ClusterRunner[] {
  return machines.map(({ node }) => must(clusterOf(must(node, 'it serves')), 'it is a member').runner);
}

/** Returns the sum of a counter over all nodes. */
export function countOn(stage: Stage, counter: string): number {
  return runnersOf(stage).reduce((sum, runner) => sum + counterOf(runner.metrics(), counter), 0);
}

export function anywhere(stage: Stage): Venue {
  return { stage, home: 0, away: stage.machines.length - 1, tags: TAGS };
}

function withoutBatches(stage: Stage): Venue {
  for (const { lines } of runnersOf(stage)) lines.mayClaim = lines.mayTransact = (): boolean => false;
  return anywhere(stage);
}

/** Replaces a private method, and fails if it is gone. */
function replace(owner: object, name: string, wrap: (original: Function) => Function): void {
  const original: unknown = Reflect.get(owner, name);
  assert.ok(typeof original === 'function', `there is no method ${name}`);
  Reflect.set(owner, name, wrap(original));
}

/** The nodes whose writes of one key are transactions, and whether they run in parts. */
const transacting = new WeakMap<object, boolean>();

replace(
  ClientCommand.prototype,
  'followRoute',
  (original) =>
    function (this: ClientCommand, nowMs?: number): void {
      const isInParts = transacting.get(Reflect.get(this, 'deps') as object);
      if (isInParts === undefined) Reflect.apply(original, this, [nowMs]);
      else Reflect.apply(Reflect.get(this, 'runAsTransaction') as Function, this, [isInParts]);
    },
);

function transactions(stage: Stage, isInParts: boolean): Venue {
  for (const runner of runnersOf(stage)) {
    transacting.set(runner, isInParts);
    runner.lines.mayClaim = (): boolean => false;
  }
  return anywhere(stage);
}

function batches(stage: Stage): Venue {
  for (const { lines } of runnersOf(stage)) {
    lines.isBusy = (): boolean => false;
    replace(lines, 'prefersBatch', () => (call: { batching: string }) => call.batching === 'claims');
  }
  return anywhere(stage);
}

/** Chooses keys whose only replica is the node of the clients. */
function atHome(stage: Stage): Venue {
  const tags = Array.from({ length: 100 }, (_, i) => `t${i}`).filter((tag) => stage.replicasOf(tag)[0] === 0);
  return { ...anywhere(stage), tags: tags.slice(0, TAGS.length) };
}

/** Opens a lease on a replica set, and puts the clients at the node that has this role in it. */
async function leased(stage: Stage, role: 'holder' | 'replica' | 'no replica'): Promise<Venue> {
  // A lease is not reviewed before this age.
  Object.assign(LEASE_LIMITS, { minAgeMs: 1e9, idleMs: 1e9 });
  const setOf = (tag: string): string =>
    stage
      .replicasOf(tag)
      .toSorted((a, b) => a - b)
      .join();
  const tags = Array.from({ length: 200 }, (_, i) => `t${i}`)
    .filter((tag) => setOf(tag) === setOf('t0'))
    .slice(0, 5);
  const replicas = stage.replicasOf('t0');
  const holders = (): number[] =>
    runnersOf(stage).flatMap((runner, i) => (counterOf(runner.metrics(), 'journals') > 0 ? [i] : []));
  const outsider = [...stage.machines.keys()].find((i) => !replicas.includes(i)) as number;
  const write = ['MSET', ...tags.flatMap((tag) => [`{${tag}}opener`, '1'])];
  for (let round = 0; round < 50 && holders().length === 0; round++) {
    // The node that is no replica learns of the lease last, and its locks may end a young one.
    for (let i = 0; i < 60; i++) await stage.ask(i < 40 ? (replicas[0] as number) : outsider, ...write);
  }
  const holder = must(holders()[0], 'a lease is open');
  const replica = replicas.find((i) => i !== holder) as number;
  const home = { holder, replica, 'no replica': outsider }[role];
  return { stage, home, away: home === holder ? replica : holder, tags };
}

function leasePath(role: Parameters<typeof leased>[1]): ForcedPath {
  const force = (stage: Stage): Promise<Venue> => leased(stage, role);
  return { nodes: 4, replicas: 3, flags: [], takesEvents: true, counter: 'journalTransactions', force };
}

const UNLEASED = { nodes: 3, replicas: 3, flags: NO_LEASES, takesEvents: true };

export const FORCED_PATHS: Readonly<Record<string, ForcedPath>> = {
  register: { ...UNLEASED, takesEvents: false, counter: 'directChanges', force: withoutBatches },
  coordinator: {
    ...UNLEASED,
    flags: [...NO_LEASES, '--cluster-direct-changes', 'no'],
    counter: 'forwarded',
    force: withoutBatches,
  },
  batch: { ...UNLEASED, counter: 'batchedCommands', force: batches },
  chain: { ...UNLEASED, replicas: 1, takesEvents: false, counter: 'chainedBatches', force: batches },
  'sole-replica': { nodes: 2, replicas: 1, flags: [], takesEvents: true, counter: 'soleReplicaWrites', force: atHome },
  'two-phase-commit': { ...UNLEASED, counter: 'transactions', force: (stage) => transactions(stage, false) },
  'in-parts': {
    ...UNLEASED,
    flags: [...NO_LEASES, '--cluster-copy-threshold', '64'],
    counter: 'transactions',
    force: (stage) => transactions(stage, true),
  },
  'lease-at-holder': leasePath('holder'),
  'lease-at-replica': leasePath('replica'),
  'lease-at-no-replica': leasePath('no replica'),
};

export async function openStage(
  seed: number,
  { nodes, replicas, flags }: Pick<ForcedPath, 'nodes' | 'replicas' | 'flags'>,
): Promise<Stage> {
  const stage = await Stage.open({ nodes, replicas, seed, flags, appendfsync: 'everysec', requestTimeoutMs: 5_000 });
  return stage.withFastDisks();
}
