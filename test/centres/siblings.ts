/** One cluster over three centres, whose clients write siblings on all sides of partitions. */

import { SiblingHistory, versionsOf } from '../support/sibling-history.ts';
import { until } from '../support/until.ts';
import { type Run, underFaults } from './faults.ts';
import { type World } from './world.ts';

const KEYS = Array.from({ length: 100 }, (_, i) => `cart:${i}`);

export async function runSiblings(world: World, run: Run): Promise<string[]> {
  const nodes: number[] = [];
  // By default the first centre has two nodes, so that some nodes are no replica of some keys.
  for (const size of [2, 1, 1]) nodes.push(...(await world.addCentre(run.nodes ?? size)));
  await world.start(nodes, ['--replicas', String(run.replicas ?? 3)]);
  await world.call(0, 'KV.POLICY', 'SET', 'cart:', 'CONFLICT', 'siblings');
  for (const node of nodes)
    await until('the policy has spread', async () => (await world.call(node, 'KV.POLICY', 'GET', 'cart:')) !== null);
  const history = new SiblingHistory({ keys: KEYS, nodes: nodes.length, ask: world.ask });
  await underFaults(world, run, (random) => history.visit(random));
  const healedMs = performance.now();
  for (const node of nodes) {
    const isDone = async (): Promise<boolean> => (await world.field(node, 'pending_sibling_keys', 'INFO')) === '0';
    await until('all pending writes are delivered', isDone, 60_000);
  }
  console.log(`  all writes were delivered ${Math.round(performance.now() - healedMs)} ms after the clients stopped`);
  console.log(`  writes: ${JSON.stringify(history.counts)}`);
  await until('every replica has the same siblings', () => areEqual(world, nodes, KEYS), 60_000);
  return [...new Set(history.errors), ...(await judgeSiblings(world, history))];
}

/** Whether all these nodes show the same siblings at level `one`, which is a node's own copy if it has one. */
export async function areEqual(world: World, nodes: readonly number[], keys: readonly string[]): Promise<boolean> {
  const shown = async (node: number): Promise<string> => {
    const replies = await Promise.all(keys.map((key) => world.ask(node, ['KV.WITH', 'one', 'KV.GET', key])));
    return JSON.stringify(replies.map((reply) => versionsOf(reply)?.values));
  };
  return new Set(await Promise.all(nodes.map(shown))).size === 1;
}

export async function judgeSiblings(world: World, history: SiblingHistory): Promise<string[]> {
  const judge = async (key: string): Promise<string[]> =>
    history.judge(key, versionsOf(await world.call(0, 'KV.GET', key))?.values ?? []);
  return (await Promise.all(history.keys.map(judge))).flat();
}
