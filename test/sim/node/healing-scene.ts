/** The steps and checks that the scenarios of a healing cluster share. */

import assert from 'node:assert/strict';
import type { Topology } from '../../../src/cluster/topology.ts';
import { must } from '../../../src/util/assert.ts';
import type { SimDisk } from '../disk.ts';
import { idOf, isSettled, topologyOf } from './inside.ts';
import type { Machine } from './machine.ts';
import type { RebalanceScene } from './rebalance-scene.ts';

const PATIENCE_MS = 60_000;

/** Long enough for gossip to declare a member dead, and for a replacement that is going to begin to do so. */
export const LONG_ENOUGH_MS = 20_000;

export function topologyAt(scene: RebalanceScene, index: number): Topology {
  return must(topologyOf(must(scene.machine(index).node, 'it serves')), 'it has joined');
}

/** Returns the weight of the member with this id, or undefined if it is none. */
export function weightAt(scene: RebalanceScene, index: number, id: string): number | undefined {
  return topologyAt(scene, index).members.find(({ identity }) => identity === id)?.weight;
}

export function idAt(scene: RebalanceScene, index: number): string {
  return must(idOf(scene.machine(index).node), 'it serves');
}

export function isReady({ node }: Machine): boolean {
  return node !== undefined && node.whyNotReady() === undefined;
}

/** Restarts a machine with an empty disk, and returns the id and the disk that it had. */
export function wipe(scene: RebalanceScene, index: number): { readonly id: string; readonly disk: SimDisk } {
  const machine = scene.machine(index);
  const old = { id: idAt(scene, index), disk: machine.disk };
  machine.end('killed');
  machine.loseDisk();
  machine.start();
  return old;
}

export async function until({ stage }: RebalanceScene, what: string, isSo: () => boolean): Promise<void> {
  const isReached = await stage.reaches(isSo, { withinMs: PATIENCE_MS, stepMs: 5 });
  assert.ok(isReached, `it never comes to this: ${what}\n${stage.events.slice(-30).join('\n')}`);
}

/** Waits until exactly these machines are the members, and are ready. */
export function untilWhole(scene: RebalanceScene, indices: readonly number[]): Promise<void> {
  const machines = indices.map((index) => scene.machine(index));
  const nodes = (): Machine['node'][] => machines.map(({ node }) => node);
  return until(scene, 'the cluster is whole', () => machines.every(isReady) && isSettled(nodes(), machines.length));
}

export function untilLogged(scene: RebalanceScene, line: RegExp): Promise<void> {
  return until(scene, `a node logs ${line}`, () => scene.stage.events.some((event) => line.test(event)));
}
