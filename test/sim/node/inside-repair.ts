/** What the checks see of a node's repairs: its hash trees, comparisons and purges. */

import { must } from '../../../src/util/assert.ts';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import type { Engine } from '../../../src/engine/engine.ts';
import type { Machine } from './machine.ts';
import type { Stage } from './stage.ts';
import { type ClusterParts, partsOf } from './inside.ts';

import { clusterOf as clusterAt } from './inside.ts';
import { purgeModule } from '../../../src/wiring/purge/module.ts';
import { recoveryModule } from '../../../src/wiring/recovery.ts';
import { repairModule } from '../../../src/wiring/repair.ts';

export function clusterOf({ node }: Pick<Machine, 'node'>): ClusterParts {
  return must(node && clusterAt(node), 'a node of a cluster');
}

export function engineOf({ node }: Pick<Machine, 'node'>): Engine {
  return must(node, 'it serves').storage.engine;
}

export function repairOf(machine: Pick<Machine, 'node'>) {
  const node = must(machine.node, 'it serves');
  const { entropy, builder, know, askTrees, rowsToCopy } = partsOf(node, repairModule);
  const { purge: rounds, steps, flushes, weakWrites } = partsOf(node, purgeModule);
  return {
    ...must(node.server.repair, 'a node of a cluster'),
    entropy,
    know,
    askTrees,
    purge: rounds,
    steps,
    flushes,
    weakWrites,
    trees: clusterOf(machine).trees,
    damage: partsOf(node, recoveryModule).damage,
    floorOf: (slot: number) => node.storage.state.floors[slot] as number,
    get missingTrees() {
      return builder.missing;
    },
    get rowsToCopy() {
      return rowsToCopy();
    },
  };
}

export function knownSlots(machine: Machine): number {
  const { trees } = repairOf(machine);
  let known = 0;
  for (let slot = 0; slot < SLOT_COUNT; slot++) known += Number(trees.isKnown(slot));
  return known;
}

/** Deleted rows that the machine still stores. */
export function deletedRows(machine: Machine): number {
  return repairOf(machine).trees.deletedRows;
}

/** Until all leaves are known at these machines, which is when they can tell how they differ. */
export async function built(stage: Stage, machines: readonly Machine[] = stage.machines): Promise<void> {
  const isKnown = (): boolean => machines.every((machine) => repairOf(machine).missingTrees === 0);
  await stage.until(isKnown, 'all hash trees are built', 100);
}

/** Until everything was compared since. */
export async function compared(stage: Stage): Promise<void> {
  await built(stage);
  for (const machine of stage.machines) repairOf(machine).begin([{ from: 0, end: SLOT_COUNT }]);
  const isDone = (): boolean =>
    stage.machines.every((machine) => repairOf(machine).entropy.ranges.progress === undefined);
  await stage.until(isDone, 'everything is compared', 100);
}

/** Until none of these machines lacks a row, as far as it knows, and each has its hash trees. */
export async function whole(stage: Stage, machines: readonly Machine[] = stage.machines): Promise<void> {
  await stage.until(() => machines.every((machine) => repairOf(machine).rowsToCopy === 0), 'nobody lacks a row', 100);
  await built(stage, machines);
}

/** One round of purges at each of these machines, of all that is older than a second. */
export async function purge(stage: Stage, machines: readonly Machine[] = stage.machines): Promise<void> {
  await whole(stage, machines);
  await stage.loop.advance(1_100);
  for (const machine of machines) repairOf(machine).flushes.gapMs = 0;
  for (const machine of machines) {
    const { purge: rounds } = repairOf(machine);
    rounds.marginMs = 1_000;
    await stage.loop.settle(rounds.look(true));
  }
  await stage.loop.advance(1_000);
  await built(stage, machines);
}
