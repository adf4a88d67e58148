/** Directed schedules (schedules.ts) about nodes that recover writes which they may have lost. */

import { must } from '../../../src/util/assert.ts';
import { sleep } from '../../../src/env/env.ts';
import { SimDisk } from '../disk.ts';
import { Prng } from '../prng.ts';
import { insist, machineAt, restart } from './restart-steps.ts';
import { youngSnapshot } from './snapshot-schedules.ts';
import { Stage } from './stage.ts';

/** Adds one to two counters, and an element to a list that soon is a large collection. */
const ADD = `redis.call('RPUSH', KEYS[3], ARGV[1]) redis.call('INCR', KEYS[2]) return redis.call('INCR', KEYS[1])`;
const COUNTS = `return redis.call('GET', KEYS[1]) .. ' ' .. redis.call('GET', KEYS[2]) .. ' ' .. redis.call('LLEN', KEYS[3])`;
const ELEMENT = 'e'.repeat(200);

const CLIENTS = 4;
const NOTICED_MS = 600;
const GOSSIP_MS = 2_000;

export interface PowerLoss {
  readonly seed: number;
  readonly nodes: number;
  readonly journal: 'slot' | 'wide';
}

/** A time below `ms`, in whole microseconds as the loop needs it. */
function upTo(random: Prng, ms: number): number {
  return random.below(ms * 8) / 8;
}

/** The machine loses power. `keepsAll`: its disk happens to have everything that was written. */
function cutPower(stage: Stage, index: number, keepsAll: boolean): void {
  const machine = machineAt(stage, index);
  const image = keepsAll ? machine.disk.image() : undefined;
  machine.end('power cut');
  if (image !== undefined) machine.disk = new SimDisk({ loop: stage.loop, random: new Prng(index), image });
}

/** Three keys with the same replicas, in one slot or in several. */
function keysFor(stage: Stage, journal: PowerLoss['journal']): string[] {
  if (journal === 'slot') return ['{slot}a', '{slot}b', '{slot}list'];
  const replicasOf = (key: string): string =>
    stage
      .replicasOf(key)
      .toSorted((a, b) => a - b)
      .join();
  // The slot of this key may be the home of a wide journal.
  const replicas = replicasOf('{06S}');
  return Array.from({ length: 200 }, (_, i) => `key${i}`)
    .filter((key) => replicasOf(key) === replicas)
    .slice(0, 3);
}

/** Clients that run transactions on the keys until they are stopped. */
class Adders {
  acknowledged = 0;
  private isOn = true;
  private readonly running: Promise<void>[];

  constructor(stage: Stage, index: number, keys: readonly string[]) {
    this.running = Array.from({ length: CLIENTS }, async () => {
      while (this.isOn) {
        const reply = await stage.begin(index, 'EVAL', ADD, '3', ...keys, ELEMENT);
        if (reply?.startsWith(':') === true) this.acknowledged = Math.max(this.acknowledged, Number(reply.slice(1)));
        else await sleep(stage.loop.life(), 5);
      }
    });
  }

  async stop(): Promise<void> {
    this.isOn = false;
    await Promise.all(this.running);
  }
}

async function hasOpenedJournal(stage: Stage, index: number): Promise<boolean> {
  return /journals_opened:[1-9]/.test((await stage.ask(index, 'INFO', 'everything')) ?? '');
}

/**
 * Replicas lose power at some moment in the life of a journal: while it is opened, written or closed, and perhaps once
 * more while they recover. Every key must be served again. If a majority of the disks lost nothing, no acknowledged
 * write may be missing.
 */
export async function powerLossWithJournal({ seed, nodes, journal }: PowerLoss): Promise<string | undefined> {
  const random = new Prng(seed).split('power loss');
  const stage = await Stage.open({ nodes, seed, appendfsync: 'everysec', copyThreshold: random.pick([0, 1 << 20]) });
  const { loop } = stage;
  const keys = keysFor(stage, journal);
  const replicas = stage.replicasOf(must(keys[0], 'a key'));
  const [writer, second] = replicas as [number, number, number];
  const phase = (['open', 'opening', 'open', 'lagging', 'closing'] as const)[seed % 5];
  await insist(stage, writer, 'EVAL', ADD, '3', ...keys, ELEMENT);
  await insist(stage, writer, 'SET', 'idle', 'v');
  await loop.advance(2_500);

  const adders = new Adders(stage, writer, keys);
  const isOpen = (index: number): boolean => stage.openJournals(index) > 0;
  await stage.until(() => replicas.some(isOpen), 'an owner has a journal');
  if (phase !== 'opening') while (!(await hasOpenedJournal(stage, writer))) await loop.advance(1);
  if (phase === 'lagging') stage.isolate(second, 'in');
  await loop.advance(upTo(random, phase === 'opening' ? 1 : 20));
  if (phase === 'closing') {
    machineAt(stage, writer).end('killed');
    void stage.begin(second, 'INCRBY', must(keys[0], 'a key'), '0');
    await loop.advance(upTo(random, 3));
    await restart(stage, [writer]);
  }

  const spared = random.pick([...replicas, undefined]);
  const lost = stage.machines.map((_, index) => index).filter((index) => index !== spared);
  const forgetful = random.pick([[], [random.pick(lost)], lost]);
  const stopped = adders.stop();
  for (const index of lost) cutPower(stage, index, !forgetful.includes(index));
  await loop.settle(stopped);
  stage.network.mendAll();
  await restart(stage, lost);
  if (random.chance(0.3)) {
    await loop.advance(upTo(random, 50));
    for (const index of lost) cutPower(stage, index, !forgetful.includes(index));
    await restart(stage, lost);
  }

  const what = `phase ${phase}, machines ${lost.join()} lost power, ${forgetful.join() || 'none'} lost data`;
  for (const index of replicas) {
    const idle = await insist(stage, index, 'GET', 'idle');
    if (idle !== '$v') return `${what}: a key that no client changed reads as ${idle}`;
    const counts = await insist(stage, index, 'EVAL', COUNTS, '3', ...keys);
    const count = /^\$(\d+) \1 \1$/.exec(counts)?.[1];
    if (count === undefined) return `${what}: the keys read as ${counts}`;
    if (forgetful.length < 2 && Number(count) < adders.acknowledged) {
      return `${what}: ${adders.acknowledged} transactions were acknowledged, and ${count} are left`;
    }
    const added = await insist(stage, index, 'EVAL', ADD, '3', ...keys, ELEMENT);
    if (!added.startsWith(':')) return `${what}: a transaction is answered with ${added}`;
  }
  return stage.violations[0];
}

/** Two of three replicas lose power, and only one of them returns. No node may report that the cluster is ok. */
export async function stateWhileRecovering(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed, appendfsync: 'everysec' });
  const stateAt = async (index: number): Promise<string | undefined> =>
    /cluster_state:(\w+)/.exec((await stage.ask(index, 'CLUSTER', 'INFO')) ?? '')?.[1];
  for (const index of [1, 2]) cutPower(stage, index, true);
  await restart(stage, [1]);
  await stage.loop.advance(3 * GOSSIP_MS);
  const during = [await stateAt(0), await stateAt(1)].join();
  await restart(stage, [2]);
  await insist(stage, 0, 'SET', 'k', 'v');
  await stage.loop.advance(3 * GOSSIP_MS);
  const after = [await stateAt(0), await stateAt(1), await stateAt(2)].join();
  if (during !== 'fail,fail') return `without a majority that votes the states are ${during}`;
  return stage.violations[0] ?? (after === 'ok,ok,ok' ? undefined : `after the recovery the states are ${after}`);
}

/**
 * A replica has lost acknowledged writes with the power, and is stopped cleanly at some moment of its recovery. After
 * its next start it must not vote without them.
 */
export async function stopDuringRecovery(seed: number, nodes = 3): Promise<string | undefined> {
  const random = new Prng(seed).split('stop');
  const stage = await Stage.open({ nodes, seed, appendfsync: 'everysec' });
  const { loop } = stage;
  const [writer, forgets, late] = stage.replicasOf('k') as [number, number, number];
  const machine = machineAt(stage, forgets);
  await insist(stage, writer, 'SET', 'k', 'old');
  machineAt(stage, late).end('killed');
  await loop.advance(NOTICED_MS);
  const image = machine.disk.image();
  await insist(stage, writer, 'SET', 'k', 'new');
  machine.end('power cut');
  machine.disk = new SimDisk({ loop, random, image });
  // Odd seeds stop it while it waits for an answer, even ones while its recovery makes progress.
  if (seed % 2 === 1) machineAt(stage, writer).pause();
  else await restart(stage, [late]);
  await restart(stage, [forgets]);
  await loop.advance(upTo(random, seed % 2 === 1 ? 300 : 10));
  await loop.settle(must(machine.node, 'it serves').close(random.pick([0, 1_000])));
  machine.end('killed');

  machineAt(stage, writer).end('killed');
  await restart(stage, [forgets, late]);
  await loop.advance(7_000);
  const early = await stage.ask(late, 'GET', 'k');
  if (early === '$old') return 'an acknowledged write is lost';
  await restart(stage, [writer]);
  const after = await insist(stage, forgets, 'GET', 'k');
  return stage.violations[0] ?? (after === '$new' ? undefined : `in the end the key reads as ${after}`);
}

export const recoverySchedules = {
  powerLossWithJournal: (seed: number) => powerLossWithJournal({ seed, nodes: 3, journal: 'slot' }),
  stateWhileRecovering,
  stopDuringRecovery,
  youngSnapshot,
} as const;
