/** What `kvorum status` says about data centres. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ofCentres } from '../../src/tools/status/centres.ts';
import type { ClusterFacts, NodeFacts } from '../../src/tools/status/node-facts.ts';

function nodeIn(dataCentre: string, isReachable: boolean): NodeFacts {
  const address = `${dataCentre}:6379`;
  const status = isReachable ? 'alive' : 'dead';
  const member = {
    id: address,
    address,
    status,
    isReachable,
    votes: true,
    slots: 1,
    slotsShare: 1,
    version: '',
    dataCentre,
  };
  const lists = { slowReaders: [], slowCommands: [], slowSeconds: 60, hotKeys: [] };
  return {
    ...lists,
    address,
    member,
    info: new Map(),
    contact: isReachable ? 'answers' : 'absent',
    failure: undefined,
  };
}

function factsOf(isWestUp: boolean, fields: Readonly<Record<string, string>>): ClusterFacts {
  const cluster = new Map(Object.entries({ cluster_voters: '3', cluster_voters_in_reach: '2', ...fields }));
  return { cluster, nodes: [nodeIn('east', true), nodeIn('west', isWestUp)] };
}

test('a centre on which the cluster depends is worth a note', () => {
  assert.deepEqual(ofCentres(factsOf(true, {})), []);
  const found = ofCentres(factsOf(true, { cluster_centres_critical_for_slots: 'east,west' }));
  assert.deepEqual(
    found.map(({ isProblem, what }) => [isProblem, what]),
    [[false, 'the loss of the data centre east or west would stop reads and writes of some keys']],
  );
});

test('the dry run is suggested only if an unreachable centre has taken a majority with it', () => {
  assert.deepEqual(ofCentres(factsOf(false, {})), []);
  const [found] = ofCentres(factsOf(false, { cluster_slots_fail: '8192' }));
  assert.equal(found?.isProblem, true);
  assert.match(found.remedy, /redis-cli -h east -p 6379 KV.FORGETCENTRE DRYRUN west$/);
});
