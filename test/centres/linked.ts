/** Three linked clusters, whose clients change carts, counters and siblings on all sides while the links are cut. */

import { SiblingHistory } from '../support/sibling-history.ts';
import { until } from '../support/until.ts';
import { CartHistory } from './cart-history.ts';
import { type Run, underFaults } from './faults.ts';
import { areEqual, judgeSiblings } from './siblings.ts';
import { centreName, PORT, type World } from './world.ts';

const SIBLING_KEYS = Array.from({ length: 50 }, (_, i) => `siblings:${i}`);
const CONVERGED_WITHIN_MS = 120_000;

export async function runLinked(world: World, run: Run): Promise<string[]> {
  const centres: number[][] = [];
  // By default one centre is a cluster and two are standalone nodes, so that both kinds send and receive.
  for (const size of [3, 1, 1]) centres.push(await world.addCentre(run.nodes ?? size));
  const flags = ['--link-secret', 'secret'];
  for (const nodes of centres) {
    const first = nodes[0] as number;
    await world.start(nodes, flags);
    await world.call(first, 'KV.POLICY', 'SET', 'shop:', 'CONFLICT', 'crdt');
    await world.call(first, 'KV.POLICY', 'SET', 'siblings:', 'CONFLICT', 'siblings');
  }
  for (const [centre, nodes] of centres.entries()) {
    const addresses = nodes.map((node) => `${world.place(node).announced}:${PORT}`);
    for (const [first] of centres.filter((other) => other !== nodes))
      await world.call(first as number, 'KV.LINK', 'ADD', centreName(centre), ...addresses);
  }
  const nodes = centres.flat();
  const carts = new CartHistory(world, 'shop:');
  const siblings = new SiblingHistory({ keys: SIBLING_KEYS, nodes: nodes.length, ask: world.ask });
  await underFaults(world, run, (random) => (random.chance(0.8) ? carts.visit(random) : siblings.visit(random)));
  const healedMs = performance.now();
  const hasConverged = async (): Promise<boolean> => {
    for (const node of nodes) if (!(await hasSentAll(world, node))) return false;
    const shown = await Promise.all(nodes.map(async (node) => JSON.stringify(await carts.read(node))));
    return new Set(shown).size === 1 && (await areEqual(world, nodes, SIBLING_KEYS));
  };
  await until('all centres are equal', hasConverged, CONVERGED_WITHIN_MS);
  console.log(`  all centres were equal ${Math.round(performance.now() - healedMs)} ms after the clients stopped`);
  console.log(`  writes: ${JSON.stringify(carts.counts)}; of siblings: ${JSON.stringify(siblings.counts)}`);
  return [...(await carts.judge(0)), ...new Set(siblings.errors), ...(await judgeSiblings(world, siblings))];
}

async function hasSentAll(world: World, node: number): Promise<boolean> {
  return !/(unsent_keys=|pending_sibling_keys:)[1-9]/.test(String(await world.call(node, 'INFO', 'everything')));
}
