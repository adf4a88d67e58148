/** KV.EXPLAIN on whole nodes: the route that it shows, and whether the write really went that way. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { PATHS } from '../../../src/routing/route.ts';
import { must } from '../../../src/util/assert.ts';
import { runnerModule } from '../../../src/wiring/runner.ts';
import { forwardsOf, memberOf } from './inside.ts';
import { Stage } from './stage.ts';

const ROUTE =
  /\$route \[\$path \$(\S+) \$member :(\d+) \$node \$[0-9a-f]{40} \$reason \$[^\]]+\](?: \$shortcuts \[[^\]]*\])?\]$/;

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

void test('KV.EXPLAIN names the shortcuts of a write, and a pipeline takes the first that is meant for it', async () => {
  for (const [replicas, shortcuts, chains] of [
    [3, '$batch', 0],
    [1, '$sole-replica $chain $batch', 1],
  ] as const) {
    const stage = await Stage.open({ nodes: 3, replicas, seed: 1 });
    await stage.loop.advance(500);
    const [at] = stage.replicasOf('k') as [number];
    await stage.ask(at, 'SET', 'k', '1');
    const named = async (...words: string[]): Promise<string | undefined> =>
      /\$shortcuts \[(.*)\]\]$/.exec(String(await stage.ask(at, 'KV.EXPLAIN', ...words)))?.[1];
    assert.deepEqual([await named('SET', 'k', '2'), await named('GET', 'k')], [shortcuts, '']);
    await stage.askAll((at + 1) % 3, [
      ['SET', 'k', '3'],
      ['SET', 'a', '3'],
      ['SET', 'b', '3'],
    ]);
    const { lines } = must(stage.machines[(at + 1) % 3]?.node?.modules.partsOf(runnerModule), 'it runs').runner;
    assert.equal(lines.counts.chainedBatches, chains);
    assert.ok(lines.counts.batchedCommands >= 2);
    assert.equal(ROUTE.exec(String(await stage.ask(at, 'KV.EXPLAIN', 'FLUSHALL')))?.[1], 'flush-marker');
    assert.match(String(await stage.ask(at, 'KV.EXPLAIN', 'KV.DELPREFIX', 'START', 'old:')), /\$route nil/);
  }
});

void test('KV.EXPLAIN says that a founder writes locally', async () => {
  const stage = await Stage.open({
    nodes: 1,
    seed: 1,
    flags: ['--cluster-enabled', 'yes', '--cluster-secret', 'simulated'],
  });
  assert.equal(ROUTE.exec(String(await stage.ask(0, 'KV.EXPLAIN', 'SET', 'k', '1')))?.[1], 'local');
});

void test('the design lists every path', () => {
  const design = readFileSync(new URL('../../../../DESIGN.md', import.meta.url), 'utf8');
  const [section] = must(/### The paths of a write.*?\n###/s.exec(design), 'it has the section');
  assert.deepEqual(
    [...section.matchAll(/^\| `([a-z-]+)`/gm)].map(([, path]) => path),
    PATHS,
  );
});
