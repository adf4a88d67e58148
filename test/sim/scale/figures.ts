/** The measurements on a large simulated cluster. */

import { sleep } from '../../../src/env/env.ts';
import { groupBy } from '../../../src/util/arrays.ts';
import { must } from '../../../src/util/assert.ts';
import type { LargeCluster } from './large-cluster.ts';
import { framesDuring, totalOf, type Traffic, trafficDuring } from './traffic.ts';
import type { WholeCluster } from './whole-cluster.ts';

export interface IdleFigures {
  readonly traffic: Traffic;
  /** For each node and second. */
  readonly messages: number;
  /** The open connections of a node, averaged over time. */
  readonly connections: number;
  /** The CPU time of this process, simulator included, for each node and simulated second. */
  readonly cpuMs: number;
}

export async function idleFigures(cluster: LargeCluster, seconds: number): Promise<IdleFigures> {
  const per = cluster.running.length * seconds;
  let connections = 0;
  let cpuUs = 0;
  const traffic = await trafficDuring(async () => {
    for (let second = 0; second < seconds; second++) {
      const before = process.cpuUsage();
      await cluster.loop.advance(1_000);
      const { user, system } = process.cpuUsage(before);
      cpuUs += user + system;
      connections += cluster.connections / seconds;
    }
  });
  return { traffic, messages: totalOf(traffic) / per, connections, cpuMs: cpuUs / 1_000 / per };
}

export interface Load {
  readonly command: 'SET' | 'GET';
  /** Whether clients send each command to the key's coordinator, as cluster clients do, or to their own node. */
  readonly isRouted: boolean;
  readonly operationsPerNode: number;
}

/** The pause of each node's client between two commands. It is long enough that few requests share a batch. */
const THINK_MS = 5;

/** Runs one client for each node, and returns all messages meanwhile except heartbeats, which flow in any case. */
export async function loadTraffic(cluster: WholeCluster, load: Load): Promise<Traffic> {
  const { loop, machines, random } = cluster;
  const timers = loop.life();
  const sessions = await loop.settle(Promise.all(machines.map((_, index) => cluster.connect(index))));
  const runClient = async (own: number): Promise<void> => {
    for (let done = 0; done < load.operationsPerNode; done++) {
      const key = `key:${random.below(2 ** 30)}`;
      const session = must(sessions[load.isRouted ? (cluster.replicasOf(key)[0] ?? own) : own], 'a session');
      const reply = await (load.command === 'SET' ? session.ask('SET', key, 'value') : session.ask('GET', key));
      if (reply.startsWith('-')) throw new Error(`${load.command} has failed: ${reply}`);
      await sleep(timers, 2 * THINK_MS * random.next());
    }
  };
  const traffic = await trafficDuring(() => loop.settle(Promise.all(machines.map((_, index) => runClient(index)))));
  return new Map([...traffic].filter(([kind]) => kind !== 'heartbeat'));
}

export interface SteadyLoad {
  /** The commands a second for each member. Half of them are SET, and half GET. */
  readonly rate: number;
  readonly ms: number;
}

/** A cluster client sends each master the commands that have gathered in this time. */
const SEND_EVERY_MS = 1;

/** Returns the frames between nodes, heartbeats included, for each command of a cluster client that sends at a fixed rate. */
export async function framesPerCommand(cluster: WholeCluster, { rate, ms }: SteadyLoad): Promise<number> {
  const { loop, machines, random } = cluster;
  const sessions = await loop.settle(Promise.all(machines.map((_, index) => cluster.connect(index))));
  const perSend = Math.round((rate * machines.length * SEND_EVERY_MS) / 1_000);
  const run = async (forMs: number): Promise<void> => {
    const replies: Promise<string>[] = [];
    for (let at = 0; at < forMs; at += SEND_EVERY_MS) {
      const commands = Array.from({ length: perSend }, () => {
        const key = `key:${random.below(2 ** 30)}`;
        return random.chance(0.5) ? ['SET', key, 'value'] : ['GET', key];
      });
      for (const [master, own] of groupBy(commands, ([, key = '']) => cluster.replicasOf(key)[0] ?? 0))
        replies.push(must(sessions[master], 'a session').askAll(own));
      await loop.advance(SEND_EVERY_MS);
    }
    await loop.settle(Promise.all(replies));
  };
  // The first commands open connections.
  await run(ms / 2);
  const frames = await framesDuring(() => run(ms));
  const failure = sessions.flatMap(({ replies }) => replies).find((reply) => reply.startsWith('-'));
  if (failure !== undefined) throw new Error(`a command has failed: ${failure}`);
  return frames / ((perSend * ms) / SEND_EVERY_MS);
}
