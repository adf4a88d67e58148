/** Starts the servers of one shape, and connects to them with ioredis. */

import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { isSettled, startNodes } from '../../support/cluster-process.ts';
import { startMachine } from '../../support/machine-process.ts';
import { childrenOf, killTree } from '../../support/process-tree.ts';
import { startRedis } from '../../support/redis-process.ts';
import type { ServerProcess } from '../../support/server-process.ts';
import { until } from '../../support/until.ts';
import { startKvrocks } from '../kvrocks.ts';
import { cpuUs } from '../process-cpu.ts';
import type { Connection, Request } from './pattern.ts';

export const REDIS_SHAPES = ['redis', 'redis-wait'];
export const KVORUM_SHAPES = ['1', '3', '5', '3-1', 's2'];

const START_MS = 120_000;

/** The time for a new cluster to finish its background work, and for the others to notice a dead node. */
const CALM_MS = 3_000;

export interface Build {
  readonly main: string | undefined;
  /** The first of consecutive ports. Without it the servers get free ones. */
  readonly port: number | undefined;
}

export class Deployment {
  private readonly servers: ServerProcess[] = [];
  /** The servers to which clients connect. */
  private entries = this.servers;
  private pids: number[] = [];
  private readonly clients: Redis[] = [];
  /** The commands that WAIT must follow. */
  private awaited: ReadonlySet<string | number | undefined> = new Set();

  async start(shape: string, { main, port }: Build): Promise<void> {
    const { servers } = this;
    const placeOf = (i: number): { port?: number } => (port === undefined ? {} : { port: port + i });
    if (REDIS_SHAPES.includes(shape)) await this.startRedis(shape === 'redis' ? 0 : 2, placeOf);
    else if (shape === 'kvrocks') servers.push(await startKvrocks(placeOf(0)));
    else if (shape === 's2') {
      const machine = await startMachine(2, { main, ...placeOf(0) });
      servers.push(machine);
      await until('the shards are one cluster', () => isSettled(machine, 2), START_MS);
      this.pids = childrenOf(machine.pid);
    } else servers.push(...(await startNodes({ nodes: Number.parseInt(shape), main, each: placeOf })).nodes);
    if (servers.length + this.pids.length > 1) await sleep(CALM_MS);
    if (shape === '3-1') {
      await destroy(servers.pop() as ServerProcess);
      await sleep(CALM_MS);
    }
    this.pids.push(...servers.map(({ pid }) => pid));
  }

  /** The processor time of all servers so far. */
  get cpuUs(): number {
    return this.pids.reduce((sum, pid) => sum + cpuUs(pid), 0);
  }

  /** Successive numbers connect to successive nodes. WAIT travels with its write, which is cheapest for Redis. */
  connect(number: number): Connection {
    const client = this.clientAt(number);
    const needsWait = ([name]: Request): boolean => this.awaited.has(name);
    const pipeline = async (requests: readonly Request[]): Promise<unknown[]> => {
      const queued = client.pipeline();
      for (const [name, ...words] of requests) queued.call(String(name), words);
      if (requests.some(needsWait)) queued.wait(1, 0);
      const replies = ((await queued.exec()) ?? []).map(([error, reply]) => error ?? reply);
      for (const reply of replies.flat()) if (reply instanceof Error) throw reply;
      return replies.slice(0, requests.length);
    };
    return {
      pipeline,
      call: (...words) =>
        needsWait(words) ? pipeline([words]).then(([reply]) => reply) : client.call(String(words[0]), words.slice(1)),
    };
  }

  async subscribe(channels: string): Promise<void> {
    await this.clientAt(this.entries.length - 1).psubscribe(channels);
  }

  async stop(): Promise<void> {
    for (const client of this.clients) client.disconnect();
    await Promise.all(this.servers.map(destroy));
  }

  private async startRedis(replicas: number, placeOf: (i: number) => { port?: number }): Promise<void> {
    const flags = ['--bind', '127.0.0.1', '--appendonly', 'yes', '--repl-diskless-sync-delay', '0'];
    const primary = await startRedis({ ...placeOf(0), flags });
    this.servers.push(primary);
    this.entries = [primary];
    if (replicas === 0) return;
    for (let i = 1; i <= replicas; i++) {
      this.servers.push(
        await startRedis({ ...placeOf(i), flags: [...flags, '--replicaof', primary.host, String(primary.port)] }),
      );
    }
    const client = this.clientAt(0);
    await until('the replicas are online', async () => (await client.wait(replicas, 100)) === replicas, START_MS);
    const writes = (await client.call('ACL', 'CAT', 'write')) as string[];
    this.awaited = new Set([...writes.map((name) => name.toUpperCase()), 'EVAL', 'EVALSHA']);
  }

  private clientAt(number: number): Redis {
    const { host, port } = this.entries[number % this.entries.length] as ServerProcess;
    // A lost connection fails the steps that use it.
    const client = new Redis({ host, port, protocol: 2, retryStrategy: () => null }).on('error', () => {});
    this.clients.push(client);
    return client;
  }
}

async function destroy(server: ServerProcess): Promise<void> {
  if (server.running) killTree(server.pid);
  await server.stop();
}
