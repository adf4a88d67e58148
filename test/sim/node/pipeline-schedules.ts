/** Directed schedules about the order of pipelined commands (src/routing/pipeline/); see schedules.ts. */

import { must } from '../../../src/util/assert.ts';
import { Prng } from '../prng.ts';
import type { ReplyText } from './operation.ts';
import { PipelinesCompany } from './pipelines-company.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';
import { calmSwarm, type Swarm } from './swarm.ts';
import { Talker } from './talker.ts';
import { Trouble } from './trouble.ts';

const WORKING_MS = 600;
const HEALED_MS = 5_000;

/** Until a message has arrived, and until a new connection between two nodes is there. */
const ARRIVED_MS = 20;
const RECONNECTED_MS = 200;

/** Until a silent node is unhealthy; shorter than the lifetime of a claim. */
const NOTICED_MS = 450;

/** The delay of a slow link. A batch waits that long for a replica that it needs. */
export const SLOW_MS = 15;

/** Longer than the lifetime of a claim, and shorter than the time for which a proposer waits for answers. */
export const EXPIRED_MS = 750;

/** Clients pipeline writes and reads while messages between the nodes are delayed and cut off. */
export async function busyPipelines(seed: number, nodes = 3, given: Partial<Swarm> = {}): Promise<string | undefined> {
  const stage = await Stage.open({ nodes, seed, replicas: given.replicas ?? 3 });
  const { loop, network, machines, violations } = stage;
  const random = new Prng(seed).split('pipelines');
  const faults = { cuts: true, cutMs: 50, lags: true, resets: true, troubleMs: 100, thinkMs: 1 };
  let isOpen = true;
  const world = {
    loop,
    network,
    machines,
    swarm: { ...calmSwarm(nodes), ...faults, ...given },
    targets: machines.map(({ name }) => name),
    isOpen: () => isOpen,
    note: () => {},
    violation: (what: string) => violations.push(what),
  };
  const company = new PipelinesCompany(world, { name: 'pipelines', random, clients: 5 });
  network.faults = { ...network.faults, jitterUs: 2_000 };
  company.start();
  new Trouble(world, random.split('trouble')).start();
  await loop.advance(WORKING_MS);
  isOpen = false;
  for (const machine of machines) machine.heal();
  network.mendAll();
  await loop.advance(HEALED_MS);
  await loop.settle(company.finish(new Talker(world, { name: 'checker', random })));
  return violations[0];
}

/** Sends the commands in one piece; the array fills with their replies as time passes. */
export function sendPipeline(stage: Stage, index: number, commands: readonly (readonly string[])[]): ReplyText[] {
  const replies: ReplyText[] = [];
  const client = stage.connect(index, {
    onOpen: () => client.send(commands),
    onReply: (reply) => void replies.push(reply),
    onBroken: () => {},
  });
  return replies;
}

function writes(value: string): string[][] {
  return ['{k}data', '{k}flag'].map((key) => ['SET', key, value]);
}

/** Leaves an old flag, and no data. */
async function prepareKeys(stage: Stage, writer: number): Promise<void> {
  for (const commands of [writes('old'), writes('old'), writes('old'), [['DEL', '{k}data']]]) {
    await stage.askAll(writer, commands);
    await stage.loop.advance(RECONNECTED_MS);
  }
}

/**
 * A batch "data, then flag" reaches only one other node, whose answer is delayed. A client at the third node sees the flag, and then
 * looks at the data, with the writer's node as its majority. If the write of the data succeeds, that client must have seen it.
 */
async function batchAtOneReplica(
  seed: number,
  look: readonly string[],
  old: ReplyText,
  { isCutForGood = false, lookAfterMs = NOTICED_MS } = {},
): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, network, machines } = stage;
  const [reader, other, writer] = stage.replicasOf('{k}') as [number, number, number];
  const cut = (from: number, to: number): void => network.cut(machineName(from), machineName(to));
  for (const index of [reader, writer]) await stage.ask(index, 'CONFIG', 'SET', 'request-timeout', '5000');
  await prepareKeys(stage, writer);
  cut(writer, reader);
  cut(other, writer);
  const replies = sendPipeline(stage, writer, writes('new'));
  await loop.advance(ARRIVED_MS);
  const flag = await stage.ask(reader, 'GET', '{k}flag');
  cut(reader, other);
  cut(other, reader);
  network.resetBetween(must(machines[writer], 'a machine').host, must(machines[reader], 'a machine').host);
  network.mend(machineName(writer), machineName(reader));
  await loop.advance(lookAfterMs);
  const looked = stage.begin(reader, ...look);
  await loop.advance(ARRIVED_MS);
  if (!isCutForGood) network.mend(machineName(other), machineName(writer));
  const data = await loop.settle(looked);
  await stage.until(() => replies.length === 2, 'the pipeline is answered', 1);
  if (flag !== '$new') return `the schedule expects the flag to be seen, not ${flag ?? 'no answer'}`;
  const isOutOfOrder = replies[0] === '+OK' && data === old;
  return stage.violations[0] ?? (isOutOfOrder ? `${look.join(' ')} was ${old} after the flag was seen` : undefined);
}

function readBehindBatch(seed: number): Promise<string | undefined> {
  return batchAtOneReplica(seed, ['GET', '{k}data'], 'nil');
}

/** The read comes while the writer still waits for the answer, so that the write of the data succeeds. */
function earlyReadBehindBatch(seed: number): Promise<string | undefined> {
  return batchAtOneReplica(seed, ['GET', '{k}data'], 'nil', { lookAfterMs: 30 });
}

function listBehindBatch(seed: number): Promise<string | undefined> {
  return batchAtOneReplica(seed, ['KEYS', '{k}data'], '[]');
}

/** The look is a change, which makes sure that the write of the data is never chosen. */
function changeBehindBatch(seed: number): Promise<string | undefined> {
  return batchAtOneReplica(seed, ['GETEX', '{k}data'], 'nil', { isCutForGood: true });
}

/** A batch is run on an outdated copy, and refused. Its commands must succeed all the same, and in order. */
async function collidingBatch(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, network } = stage;
  const [other, third, writer] = stage.replicasOf('{k}') as [number, number, number];
  await prepareKeys(stage, writer);
  for (const from of [other, third]) network.lag(machineName(from), machineName(writer), ARRIVED_MS * 1_000);
  await stage.ask(other, 'SET', '{k}data', 'other');
  const replies = sendPipeline(stage, writer, [['GET', '{k}data'], ...writes('new')]);
  await loop.advance(ARRIVED_MS / 2);
  const flag = await stage.ask(third, 'GET', '{k}flag');
  const data = await stage.ask(third, 'GET', '{k}data');
  await stage.until(() => replies.length === 3, 'the pipeline is answered', 1);
  if (replies.shift() !== '$other') return 'the batch has missed an acknowledged write';
  if (flag === '$new' && data !== '$new') return `the data were ${data ?? 'not read'} after the flag was seen`;
  return stage.violations[0] ?? replies.find((reply) => reply !== '+OK');
}

/** The distance grows slowly, so that it becomes the usual one and nobody is late. */
async function slowDown(stage: Stage, from: number, others: readonly number[]): Promise<void> {
  for (const part of [0.5, 0.7, 0.85, 1]) {
    for (const to of others) stage.network.lag(machineName(from), machineName(to), part * SLOW_MS * 1_000);
    await stage.loop.advance(HEALED_MS / 2);
  }
}

/**
 * Five nodes, of which `origin` has a slow link to the two `far` ones. They are a majority for the key `data`, and no
 * replicas of the key `flag`.
 */
export async function farAndNear(seed: number) {
  const stage = await Stage.open({ nodes: 5, seed, appendfsync: 'everysec' });
  const data = 'data';
  const replicas = stage.withFastDisks().replicasOf(data);
  const overlapOf = (key: string): number[] => stage.replicasOf(key).filter((index) => replicas.includes(index));
  const candidates = Array.from({ length: 200 }, (_, i) => `flag${i}`);
  const flag = must(
    candidates.find((key) => overlapOf(key).length === 1),
    'a key with other replicas',
  );
  const [origin] = overlapOf(flag) as [number];
  const far = replicas.filter((index) => index !== origin) as [number, number];
  for (const key of [data, flag]) await stage.ask(origin, 'SET', key, 'old');
  const lag = (ms: number): void => {
    for (const to of far) stage.network.lag(machineName(origin), machineName(to), ms * 1_000);
  };
  await slowDown(stage, origin, far);
  return { stage, data, flag, origin, far, lag };
}

/** The COMMIT of "data, then flag" reaches the replicas of the data late. A client sees the flag, and looks at the data. */
async function lateCommit(seed: number, lateMs: number): Promise<string | undefined> {
  const { stage, data, flag, origin, far, lag } = await farAndNear(seed);
  const replies = sendPipeline(stage, origin, [
    ['SET', data, 'new'],
    ['SET', flag, 'new'],
  ]);
  await stage.loop.advance(SLOW_MS / 2);
  lag(lateMs);
  await stage.loop.advance(SLOW_MS);
  const seen = await stage.ask(far[0], 'GET', flag);
  const looked = await stage.ask(far[0], 'GET', data);
  lag(0);
  await stage.until(() => replies.length === 2, 'the pipeline is answered', 1);
  if (seen !== '$new') return `the schedule expects the flag to be seen, not ${seen ?? 'no answer'}`;
  if (lateMs < EXPIRED_MS && replies.join() !== '+OK,+OK') return `the pipeline was answered ${replies.join()}`;
  return replies[0] === '+OK' && looked === '$old' ? 'the data were old after the flag was seen' : stage.violations[0];
}

/**
 * Two SETs run between the reads of an MGET. With `isAlone`, the MGET runs at a level at which no batch takes it.
 * With `isSudden`, the delay begins at once, so that the reader finds the slow replicas late.
 */
async function tornRead(seed: number, { isAlone = false, isSudden = false } = {}): Promise<string | undefined> {
  const { stage, data, flag, far, origin, lag } = await farAndNear(seed);
  lag(0);
  const reader = must(
    stage.replicasOf(flag).find((index) => index !== origin),
    'a replica of the flag only',
  );
  const slow = isAlone ? far : stage.replicasOf(data);
  if (isSudden) {
    for (const to of slow) stage.network.lag(machineName(reader), machineName(to), 100_000);
    await stage.loop.advance(HEALED_MS);
  } else await slowDown(stage, reader, slow);
  await stage.ask(reader, 'CONFIG', 'SET', 'request-timeout', '5000');
  // An earlier read at all replicas leaves the marks with which one round can be enough.
  await stage.ask(reader, 'EVAL_RO', "return redis.call('mget', unpack(ARGV))", '0', flag, data);
  const read = stage.begin(reader, 'KV.WITH', isAlone ? 'all' : 'quorum', 'MGET', flag, data);
  await stage.loop.advance(isSudden ? SLOW_MS : SLOW_MS / 3);
  for (const key of [flag, data]) await stage.ask(origin, 'SET', key, 'new');
  const values = (await stage.loop.settle(read)) ?? 'no answer';
  return /old.*new|^[^[]/.test(values) ? `MGET of a key and a later one was ${values}` : stage.violations[0];
}

/** Each of two clients writes one key and then reads the other's. At least one of them must see the other's write. */
async function crossedReads(seed: number): Promise<string | undefined> {
  const { stage, data, flag, origin, far } = await farAndNear(seed);
  const first = sendPipeline(stage, origin, [
    ['SET', data, 'new'],
    ['GET', flag],
  ]);
  await stage.loop.advance(2);
  const near = must(
    stage.replicasOf(flag).find((index) => index !== origin),
    'a replica of the flag only',
  );
  await stage.ask(near, 'SET', flag, 'new');
  const second = await stage.ask(far[0], 'GET', data);
  await stage.until(() => first.length === 2, 'the pipeline is answered', 1);
  return first.join() === '+OK,$old' && second === '$old'
    ? 'neither client saw the write of the other'
    : stage.violations[0];
}

export const pipelineSchedules = {
  readBeforeCommit: (seed: number) => lateCommit(seed, RECONNECTED_MS),
  expiredClaim: (seed: number) => lateCommit(seed, EXPIRED_MS),
  tornBatchRead: (seed: number) => tornRead(seed),
  tornLoneRead: (seed: number) => tornRead(seed, { isAlone: true }),
  lateBatchRead: (seed: number) => tornRead(seed, { isSudden: true }),
  lateLoneRead: (seed: number) => tornRead(seed, { isAlone: true, isSudden: true }),
  crossedReads,
  busyPipelines,
  collidingBatch,
  readBehindBatch,
  earlyReadBehindBatch,
  listBehindBatch,
  changeBehindBatch,
};
