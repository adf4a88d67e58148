/** Directed schedules (schedules.ts) in which a node's disk is put back to a snapshot that is only moments old. */

import { must } from '../../../src/util/assert.ts';
import { Prng } from '../prng.ts';
import { insist, machineAt, restart } from './restart-steps.ts';
import { Stage } from './stage.ts';

const NOTICED_MS = 600;

/** Until a report on the last write is stored, if it came without rows. */
const STORED_MS = 20;

/** Until restarted nodes have found out what they lack, and coordinate again. */
const RESTARTED_MS = 8_000;

interface Scene {
  readonly stage: Stage;
  readonly random: Prng;
  /** The replicas of the key `k`. */
  readonly victim: number;
  readonly witness: number;
  readonly third: number;
}

async function open(seed: number, nodes: number): Promise<Scene> {
  const random = new Prng(seed).split('snapshot');
  const appendfsync = random.pick(['always', 'everysec']);
  const stage = await Stage.open({ nodes, seed, appendfsync, isDirect: random.chance(0.7) });
  const [victim, witness, third] = random.shuffle(stage.replicasOf('k')) as [number, number, number];
  await insist(stage, victim, 'SET', 'k', 'old');
  await stage.loop.advance(NOTICED_MS);
  return { stage, random, victim, witness, third };
}

async function kill(stage: Stage, index: number): Promise<void> {
  machineAt(stage, index).end('killed');
  await stage.loop.advance(NOTICED_MS);
}

/**
 * One write is acknowledged right after the snapshot, by the victim and the witness. Either one may propose it. The witness may be
 * restarted afterwards, and the victim may be started once while no other node is reachable.
 */
export async function youngSnapshot(seed: number, nodes = 3): Promise<string | undefined> {
  const { stage, random, victim, witness, third } = await open(seed, nodes);
  const { loop } = stage;
  const machine = machineAt(stage, victim);
  await kill(stage, third);
  const proposer = seed % 2 === 0 ? victim : witness;
  if (random.chance(0.5)) await insist(stage, proposer, 'SET', 'k', 'old');
  const image = machine.disk.image();
  await insist(stage, proposer, 'SET', 'k', 'new');
  machine.end('killed');
  machine.restore(image);
  if (seed % 4 >= 2) {
    await loop.advance(STORED_MS);
    await kill(stage, witness);
    await restart(stage, [witness]);
  }
  if (random.chance(0.3)) {
    stage.isolate(victim, 'both');
    await restart(stage, [victim]);
    await loop.settle(must(machine.node, 'it serves').close(0));
    machine.end('killed');
    stage.network.mendAll();
  }
  machine.start();
  await loop.advance(NOTICED_MS);
  if (machine.fatals === 0) return 'the snapshot is not recognised';

  await kill(stage, witness);
  await restart(stage, [third]);
  await loop.advance(RESTARTED_MS);
  if ((await stage.ask(third, 'GET', 'k')) === '$old') return 'an acknowledged write is lost';
  await restart(stage, [witness]);
  const after = await insist(stage, victim, 'GET', 'k');
  if (machine.fatals > 1) return 'the node has ended more than once';
  return stage.violations[0] ?? (after === '$new' ? undefined : `in the end the key reads as ${after}`);
}

/**
 * The third replica has been down since before the snapshot. The victim recovers from the witness alone, and the two
 * serve.
 */
export async function snapshotWithReplicaDown(seed: number, nodes = 3): Promise<string | undefined> {
  const { stage, victim, witness, third } = await open(seed, nodes);
  const machine = machineAt(stage, victim);
  const image = machine.disk.image();
  await kill(stage, third);
  await insist(stage, seed % 2 === 0 ? victim : witness, 'SET', 'k', 'new');
  await kill(stage, victim);
  machine.restore(image);
  machine.start();
  await stage.loop.advance(NOTICED_MS);
  const served = await insist(stage, victim, 'GET', 'k');
  if (served !== '$new') return `beside the witness the key reads as ${served}`;
  await kill(stage, witness);
  await restart(stage, [third]);
  const after = await insist(stage, third, 'GET', 'k');
  return stage.violations[0] ?? (after === '$new' ? undefined : `without the witness the key reads as ${after}`);
}

/**
 * Since the snapshot the victim has also acknowledged a write with the third replica alone, before or after the one
 * that the witness saw. It must wait for the third replica.
 */
export async function snapshotNeedsBothReplicas(seed: number, nodes = 3): Promise<string | undefined> {
  const { stage, random, victim, witness, third } = await open(seed, nodes);
  const machine = machineAt(stage, victim);
  const image = machine.disk.image();
  const other = '{k}other';
  const writeWith = async (partner: number, away: number, key: string): Promise<void> => {
    stage.isolate(away, 'both');
    await stage.loop.advance(NOTICED_MS);
    await insist(stage, random.pick([victim, partner]), 'SET', key, 'new');
  };
  if (seed % 2 === 0) {
    await writeWith(witness, third, other);
    stage.network.mendAll();
    await writeWith(third, witness, 'k');
    machineAt(stage, third).end('killed');
  } else {
    await writeWith(third, witness, 'k');
    await kill(stage, third);
    stage.network.mendAll();
    await insist(stage, witness, 'SET', other, 'new');
  }
  await kill(stage, victim);
  stage.network.mendAll();
  machine.restore(image);
  machine.start();
  await stage.loop.advance(RESTARTED_MS);
  const early = (await stage.ask(witness, 'GET', 'k')) ?? 'no answer';
  if (!early.startsWith('-NOQUORUM')) return `without the third owner the key reads as ${early}`;
  await restart(stage, [third]);
  const after = await insist(stage, victim, 'GET', 'k');
  return stage.violations[0] ?? (after === '$new' ? undefined : `in the end the key reads as ${after}`);
}
