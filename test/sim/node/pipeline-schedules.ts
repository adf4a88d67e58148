/** Directed schedules about the order of pipelined commands (src/run/cluster/pipeline-order.ts); see schedules.ts. */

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

/** Until a silent node is unhealthy; shorter than the time for which a proposer waits for answers. */
const NOTICED_MS = 550;

/** Clients pipeline writes and reads while messages between the nodes are delayed and cut off. */
export async function busyPipelines(seed: number, nodes = 3, given: Partial<Swarm> = {}): Promise<string | undefined> {
  const stage = await Stage.open({ nodes, seed });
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

/** Makes the writer's node ask the others whether they know of series. Leaves an old flag, and no data. */
async function prepareSeries(stage: Stage, writer: number): Promise<void> {
  for (const commands of [writes('old'), writes('old'), writes('old'), [['DEL', '{k}data']]]) {
    await stage.askAll(writer, commands);
    await stage.loop.advance(RECONNECTED_MS);
  }
}

/**
 * A series "data, then flag" reaches only one other node, whose answer is delayed. A client at the third node sees the flag, and then
 * looks at the data, with the writer's node as its majority. If the write of the data succeeds, that client must have seen it.
 */
async function seriesAtOneReplica(
  seed: number,
  look: readonly string[],
  old: ReplyText,
  isCutForGood = false,
): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, network, machines } = stage;
  const [reader, other, writer] = stage.ownersOf('{k}') as [number, number, number];
  const cut = (from: number, to: number): void => network.cut(machineName(from), machineName(to));
  for (const index of [reader, writer]) await stage.ask(index, 'CONFIG', 'SET', 'request-timeout', '5000');
  await prepareSeries(stage, writer);
  cut(writer, reader);
  cut(other, writer);
  const replies = sendPipeline(stage, writer, writes('new'));
  await loop.advance(ARRIVED_MS);
  const flag = await stage.ask(reader, 'GET', '{k}flag');
  cut(reader, other);
  cut(other, reader);
  network.resetBetween(must(machines[writer], 'a machine').host, must(machines[reader], 'a machine').host);
  network.mend(machineName(writer), machineName(reader));
  await loop.advance(NOTICED_MS);
  const looked = stage.begin(reader, ...look);
  await loop.advance(RECONNECTED_MS);
  if (!isCutForGood) network.mend(machineName(other), machineName(writer));
  const data = await loop.settle(looked);
  await stage.until(() => replies.length === 2, 'the pipeline is answered', 1);
  if (flag !== '$new') return `the schedule expects the flag to be seen, not ${flag ?? 'no answer'}`;
  const isOutOfOrder = replies[0] === '+OK' && data === old;
  return stage.violations[0] ?? (isOutOfOrder ? `${look.join(' ')} was ${old} after the flag was seen` : undefined);
}

function readBehindSeries(seed: number): Promise<string | undefined> {
  return seriesAtOneReplica(seed, ['GET', '{k}data'], 'nil');
}

function listBehindSeries(seed: number): Promise<string | undefined> {
  return seriesAtOneReplica(seed, ['KEYS', '{k}data'], '[]');
}

/** The look is a change, which makes sure that the write of the data is never chosen. */
function changeBehindSeries(seed: number): Promise<string | undefined> {
  return seriesAtOneReplica(seed, ['GETEX', '{k}data'], 'nil', true);
}

/** The first write of a series meets a change of another node and is refused. Both must succeed all the same, and in order. */
async function collidingSeries(seed: number): Promise<string | undefined> {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, network } = stage;
  const [other, third, writer] = stage.ownersOf('{k}') as [number, number, number];
  await prepareSeries(stage, writer);
  for (const from of [other, third]) network.lag(machineName(from), machineName(writer), ARRIVED_MS * 1_000);
  await stage.ask(other, 'SET', '{k}data', 'other');
  const replies = sendPipeline(stage, writer, writes('new'));
  await loop.advance(ARRIVED_MS / 2);
  const flag = await stage.ask(third, 'GET', '{k}flag');
  const data = await stage.ask(third, 'GET', '{k}data');
  await stage.until(() => replies.length === 2, 'the pipeline is answered', 1);
  if (flag === '$new' && data !== '$new') return `the data were ${data ?? 'not read'} after the flag was seen`;
  return stage.violations[0] ?? replies.find((reply) => reply !== '+OK');
}

export const pipelineSchedules = {
  busyPipelines,
  collidingSeries,
  readBehindSeries,
  listBehindSeries,
  changeBehindSeries,
};
