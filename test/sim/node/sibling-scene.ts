/**
 * Clients write siblings at every node while the cluster is partitioned and nodes crash, and tombstones are purged
 * eagerly. Then one node is restored from a copy made during a partition, and so delivers those writes a second time.
 * No client may get an error, and in the end every node must have the values that sibling-history.ts expects.
 */

import { SiblingHistory, versionsOf } from '../../support/sibling-history.ts';
import { Prng } from '../prng.ts';
import { clusterOf } from './inside-repair.ts';
import type { Machine } from './machine.ts';
import { Purging } from './purging.ts';
import { Stage } from './stage.ts';
import { counterOf } from '../../support/counters.ts';

const CLIENTS = 6;
const KEYS = Array.from({ length: 60 }, (_, i) => `cart:${i}`);
const FAULTS = 3;

/** Until all replicas have received the last writes. */
const SETTLING_MS = 5_000;

/** Converts the text of a reply of KV.GET, KV.SET or KV.DEL back into its value. */
export function replyOf(text: string | undefined): unknown {
  if (text === undefined) return undefined;
  if (text.startsWith('-')) return new Error(text.slice(1));
  const read = /^\[\$context \$(\S*) \$values \[(.*)\]\]$/.exec(text);
  if (read === null) return text.startsWith(':') ? Number(text.slice(1)) : text.slice(1);
  return ['context', read[1], 'values', read[2]?.match(/(?<=\$)\S+/g) ?? []];
}

/** The number of keys whose writes the machine has yet to deliver. */
export function pendingKeys(machine: Machine): number {
  return counterOf(clusterOf(machine).pending.metrics(), 'pendingSiblingKeys');
}

/** Heals all faults, and waits until every node has delivered its pending writes. */
export async function heal(stage: Stage): Promise<void> {
  stage.network.mendAll();
  const isDone = (machine: Machine): boolean => {
    // A node exits once if it finds that its directory is an older copy.
    machine.start();
    return machine.node !== undefined && pendingKeys(machine) === 0;
  };
  await stage.until(() => stage.machines.map(isDone).every(Boolean), 'all pending writes are delivered', 100);
}

/** Cuts a minority off in one or both directions, or crashes it, and may restart a node during the partition. */
async function inflictFault(stage: Stage, random: Prng): Promise<void> {
  const { loop, machines } = stage;
  const victims = random.shuffle([...machines.keys()]).slice(0, random.chance(0.5) ? 1 : 2);
  const isPartition = random.chance(0.8);
  if (isPartition) for (const index of victims) stage.isolate(index, random.pick(['in', 'out', 'both'] as const));
  await loop.advance(random.between(0, 2_000));
  if (!isPartition || random.chance(0.5))
    machines[victims[0] as number]?.end(random.pick(['killed', 'power cut'] as const));
  await loop.advance(random.between(0, 1_000));
  for (const machine of machines) machine.start();
  await loop.advance(random.between(500, 3_000));
  stage.network.mendAll();
  await loop.advance(random.between(0, 1_500));
}

export async function runSiblingScene(seed: number): Promise<{ wrong: string[]; acknowledged: number }> {
  const random = new Prng(seed).split('siblings');
  const nodes = random.pick([3, 5]);
  const stage = await Stage.open({ nodes, seed });
  const { loop, machines } = stage;
  await stage.ask(0, 'KV.POLICY', 'SET', 'cart:', 'CONFLICT', 'siblings');
  await loop.advance(1_000);
  // The first write switches the feature on, and makes purges wait for every member.
  await stage.ask(0, 'KV.WITH', 'one', 'KV.SET', 'cart:first', '', 'v');
  await loop.advance(1_000);
  const ask = async (node: number, words: readonly string[]): Promise<unknown> =>
    replyOf(await stage.begin(node, ...words));
  const history = new SiblingHistory({ keys: KEYS, nodes, ask });
  const run = { isOpen: true };
  const clients = Array.from({ length: CLIENTS }, async (_, i) => {
    const own = random.split(`client ${i}`);
    while (run.isOpen) {
      await history.visit(own);
      await new Promise<void>((resolve) => loop.post(own.between(0, 100_000), resolve));
    }
  });
  const purges = { loop, machines, swarm: { purgeMarginsMs: [100, 1_000] }, isOpen: () => run.isOpen };
  new Purging(purges, random.split('purges')).start();
  const restored = machines[0] as Machine;
  stage.isolate(0, 'both');
  await loop.advance(3_000);
  const image = restored.disk.image();
  stage.network.mendAll();
  for (let i = 0; i < FAULTS; i++) await inflictFault(stage, random);
  run.isOpen = false;
  await loop.settle(Promise.all(clients));
  await heal(stage);
  await loop.advance(SETTLING_MS);
  restored.end('power cut');
  restored.restore(image);
  await heal(stage);
  await loop.advance(SETTLING_MS);
  const wrong = [...stage.violations, ...history.errors];
  for (const key of KEYS) {
    const read = async (node: number, level: string): Promise<readonly string[] | undefined> =>
      versionsOf(await loop.settle(ask(node, ['KV.WITH', level, 'KV.GET', key])))?.values;
    const values = await read(0, 'all');
    wrong.push(...(values === undefined ? [`${key} cannot be read`] : history.judge(key, values)));
    const other = await read(random.below(nodes), 'one');
    if (String(other) !== String(values)) wrong.push(`the replicas of ${key} differ: ${String(other)}`);
  }
  return { wrong, acknowledged: history.counts.acknowledged };
}
