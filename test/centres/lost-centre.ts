/** One cluster over two centres, of which one is destroyed under load and then declared lost. */

import { rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { versionsOf } from '../support/sibling-history.ts';
import { until } from '../support/until.ts';
import type { Run } from './faults.ts';
import { centreName, type World } from './world.ts';
import { expectLogErrors } from '../support/log-errors.ts';

expectLogErrors(/declared this node's data centre lost/);

const KEYS = Array.from({ length: 200 }, (_, i) => `key:${i}`);
const SERVING_WITHIN_MS = 60_000;
const LOAD_MS = 3_000;

export async function runLostCentre(world: World, run: Run): Promise<string[]> {
  const size = run.nodes ?? 2;
  const replicas = run.replicas ?? 2 * size;
  const [survivors, lost] = [await world.addCentre(size), await world.addCentre(size)];
  const nodes = [...survivors, ...lost];
  await world.start(nodes, ['--replicas', String(replicas)]);
  await world.call(0, 'KV.POLICY', 'SET', 'cart:', 'CONFLICT', 'siblings', 'LEVEL', 'one');
  await world.call(0, 'KV.WITH', 'all', 'KV.SET', 'cart:1', '', 'before');
  await Promise.all(KEYS.map((key, i) => world.call(i % nodes.length, 'SET', key, key)));
  const wrong = await checkLocalReads(world, replicas);
  const critical = await world.field(0, 'cluster_centres_critical_for_slots', 'CLUSTER', 'INFO');
  if (critical?.includes(centreName(1)) !== true) wrong.push(`CLUSTER INFO does not warn of the loss: ${critical}`);

  const load = nodes.map((node) => increment(world, node));
  await sleep(LOAD_MS);
  world.links.cut(0, 1);
  world.links.cut(1, 0);
  await Promise.all(lost.map((node) => world.process(node).kill()));
  const counters = await Promise.all(load);
  await world.call(0, 'KV.SET', 'cart:1', '', 'after');
  if (counters.includes(0)) wrong.push(`transactions failed before the loss; acknowledged: ${counters.join(' ')}`);

  console.log(`  ${JSON.stringify(await world.call(0, 'KV.FORGETCENTRE', 'DRYRUN', centreName(1)))}`);
  const startMs = performance.now();
  const confirm = async (): Promise<boolean> => {
    const reply = await world.ask(0, ['KV.FORGETCENTRE', 'CONFIRM', centreName(1)]);
    if (reply instanceof Error) console.log(`  ${reply.message}`);
    return Array.isArray(reply);
  };
  await until('the centre is declared lost', confirm, SERVING_WITHIN_MS);
  await until('all keys are served', () => servesAll(world, survivors), SERVING_WITHIN_MS);
  const tookMs = Math.round(performance.now() - startMs);
  console.log(`  all keys were read and written ${tookMs} ms after KV.FORGETCENTRE`);
  if (tookMs > SERVING_WITHIN_MS) wrong.push('the cluster took more than a minute to serve all keys');

  const hasBoth = async (): Promise<boolean> =>
    String(versionsOf(await world.ask(0, ['KV.WITH', 'quorum', 'KV.GET', 'cart:1']))?.values) === 'after,before';
  await until('the sibling that was written without a majority is merged', hasBoth, SERVING_WITHIN_MS);
  // With other numbers of replicas, recent writes may be lost with the centre (docs/data-centres.md).
  for (const [node, acknowledged] of replicas === 2 || replicas === 4 ? counters.entries() : []) {
    const [a, b] = ((await world.call(0, 'MGET', `a:${node}`, `b:${node}`)) as string[]).map(Number) as [
      number,
      number,
    ];
    if (a !== b || a < acknowledged || a > acknowledged + 1)
      wrong.push(`the counters of node ${node} are ${a} and ${b} after ${acknowledged} transactions`);
  }
  return [...wrong, ...(await checkReturn(world, survivors, lost[0] as number))];
}

/** Increments two keys in transactions until one fails, and returns how many were acknowledged. */
async function increment(world: World, node: number): Promise<number> {
  const transaction = [['MULTI'], ['INCR', `a:${node}`], ['INCR', `b:${node}`], ['EXEC']];
  let acknowledged = 0;
  while (Array.isArray(await world.askAll(node, transaction))) acknowledged++;
  return acknowledged;
}

async function checkLocalReads(world: World, replicas: number): Promise<string[]> {
  const medianMs = async (level: string): Promise<number> => {
    const times: number[] = [];
    for (const key of KEYS.slice(0, 15)) {
      const startMs = performance.now();
      await world.call(0, 'KV.WITH', level, 'GET', key);
      times.push(performance.now() - startMs);
    }
    return Math.round(times.toSorted((a, b) => a - b)[times.length >> 1] as number);
  };
  const [local, quorum] = [await medianMs('local-quorum'), await medianMs('quorum')];
  console.log(`  with ${replicas} replicas a GET takes ${local} ms at local-quorum and ${quorum} ms at quorum`);
  return local < world.links.roundTripMs ? [] : ['a read at local-quorum waits for the other centre'];
}

/** Whether every key still has its value, and can be changed, at every one of these nodes. */
async function servesAll(world: World, nodes: readonly number[]): Promise<boolean> {
  const isServed = async (key: string, node: number): Promise<boolean> =>
    (await world.ask(node, ['SET', key, key, 'XX', 'GET'])) === key;
  for (const node of nodes) {
    if (!(await Promise.all(KEYS.map((key) => isServed(key, node)))).every(Boolean)) return false;
    if (typeof (await world.ask(node, ['DBSIZE'])) !== 'number') return false;
  }
  return true;
}

/** A lost node must exit if it comes back with its data, and must be able to join with an empty directory. */
async function checkReturn(world: World, survivors: readonly number[], node: number): Promise<string[]> {
  const returned = await world.restart(node);
  world.links.heal();
  await until('the lost node has exited', () => !returned.running, 60_000);
  const wrong = returned.output.includes('KV.FORGETCENTRE') ? [] : ['the lost node does not say why it exits'];
  rmSync(returned.directory, { recursive: true });
  await world.restart(node);
  const isMember = async (): Promise<boolean> =>
    (await world.field(node, 'cluster_known_nodes', 'CLUSTER', 'INFO')) === String(survivors.length + 1);
  await until('the emptied node has joined', isMember, 60_000);
  await until('all keys are served', () => servesAll(world, [node]), SERVING_WITHIN_MS);
  return wrong;
}
