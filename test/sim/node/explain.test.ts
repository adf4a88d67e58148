/** KV.EXPLAIN on whole nodes: the route that it shows, and whether the write really went that way. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { must } from '../../../src/util/assert.ts';
import { forwardsOf, memberOf } from './inside.ts';
import { Stage } from './stage.ts';

const ROUTE = /\$route \[\$path \$(\S+) \$member :(\d+) \$node \$[0-9a-f]{40} \$reason \$[^\]]+\]\]$/;

void test('KV.EXPLAIN shows the route of a write', async () => {
  const stage = await Stage.open({ nodes: 3, seed: 1 });
  // A node that has just started does not use the fast path yet.
  await stage.loop.advance(500);
  const [first, second] = stage.replicasOf('{t}') as [number, number];
  const node = must(stage.machines[second]?.node, 'it runs');
  const self = memberOf(node);
  const coordinator = memberOf(must(stage.machines[first]?.node, 'it runs'));
  /** Returns the path, the member, and the number of requests that the node has forwarded. */
  const explain = async (level: string, ...words: string[]): Promise<unknown[]> => {
    const before = forwardsOf(node);
    const reply = await stage.askAll(second, [
      ['KV.LEVEL', level],
      ['KV.EXPLAIN', ...words],
    ]);
    const [, path, member] = must(ROUTE.exec(reply ?? ''), `a route in ${reply}`);
    return [path, Number(member), forwardsOf(node) - before];
  };

  // The first write may be needed to learn what the other replicas support.
  await stage.ask(second, 'SET', '{t}warm', '1');
  assert.deepEqual(await explain('quorum', 'SET', '{t}short', '1'), ['fast-path', self, 0]);
  assert.deepEqual(await explain('quorum', 'SET', '{t}long', 'v'.repeat(20_000)), ['coordinator', coordinator, 1]);
  assert.deepEqual(await explain('quorum', 'MSET', '{t}a', '1', '{t}b', '2'), ['two-phase-commit', coordinator, 0]);
  assert.deepEqual(await explain('quorum', 'MSET', 'a', '1', 'b', '2'), ['two-phase-commit', self, 0]);
  assert.deepEqual(await explain('quorum', 'EVAL', 'return 1', '1', '{t}script'), ['fast-path', self, 0]);
  assert.equal(await stage.ask(second, 'EXISTS', '{t}a', 'a'), ':0');
  assert.match((await stage.ask(second, 'KV.EXPLAIN', 'JSON.DEBUG', 'HELP')) ?? '', /this node/);
  assert.match((await stage.ask(second, 'JSON.DEBUG', 'HELP')) ?? '', /MEMORY/);

  for (let i = 0; i < 8; i++) await stage.ask(first, 'MSET', '{t}a', '1', '{t}b', '2');
  await stage.until(() => stage.openJournals(second) > 0, 'the slot has a lease');
  await stage.loop.advance(50);
  assert.deepEqual(await explain('quorum', 'MSET', '{t}a', '1', '{t}b', '2'), ['lease', coordinator, 0]);
  assert.deepEqual(await explain('quorum', 'SET', '{t}short', '2'), ['lease', coordinator, 1]);

  assert.deepEqual(await explain('one', 'SET', 'weak', '1'), ['eventual', self, 0]);
  assert.deepEqual(await explain('one', 'MSET', 'a', '1', 'b', '2'), ['eventual', self, 0]);
  assert.deepEqual(stage.violations, []);
});
