/**
 * A directed schedule (schedules.ts): a node joins and is cut off while slots move to it, so that the others, who are a
 * majority of the new replicas, end the moves without it. One of them, with the hints that it keeps for the newcomer,
 * is lost for good, and a new node takes its place. In the end every replica must have every row.
 */

import { must } from '../../../src/util/assert.ts';
import { differingRows, rowsToCopy } from './equality.ts';
import { idOf } from './inside.ts';
import { repairOf } from './inside-repair.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';

const KEYS = 200;

/** Until a silent node counts as gone, and a change that is under way is given up. */
const GONE_MS = 6_000;

const FORGET_TRIES = 20;

export async function lostHints(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed, later: 1 });
  const [lost, asked, joins] = [0, 1, 3];
  for (let i = 0; i < KEYS; i++) await stage.ask(i % 3, 'SET', `key:${i}`, 'v');
  stage.machines[joins]?.start();
  // The comparisons in the background would find the rows too, a minute later.
  await stage.until(() => stage.machines[joins]?.node !== undefined, 'it serves');
  for (const machine of stage.machines) repairOf(machine).pause(true);
  const isMoving = (): boolean => stage.movingSlots(asked) > 0;
  await stage.until(isMoving, 'slots move');
  stage.isolate(joins, 'both');
  await stage.until(() => !isMoving(), 'the moves end without the newcomer');
  await stage.loop.advance(GONE_MS);

  const share = Array.from({ length: KEYS }, (_, i) => `key:${i}`).filter((key) =>
    stage.replicasOf(key).includes(joins),
  );

  const machine = must(stage.machines[lost], 'a machine');
  const identity = must(idOf(machine.node), 'a node');
  machine.end('killed');
  machine.loseDisk();
  stage.network.mendAll();
  await stage.loop.advance(GONE_MS);
  // The moves that follow the removal would copy the missing rows too, and so hide a comparison that does not.
  const stored = must(stage.machines[joins]?.node, 'it serves').server.keyspace.state.counts.total(0);
  if (stored !== share.length) return `the newcomer has ${stored} of its ${share.length} keys`;
  let told = await stage.ask(asked, 'CLUSTER', 'FORGET', identity);
  for (let tries = 1; tries < FORGET_TRIES && told !== '+OK'; tries++) {
    told = await stage.ask(asked, 'CLUSTER', 'FORGET', identity);
  }
  if (told !== '+OK') return `${machineName(lost)} cannot be forgotten: ${told ?? 'no answer'}`;
  machine.start();
  await stage.until(() => machine.node !== undefined, 'it serves');
  repairOf(machine).pause(true);
  await stage.settled([0, 1, 2, 3], 4);
  const nodes = stage.machines.map(({ node }) => must(node, 'it serves'));
  await stage.loop.advance(GONE_MS);
  await stage.until(() => rowsToCopy(nodes) === undefined, 'nothing is left to copy', 100);
  const differing = await stage.loop.settle(differingRows(nodes));
  return stage.violations[0] ?? (differing.length > 0 ? `owners differ: ${differing.join('; ')}` : undefined);
}
