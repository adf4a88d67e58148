/** A Kvorum cluster with clients at two nodes, and the events that happen to a third or in the background. */

import { readdirSync } from 'node:fs';
import { getPriority, setPriority } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { startCluster } from '../../support/cluster-process.ts';
import { freePort } from '../../support/free-port.ts';
import { type Address, KVORUM_MAIN, type ServerProcess } from '../../support/server-process.ts';
import { until } from '../../support/until.ts';
import { kill, type Load, pause, RespRequests, type Subject } from './subject.ts';
import { TIMEOUT_MS, tool, upkeepOf } from './upkeep.ts';

const CONNECTIONS = 300;

/**
 * A node that starts would take the cores from the others, which it does not on a machine of its own. So it starts at a
 * lower priority if this process may raise that again.
 */
const START_NICENESS = process.getuid?.() === 0 ? 10 : 0;
const NICELY = { launcher: ['nice', '-n', String(START_NICENESS)] };

/** Each request gets a connection to itself, so that a slow one delays no other. */
class ConnectionPool {
  readonly all: readonly Redis[];
  private readonly free: Redis[];
  private readonly waiting: ((client: Redis) => void)[] = [];

  constructor(node: Address) {
    this.all = Array.from({ length: CONNECTIONS }, () => clientOf(node));
    this.free = [...this.all];
  }

  async use(work: (client: Redis) => Promise<unknown>): Promise<void> {
    const client = this.free.pop() ?? (await new Promise<Redis>((resolve) => this.waiting.push(resolve)));
    try {
      await work(client);
    } finally {
      const next = this.waiting.shift();
      if (next === undefined) this.free.push(client);
      else next(client);
    }
  }
}

export async function startKvorumSubject(
  load: Load,
  { nodes, victim, main = KVORUM_MAIN }: { nodes: number; victim: number; main?: string | undefined },
): Promise<Subject> {
  const metricsPort = await freePort();
  const cluster = await startCluster({
    nodes,
    main,
    each: (i) => (i === victim ? { flags: ['--metrics-port', String(metricsPort)] } : i === nodes ? NICELY : {}),
  });
  const [first, second] = cluster.nodes.filter((_, i) => i !== victim) as [ServerProcess, ServerProcess];
  const admin = clientOf(first);
  const requests = new RespRequests(load);
  await requests.fill(admin);
  const pools = [new ConnectionPool(first), new ConnectionPool(second)] as const;
  const clients = [admin, ...pools.flatMap(({ all }) => all)];
  await Promise.all(clients.map((client) => client.ping()));
  const restart = async (): Promise<void> => {
    restorePriority(await cluster.restart(victim, NICELY));
    await until('the node is ready', async () => (await fetch(`http://127.0.0.1:${metricsPort}/ready`)).ok);
    await sleep(2_000);
  };
  const operator = { main, admin, address: first.address, ...NICELY };
  const upkeep = upkeepOf(operator, load);
  return {
    preparations: upkeep.preparations ?? {},
    longestTick: () => longestTickOf(cluster.nodes.filter(({ running }) => running)),
    events: {
      pause: () => pause(cluster.node(victim)),
      async stutter() {
        for (let i = 0; i < 16; i++) {
          await pause(cluster.node(victim), 200);
          await sleep(200);
        }
      },
      kill: () => kill(cluster.node(victim)),
      return: restart,
      restart,
      ...upkeep.events,
      async join() {
        restorePriority(await cluster.add());
        await cluster.settleAll(TIMEOUT_MS);
      },
      async remove() {
        await tool(operator, 'cluster', 'remove', cluster.node(nodes).address, '--server', first.address);
        await cluster.node(nodes).stop();
      },
    },
    request: (side) => pools[side].use((client) => requests.send(client)),
    audit: () => requests.audit(admin),
    stop() {
      for (const client of clients) client.disconnect();
      return cluster.destroy();
    },
  };
}

/** Reads and clears the nodes' logs of long ticks, which earlier releases do not have. */
async function longestTickOf(nodes: readonly Address[]): Promise<string> {
  let longest = { ms: 0, work: '' };
  for (const node of nodes) {
    const client = clientOf(node);
    try {
      for (const tick of (await client.call('LATENCY', 'TICKS', -1)) as unknown[][]) {
        const field = (name: string): unknown => tick[tick.indexOf(name) + 1];
        const ms = (Number(field('microseconds')) - Number(field('processor-wait'))) / 1000;
        const isCollection = 2 * Number(field('garbage-collection')) > 1000 * ms;
        if (ms > longest.ms) longest = { ms, work: isCollection ? 'garbage collection' : String(field('work')) };
      }
      await client.call('LATENCY', 'RESET');
    } catch {
      return '';
    } finally {
      client.disconnect();
    }
  }
  return longest.ms < 10 ? 'below 10' : `${longest.ms.toFixed(0)} (${longest.work})`;
}

/** It does not reconnect, so that a closed connection shows as an error. */
function clientOf({ host, port }: Address): Redis {
  return new Redis({ host, port, retryStrategy: () => null, enableReadyCheck: false });
}

function restorePriority({ pid }: ServerProcess): void {
  for (const thread of readdirSync(`/proc/${pid}/task`).map(Number)) {
    try {
      setPriority(thread, getPriority(thread) - START_NICENESS);
    } catch (error) {
      console.warn(`thread ${thread} keeps its low priority: ${String(error)}`);
    }
  }
}
