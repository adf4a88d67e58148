import assert from 'node:assert/strict';
import { test } from 'node:test';
import { namesakesOf } from '../../../src/cluster/former-selves.ts';
import type { Member } from '../../../src/cluster/member.ts';
import { NARROW } from '../../../src/cluster/scatter.ts';
import { applyChanges, foundTopology, planMoves, type Topology } from '../../../src/cluster/topology.ts';
import { replacing } from '../../../src/repl/topology/healing-plans.ts';
import { entering } from '../../../src/repl/topology/join-plans.ts';
import { OWN_CAPABILITIES } from '../../../src/schema/capabilities.ts';
import { identityOf } from './topology-net.ts';

const ALL_VOTE = (): boolean => true;

/** Returns the entries of a machine with two shards. */
function machine(host: number, firstNumber = 2 * host): Omit<Member, 'id'>[] {
  const first = { host: `host${host}`, port: 1, busPort: 1, weight: 1, rack: `rack${host % 3}`, dataCentre: '' };
  const identity = identityOf(firstNumber);
  return [
    { ...first, identity },
    { ...first, identity: identityOf(firstNumber + 1), busPort: 2, machine: identity },
  ];
}

function added(topology: Topology, members: readonly Omit<Member, 'id'>[]): Topology {
  return applyChanges(
    topology,
    members.map((member) => ({ kind: 'add-member', member })),
  );
}

function moved(topology: Topology): Topology {
  const started = applyChanges(topology, [{ kind: 'start-moves', moves: planMoves(topology) }]);
  const slots = started.slots.flatMap(({ replicas }, slot) => (replicas.incoming.length > 0 ? [slot] : []));
  return applyChanges(started, [{ kind: 'finish-moves', slots }]);
}

function clusterOf(machines: number): Topology {
  const [founder, ...others] = Array.from({ length: machines }, (_, i) => machine(i + 1)).flat();
  const founded = foundTopology('0'.repeat(32), founder as Member, 3);
  return moved(added({ ...founded, features: ['machines', 'scatter-width'], scatter: NARROW }, others));
}

function addressesOf({ members, slots }: Topology): string[] {
  const names = new Map(members.map(({ id, host, busPort }) => [id, `${host}:${busPort}`]));
  return slots.map(({ replicas }) =>
    replicas.current
      .map((id) => names.get(id) ?? '')
      .sort()
      .join(),
  );
}

function replacedBy(topology: Topology, number: number): Topology {
  const heir = topology.members.find(({ identity }) => identity === identityOf(number)) as Member;
  return applyChanges(topology, replacing(namesakesOf(topology.members, heir), heir, ALL_VOTE)(topology));
}

void test('machines with shards wait for their former selves, and then each shard gets exactly its slots', () => {
  const before = clusterOf(9);
  // Both are in one rack, so they share no slot, and could be given each other's place.
  const joined = added(before, [...machine(2, 100), ...machine(5, 102)]);
  assert.deepEqual(planMoves(joined), []);
  const second = moved(replacedBy(joined, 102));
  assert.deepEqual(addressesOf(second), addressesOf(before));
  const both = moved(replacedBy(second, 100));
  assert.deepEqual(addressesOf(both), addressesOf(before));
  const drained = both.members.filter(({ weight }) => weight === 0).map(({ id }) => id);
  assert.deepEqual(drained, [3, 4, 9, 10]);
  assert.ok(both.slots.every(({ replicas }) => !replicas.current.some((id) => drained.includes(id))));
});

void test('a node in another data centre has no former self', () => {
  const { members } = added(clusterOf(3), [{ ...(machine(2, 100)[0] as Member), dataCentre: 'other' }]);
  assert.deepEqual(namesakesOf(members, members.at(-1) as Member), []);
});

void test('a shard that has lost its directory is admitted only if other machines can fill it', () => {
  const entry = { ...(machine(1, 100)[0] as Member), busPort: 2 };
  const plan = (isHealthy: (id: number) => boolean) => entering(entry, OWN_CAPABILITIES, identityOf(2), isHealthy);
  assert.equal(plan(ALL_VOTE)(clusterOf(3))[0]?.kind, 'add-member');
  assert.throws(() => plan((id) => id < 5)(clusterOf(3)), /has lost its data/);
  assert.throws(() => plan(ALL_VOTE)(clusterOf(1)), /has lost its data/);
});

void test('two nodes that disagree about who is dead cannot drain two machines', () => {
  const topology = clusterOf(6);
  const draining = (from: number) => replacing(topology.members.slice(from, from + 2), undefined, ALL_VOTE);
  const first = applyChanges(topology, draining(0)(topology));
  assert.deepEqual(draining(0)(first), []);
  assert.throws(() => draining(2)(first), /another member is being drained/);
});
