/**
 * One node fails while clients of the other nodes count, in every way in which a write can be forwarded. They must see no
 * error, and each increment must be made exactly once (src/repl/forwarding/).
 */

import { must } from '../../../src/util/assert.ts';
import { Prng } from '../prng.ts';
import { clusterOf } from './inside-repair.ts';
import { Stage } from './stage.ts';

export const failures = ['killed', 'power cut', 'paused', 'cut off'] as const;

export interface OutcomeSetting {
  readonly nodes: number;
  readonly journals: 'no' | 'slot' | 'all';
  readonly failure: (typeof failures)[number];
}

export interface OutcomeReport {
  readonly wrong: readonly string[];
  /** Writes without an answer that were found to be applied, and those that were sent again. */
  readonly applied: number;
  readonly retried: number;
}

type Commands = readonly (readonly string[])[];

/** A way to count. The first number in the last reply is the new value of the counter, unless it only reads. */
interface Workload {
  readonly write: (key: string) => Commands;
  /** Commands that each answer with the value of the counter. */
  readonly read: (key: string) => Commands;
  readonly onlyReads?: boolean;
}

const READY_MS = 400;
const ABSENT_MS = 1_500;
const ELEMENT = 'x'.repeat(600);
const COUNT_BOTH = "redis.call('INCR', KEYS[1] .. ':2') return redis.call('INCR', KEYS[1])";
const READ_BOTH = "redis.call('GET', KEYS[2]) return redis.call('GET', KEYS[1])";

const multi = (...commands: Commands): Commands => [['MULTI'], ...commands, ['EXEC']];
const get = (key: string): Commands => [['GET', key]];
const getBoth = (key: string): Commands => [...get(key), ...get(`${key}:2`)];

const workloads: Readonly<Record<string, Workload>> = {
  list: { write: (key) => [['RPUSH', key, ELEMENT]], read: (key) => [['LLEN', key]] },
  multi: { write: (key) => multi(['INCR', key], ['PUBLISH', key, 'done']), read: get },
  '{slot}': { write: (key) => multi(['INCR', key], ['INCR', `${key}:2`]), read: getBoth },
  slots: { write: (key) => multi(['INCR', key], ['INCR', `${key}:2`]), read: getBoth },
  '{script}': { write: (key) => [['EVAL', COUNT_BOTH, '1', key]], read: getBoth },
  '{reader}': { write: (key) => multi(['GET', key], ['GET', `${key}:2`]), read: () => [], onlyReads: true },
  '{ro}': { write: (key) => [['EVAL_RO', READ_BOTH, '2', key, `${key}:2`]], read: () => [], onlyReads: true },
};

/** What a seed draws. */
export function settingOf(seed: number): OutcomeSetting {
  const random = new Prng(seed).split('setting');
  return {
    nodes: random.pick([3, 3, 5]),
    journals: random.pick(['no', 'slot', 'all'] as const),
    failure: random.pick(failures),
  };
}

/** A key of the workload whose first replica is the machine with this index. */
function keyAt(stage: Stage, name: string, index: number, first: number): string {
  for (let i = first; ; i++) {
    const key = name.startsWith('{') ? `${name.slice(0, -1)}${i}}` : `${name}${i}`;
    if (stage.replicasOf(key)[0] === index) return key;
  }
}

/** Sends the commands again and again on one connection, and returns the last reply of each round. */
function repeat(stage: Stage, index: number, commands: Commands, isOver: () => boolean): Promise<string[]> {
  const replies: string[] = [];
  let heard = 0;
  return new Promise((resolve) => {
    const client = stage.connect(index, {
      onOpen: () => client.send(commands),
      onReply: (reply) => {
        if (++heard % commands.length !== 0) return;
        replies.push(reply);
        if (!isOver()) client.send(commands);
        else {
          client.drop();
          resolve(replies);
        }
      },
      onBroken: () => resolve([...replies, '-the connection broke']),
    });
  });
}

function fail(stage: Stage, victim: number, failure: OutcomeSetting['failure']): void {
  const machine = must(stage.machines[victim], 'a machine');
  if (failure === 'paused') machine.pause();
  else if (failure === 'cut off') stage.isolate(victim, 'both');
  else machine.end(failure);
}

async function judge(stage: Stage, at: number, key: string, workload: Workload, replies: string[]): Promise<string[]> {
  const errors = replies.filter((reply) => /(?:^|[ [])-/.test(reply));
  if (errors.length > 0) return [`${key}: ${errors.length} errors, such as ${errors[0]}`];
  if (workload.onlyReads === true) return [];
  const counted = replies.map((reply) => Number(/\d+/.exec(reply)?.[0])).toSorted((a, b) => a - b);
  const place = counted.findIndex((value, i) => value !== i + 1);
  if (place >= 0) return [`${key}: increment ${place + 1} was answered with ${counted[place]}`];
  const wrong: string[] = [];
  for (const command of workload.read(key)) {
    const value = await stage.askAll(at, [command]);
    if (value?.slice(1) !== String(counted.length)) wrong.push(`${key}: ${counted.length} increments made ${value}`);
  }
  return wrong;
}

export async function runOutcomeScene(seed: number, setting = settingOf(seed)): Promise<OutcomeReport> {
  const { nodes, journals, failure } = setting;
  const random = new Prng(seed).split('outcomes');
  const stage = await Stage.open({ nodes, seed });
  const { loop, machines, network } = stage;
  for (let index = 0; index < nodes; index++) {
    const reply = await stage.ask(index, 'CONFIG', 'SET', 'request-timeout', '5000', 'cluster-leases', journals);
    if (reply !== '+OK') throw new Error(`CONFIG SET was answered with ${reply}`);
  }
  await loop.advance(READY_MS);
  network.faults.jitterUs = 2_000;
  const victim = nodes - 1;
  const survivors = Array.from({ length: victim }, (_, index) => index);
  let isOver = false;
  // One key of each workload is shared by clients of all surviving nodes, and one has a single client.
  const counters = Object.entries(workloads).flatMap(([name, workload]) =>
    [survivors, [random.pick(survivors)]].map((clients, i) => {
      const key = keyAt(stage, name, victim, 1_000 * i);
      const replies = clients.map((index) => repeat(stage, index, workload.write(key), () => isOver));
      return { key, workload, replies };
    }),
  );
  // The failing node has clients too, so it comes to write the wide journal.
  for (const i of [1, 2, 3, 4]) void repeat(stage, victim, multi(['INCR', `a${i}`], ['INCR', `b${i}`]), () => isOver);
  await loop.advance(random.between(150, 500));
  fail(stage, victim, failure);
  // Clients go on for a moment, so that the keys are overwritten before the outcomes are known.
  await loop.advance(failure === 'killed' ? 100 : 700);
  isOver = true;
  await loop.advance(ABSENT_MS);
  if (failure === 'paused') machines[victim]?.resume();
  network.mendAll();
  const replies = await loop.settle(Promise.all(counters.map((counter) => Promise.all(counter.replies))));
  // What the failed node still has under way must not take effect any more.
  await loop.advance(ABSENT_MS);
  const wrong = [...stage.violations];
  for (const [i, { key, workload }] of counters.entries()) {
    for (const each of await judge(stage, 0, key, workload, replies[i]?.flat() ?? [])) wrong.push(each);
  }
  const counts = survivors.map(
    (index) => must(clusterOf(must(machines[index], 'a machine')).forwarder.outcomes, 'outcomes').counts,
  );
  return {
    wrong,
    applied: counts.reduce((sum, { outcomesApplied }) => sum + outcomesApplied, 0),
    retried: counts.reduce((sum, { outcomesRetried }) => sum + outcomesRetried, 0),
  };
}
