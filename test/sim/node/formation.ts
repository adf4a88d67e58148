/**
 * A cluster that has formed: nodes that joined one after another while nothing went wrong. Forming takes longer than most
 * runs, so their machines start from what the disks held then. It is made once in a process and is always the same.
 */

import { must } from '../../../src/util/assert.ts';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import type { DiskImage } from '../disk.ts';
import { keepFormation, keptFormation } from './formation-cache.ts';
import { argumentsOf, machineName, type Setting } from './setting.ts';
import { SimCluster, areReady } from './sim-cluster.ts';

type Shape = Pick<Setting, 'nodes' | 'replicas' | 'centres'> & { readonly shards?: number | undefined };

export interface Formation {
  /** By index of the machine. */
  readonly images: readonly DiskImage[];
  /** What the wall clock must have gone on when its machines start again, so that their stamps are not ahead of it. */
  readonly ms: number;
}

/** Longer than this it never takes. */
const FORMING_MS = 120_000;
const STEP_MS = 20;
/** A node that starts again counts its clock's ceiling as used up: a few seconds at most. */
export const CLOCK_CEILING_MS = 5_000;
const SEED = 20_261_121;

const formations = new Map<string, Promise<Formation>>();

export function formationOf(setting: Shape): Promise<Formation> {
  const name = `${setting.nodes}x${setting.shards ?? 1}-${setting.replicas}-${SLOT_COUNT}${setting.centres?.slice(0, setting.nodes).join('') ?? ''}`;
  let formation = formations.get(name);
  if (formation === undefined) {
    formation = keptOrFormed(name, setting);
    formations.set(name, formation);
  }
  return formation;
}

async function keptOrFormed(name: string, setting: Shape): Promise<Formation> {
  const kept = keptFormation(name);
  if (kept !== undefined) return kept;
  const formation = await form(setting);
  keepFormation(name, formation);
  return formation;
}

async function form({ nodes, replicas, centres, shards = 1 }: Shape): Promise<Formation> {
  const cluster = new SimCluster(SEED);
  const { machines, violations } = cluster;
  for (let index = 0; index < nodes; index++) {
    const shard = shards === 1 ? undefined : { index: index % shards, count: shards };
    // A further shard joins through the first one of its machine.
    const seeds = index === 0 ? [] : [machineName(shard === undefined || shard.index === 0 ? 0 : index - shard.index)];
    const args = argumentsOf({
      index,
      nodes,
      replicas,
      appendfsync: 'everysec',
      requestTimeoutMs: 1_000,
      copyThreshold: 1024 * 1024,
      seeds,
      centres,
    });
    const machine = cluster.addMachine({ name: machineName(index), args, shard });
    machine.disk.faults = { ...machine.disk.faults, slowness: 0.1 };
    machine.diskFaultsAtStart = machine.disk.faults;
    machine.start();
  }
  const isFormed = await cluster.reaches(() => areReady(machines), { withinMs: FORMING_MS, stepMs: STEP_MS });
  if (!isFormed || violations.length > 0)
    throw new Error(`a cluster of ${nodes} does not form: ${violations.join('; ')}`);
  const images = machines.map((machine) => {
    must(machine.node, 'it serves');
    machine.end('killed');
    return machine.disk.image();
  });
  return { images, ms: Math.ceil(cluster.nowMs) + CLOCK_CEILING_MS };
}
