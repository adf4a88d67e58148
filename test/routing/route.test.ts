/** The rules of `route`, one case for each rule and for each pair of rules whose order matters. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Args } from '../../src/commands/args.ts';
import type { RowName } from '../../src/keyspace/rows/row-name.ts';
import { levelNamed, ONE, QUORUM } from '../../src/repl/coordinator/level.ts';
import {
  type CommandWrite,
  type Path,
  route,
  type RouteView,
  type TransactionWrite,
  type Write,
} from '../../src/routing/route.ts';
import { must } from '../../src/util/assert.ts';

const HERE = undefined;

const keyIn = (slot: number, name = 'k'): RowName => `\0${String.fromCharCode(slot)}\0${name}\0`;

/** This node is member 1. Member 2 coordinates slot 0, member 3 slot 1, and this node slot 2. */
const HEALTHY: RouteView = {
  self: 1,
  replicasOf: () => [1, 2, 3],
  isPrompt: () => true,
  leaseholderOf: () => undefined,
  leaseOf: () => undefined,
  coordinatorOf: (slot) => must([2, 3, 1][slot], 'a slot of the test'),
  affinityOf: () => undefined,
  keepsSiblings: () => false,
  isLinked: () => false,
  takesPendingWrite: () => false,
  isLarge: () => false,
  mayNotify: () => false,
};

function set(changes: Partial<CommandWrite> = {}): CommandWrite {
  const args = Args.of('SET', 'k', 'v');
  const command = { access: 'overwrite' } as const;
  return { kind: 'command', row: keyIn(0), command, args, level: QUORUM, isFastPathDeclined: false, ...changes };
}

function multi(slots: readonly number[], changes: Partial<TransactionWrite> = {}): TransactionWrite {
  const rows = slots.map((slot, i) => keyIn(slot, `k${i}`));
  return { kind: 'transaction', rows, isForwardable: true, missingRow: undefined, mayRelay: true, ...changes };
}

const leaseAt = (holder: number, has = (_slot: number): boolean => true): Partial<RouteView> => ({
  leaseholderOf: (slot) => (has(slot) ? holder : undefined),
  leaseOf: (slot) => (has(slot) ? { holder, home: 0, has } : undefined),
});
const contendedAt = (member: number): Partial<RouteView> => ({ affinityOf: () => member });
const SET_NX = { access: 'overwrite', looksAtOldValue: () => true } as const;
const LONG = Args.of('SET', 'k', 'v'.repeat(20_000));
const PINNED = { isForwardable: false };

type Case = readonly [
  name: string,
  write: Write,
  view: Partial<RouteView>,
  path: Path,
  forwardTo: number | undefined,
  reason: RegExp,
];

const step = (isFastPathDeclined = false): Write => ({ kind: 'step', row: keyIn(0), isFastPathDeclined });

const CASES: readonly Case[] = [
  ['SET', set(), {}, 'fast-path', HERE, /short write/],
  ['SET at level all', set({ level: must(levelNamed('all'), 'a level') }), {}, 'fast-path', HERE, /short write/],
  ['SET at level one', set({ level: ONE }), {}, 'eventual', HERE, /below quorum/],
  ['SET at level one, under a lease', set({ level: ONE }), leaseAt(3), 'eventual', HERE, /below quorum/],
  ['SET NX at level one', set({ level: ONE, command: SET_NX }), {}, 'fast-path', HERE, /short write/],
  ['INCR at level one', set({ level: ONE, command: { access: 'update' } }), {}, 'fast-path', HERE, /short write/],
  ['SET at level one, with siblings', set({ level: ONE }), { keepsSiblings: () => true }, 'fast-path', HERE, /short/],
  ['SET of a linked key at level one', set({ level: ONE }), { isLinked: () => true }, 'fast-path', HERE, /short/],
  ["SET under another node's lease", set(), leaseAt(3), 'lease', 3, /lease/],
  ["SET under this node's lease", set(), leaseAt(1), 'lease', HERE, /lease/],
  ['SET after a collision', set({ isFastPathDeclined: true }), {}, 'coordinator', 2, /declined/],
  [
    'the same at the coordinator',
    set({ isFastPathDeclined: true, row: keyIn(2) }),
    {},
    'coordinator',
    HERE,
    /declined/,
  ],
  ['SET at a node without a copy', set(), { replicasOf: () => [2, 3, 4] }, 'coordinator', 2, /not a replica/],
  ['SET with five replicas', set(), { replicasOf: () => [1, 2, 3, 4, 5] }, 'coordinator', 2, /more than three/],
  ['SET of a long value', set({ args: LONG }), {}, 'coordinator', 2, /too long/],
  ['SET with notifications', set(), { mayNotify: () => true }, 'coordinator', 2, /notification/],
  ['EXEC on one key', { kind: 'exec', row: keyIn(1) }, {}, 'coordinator', 3, /EXEC/],
  ['a lock', step(), {}, 'fast-path', HERE, /short write/],
  ['a lock that has collided', step(true), {}, 'coordinator', 2, /declined/],
  ['a lock at a node without a copy', step(), { replicasOf: () => [2, 3, 4] }, 'coordinator', 2, /not a replica/],
  ['a lock with five replicas', step(), { replicasOf: () => [1, 2, 3, 4, 5] }, 'coordinator', 2, /more than three/],
  ['a lock under a lease', step(), leaseAt(3), 'lease', 3, /lease/],
  ['MULTI across slots', multi([0, 1]), {}, 'two-phase-commit', HERE, /several slots/],
  ['MULTI in one slot', multi([1, 1]), contendedAt(2), 'two-phase-commit', 3, /one slot/],
  ['MULTI under one lease', multi([0, 1]), { ...leaseAt(3), ...contendedAt(2) }, 'lease', 3, /lease/],
  [
    'MULTI that its lease has declined',
    multi([0, 1], { mayRelay: false }),
    leaseAt(3),
    'two-phase-commit',
    3,
    /writes all/,
  ],
  [
    'MULTI under the lease of an earlier release',
    multi([0, 1]),
    { leaseholderOf: () => 3 },
    'two-phase-commit',
    3,
    /writes all/,
  ],
  ['MULTI under two leases', multi([0, 1]), { leaseholderOf: (slot) => slot + 2 }, 'two-phase-commit', HERE, /several/],
  ['MULTI partly under a lease', multi([0, 1]), leaseAt(3, (slot) => slot === 0), 'two-phase-commit', HERE, /several/],
  ['MULTI on contended keys', multi([0, 1]), contendedAt(2), 'two-phase-commit', 2, /contend/],
  ['the same, if that node is no replica', multi([0, 1]), contendedAt(4), 'two-phase-commit', 4, /contend/],
  [
    "FCALL under another node's lease",
    multi([1, 1], PINNED),
    leaseAt(3),
    'two-phase-commit',
    HERE,
    /cannot be forwarded/,
  ],
  ["FCALL under this node's lease", multi([1, 1], PINNED), leaseAt(1), 'lease', HERE, /lease/],
  ['a script without keys', multi([], PINNED), leaseAt(1), 'two-phase-commit', HERE, /cannot be forwarded/],
  ['MULTI that lacks a large collection', multi([0, 1], { missingRow: keyIn(1) }), {}, 'two-phase-commit', 3, /large/],
];

for (const [name, write, view, path, forwardTo, reason] of CASES) {
  void test(`route: ${name}`, () => {
    const chosen = route(write, { ...HEALTHY, ...view });
    assert.deepEqual([chosen.path, chosen.forwardTo], [path, forwardTo]);
    assert.match(chosen.reason, reason);
  });
}

void test('route returns the same object for every write on the fast path', () => {
  assert.equal(route(set(), HEALTHY), route(set({ row: keyIn(1) }), HEALTHY));
});
