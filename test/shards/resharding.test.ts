/** A machine keeps the shards that an interrupted change had begun to retire. suite.ts tests this with processes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { applyChanges, foundTopology, type Topology } from '../../src/cluster/topology.ts';
import { draining } from '../../src/repl/topology/topology-forget.ts';
import { keepingShard } from '../../src/repl/topology/steering-plans.ts';
import { applyPlans, type TopologyPlan } from '../../src/repl/topology/topology-register.ts';
import { identityOf } from '../repl/topology/topology-net.ts';

const [FIRST, SHARD, OTHER] = [identityOf(1), identityOf(2), identityOf(3)];

function weightsAfter(...plans: readonly TopologyPlan[]): number[] {
  const entryOf = (identity: string) => ({
    identity,
    host: 'h',
    port: 1,
    busPort: 1,
    weight: 2,
    rack: '',
    dataCentre: '',
  });
  let topology: Topology = { ...foundTopology('0'.repeat(32), entryOf(FIRST), 1), features: ['machines'] };
  for (const member of [{ ...entryOf(SHARD), machine: FIRST }, entryOf(OTHER)])
    topology = applyChanges(topology, [{ kind: 'add-member', member }]);
  const { next, refusals } = applyPlans(topology, plans);
  assert.deepEqual(refusals.filter(Boolean), []);
  return next.members.map(({ weight }) => weight);
}

test('a drained shard gets the weight of its machine back', () => {
  assert.deepEqual(weightsAfter(draining(SHARD)), [2, 0, 2]);
  assert.deepEqual(weightsAfter(draining(SHARD), keepingShard(SHARD)), [2, 2, 2]);
});

test('a machine that was drained as a whole stays drained', () => {
  assert.deepEqual(weightsAfter(draining(FIRST), draining(SHARD), keepingShard(SHARD), keepingShard(FIRST)), [0, 0, 2]);
  assert.deepEqual(weightsAfter(draining(OTHER), keepingShard(OTHER)), [2, 2, 0]);
});
