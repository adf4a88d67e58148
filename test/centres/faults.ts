/** Runs clients while links between centres are cut and nodes are killed. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Prng } from '../sim/prng.ts';
import { centreName, type World } from './world.ts';

/** The settings of a run, from the command line. */
export interface Run {
  readonly random: Prng;
  readonly seconds: number;
  /** Nodes in each centre, and replicas of each key. Undefined leaves the choice to the shape. */
  readonly nodes: number | undefined;
  readonly replicas: number | undefined;
  readonly clients: number;
}

const CLIENT_PAUSE_MS = 20;

/** Calls `visit` again and again from each client. When it resolves, all faults are healed and all nodes run. */
export async function underFaults(world: World, run: Run, visit: (random: Prng) => Promise<void>): Promise<void> {
  const state = { isOpen: true };
  const clients = Array.from({ length: run.clients }, async (_, i) => {
    const random = run.random.split(`client ${i}`);
    while (state.isOpen) {
      await visit(random);
      await sleep(CLIENT_PAUSE_MS);
    }
  });
  const random = run.random.split('faults');
  const endMs = performance.now() + run.seconds * 1000;
  try {
    for (let round = 0; performance.now() < endMs; round++) {
      await sleep(random.between(1_000, 2_000));
      await inflictFault(world, random, round);
    }
  } finally {
    state.isOpen = false;
    await Promise.all(clients);
  }
}

/** Cuts a centre off, in both directions or in one, and kills and restarts a node before the link heals. */
async function inflictFault(world: World, random: Prng, round: number): Promise<void> {
  const centres = [...new Set(world.places.map(({ centre }) => centre))];
  const centre = random.pick(centres);
  const ways = (['both directions', 'outgoing', 'incoming'] as const)[round % 3];
  const victim = random.below(world.places.length);
  console.log(`  cutting ${centreName(centre)} off (${ways}), killing ${world.place(victim).announced}`);
  for (const other of centres) {
    if (ways !== 'incoming') world.links.cut(centre, other);
    if (ways !== 'outgoing') world.links.cut(other, centre);
  }
  await sleep(random.between(500, 2_500));
  await world.process(victim).kill();
  await sleep(random.between(0, 1_000));
  await world.restart(victim);
  await sleep(random.between(1_000, 3_000));
  world.links.heal();
}
