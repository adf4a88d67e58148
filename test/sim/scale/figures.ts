/** The measurements on a large simulated cluster. */

import { sleep } from '../../../src/env/env.ts';
import { must } from '../../../src/util/assert.ts';
import type { LargeCluster } from './large-cluster.ts';
import { totalOf, type Traffic, trafficDuring } from './traffic.ts';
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
