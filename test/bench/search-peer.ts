/** A server or cluster under the search benchmark, and the measurements that it takes of one. */

import { setTimeout as delay } from 'node:timers/promises';

import { defaultReclaimOptions } from '../../src/engine/compaction/dead-space.ts';
import { encodeCommand, RawClient, type Word } from '../support/raw-client.ts';
import { RespError, RespSimple, type RespValue } from '../support/resp-decoder.ts';
import type { ServerProcess } from '../support/server-process.ts';
import { cpuUs, residentBytes } from './process-cpu.ts';
import { quantile } from './statistics.ts';

export type Command = readonly Word[];

/** Commands in flight while data is loaded. */
const LOAD_PIPELINE = 200;

/** A round repeats a query this often, unless the servers have used this much processor time before. */
const ROUND_RUNS = 1_500;
const ROUND_CPU_MS = 800;
const WARM_ROUND_CPU_MS = 3_000;

/** Only the second survey after the last write takes the store for quiet, and reclaims all that is worthwhile. */
const SETTLED_SECONDS = (2 * defaultReclaimOptions.intervalMs) / 1000 + 2;

/** A server that uses more than this in a second is not idle. */
const IDLE_US = 200_000;

export interface Latency {
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

export class SearchPeer {
  readonly isKvorum: boolean;
  readonly servers: ServerProcess[];
  private client: RawClient;

  private constructor(servers: ServerProcess[], isKvorum: boolean, client: RawClient) {
    this.servers = servers;
    this.isKvorum = isKvorum;
    this.client = client;
  }

  /** The first server is the one that is asked. */
  static async over(servers: ServerProcess[], isKvorum: boolean): Promise<SearchPeer> {
    return new SearchPeer(servers, isKvorum, await connectTo(servers));
  }

  async reconnect(): Promise<void> {
    await this.client.close();
    this.client = await connectTo(this.servers);
  }

  async stop(): Promise<void> {
    await this.client.close();
    await Promise.all(this.servers.map((server) => server.stop()));
  }

  async call(...words: Command): Promise<RespValue> {
    return checked(await this.client.call(...words), words);
  }

  /** The processor time of all servers and their threads so far. */
  cpuUs(): number {
    return this.servers.reduce((sum, { pid }) => sum + cpuUs(pid), 0);
  }

  /** The resident memory of the largest server. */
  residentBytes(): number {
    return Math.max(...this.servers.map(({ pid }) => residentBytes(pid)));
  }

  /** Runs `count` commands, and returns the processor time of each in µs, including the flushes and compactions. */
  async cost(
    count: number,
    commandOf: (i: number) => Command,
    { clients = 1, pipeline = LOAD_PIPELINE } = {},
  ): Promise<number> {
    const connections = await Promise.all(Array.from({ length: clients }, () => connectTo(this.servers)));
    const before = this.cpuUs();
    let next = 0;
    const take = (): Command[] => Array.from({ length: Math.min(pipeline, count - next) }, () => commandOf(next++));
    await Promise.all(
      connections.map(async (client) => {
        for (let commands = take(); commands.length > 0; commands = take()) {
          client.send(Buffer.concat(commands.map(encodeCommand)));
          for (const words of commands) checked(await client.reply(), words);
        }
        await client.close();
      }),
    );
    await this.untilQuiet();
    return (this.cpuUs() - before) / count;
  }

  /** Waits until the background work that earlier writes have caused is done. */
  async untilQuiet(): Promise<void> {
    for (let before = -Infinity; this.cpuUs() - before > 10_000 * this.servers.length; await delay(200)) {
      before = this.cpuUs();
    }
  }

  /** Waits until the dead space of earlier writes is reclaimed too. Returns the processor time that this took, in µs. */
  async untilSettled(): Promise<number> {
    let workUs = 0;
    for (let idleSeconds = 0; this.isKvorum && idleSeconds < SETTLED_SECONDS;) {
      const beforeUs = this.cpuUs();
      await delay(1_000);
      const usedUs = this.cpuUs() - beforeUs;
      const isIdle = usedUs < IDLE_US * this.servers.length;
      idleSeconds = isIdle ? idleSeconds + 1 : 0;
      if (!isIdle) workUs += usedUs;
    }
    return workUs;
  }

  /** Runs one query after another, first to warm up the server, and then to measure it. */
  async latency(
    commandOf: (i: number) => Command,
  ): Promise<Latency & { readonly cpuMs: number; readonly hasMatched: boolean }> {
    let hasMatched = false;
    let count = 0;
    const round = async (mostCpuMs: number): Promise<{ times: number[]; cpuMs: number }> => {
      const times: number[] = [];
      const beforeUs = this.cpuUs();
      const usedMs = (): number => (this.cpuUs() - beforeUs) / 1000;
      while (times.length < ROUND_RUNS && usedMs() < mostCpuMs) {
        const words = commandOf(count++);
        const beganMs = performance.now();
        const [total] = (await this.call(...words)) as readonly RespValue[];
        times.push(performance.now() - beganMs);
        hasMatched ||= total !== 0;
      }
      return { times, cpuMs: usedMs() / times.length };
    };
    await round(WARM_ROUND_CPU_MS);
    const { times, cpuMs } = await round(ROUND_CPU_MS);
    return { ...latencyOf(times), cpuMs, hasMatched };
  }

  /** The latency of another client, which sends a command every millisecond until `work` is done. */
  async latencyDuring(work: Promise<unknown>, commandOf: (i: number) => Command): Promise<Latency> {
    const client = await connectTo(this.servers);
    const state = { isDone: false };
    const ended = work.finally(() => (state.isDone = true));
    ended.catch(() => undefined);
    const times: number[] = [];
    while (!state.isDone) {
      const words = commandOf(times.length);
      const beganMs = performance.now();
      checked(await client.call(...words), words);
      times.push(performance.now() - beganMs);
      await delay(1);
    }
    await client.close();
    await ended;
    return latencyOf(times);
  }

  async info(index: string, field: string): Promise<string> {
    const reply = (await this.call('FT.INFO', index)) as readonly RespValue[];
    const at = reply.findIndex((label) => label instanceof RespSimple && label.text === field);
    const value = at < 0 ? undefined : reply[at + 1];
    if (typeof value !== 'string' && typeof value !== 'number') throw new Error(`FT.INFO has no ${field}`);
    return String(value);
  }

  /** Kvrocks builds an index before it replies to FT.CREATE. */
  async createIndex(index: string, rest: string): Promise<void> {
    await this.call('FT.CREATE', index, ...rest.split(' '));
    while (this.isKvorum && (await this.info(index, 'indexing')) !== '0') await delay(250);
  }
}

function connectTo(servers: readonly ServerProcess[]): Promise<RawClient> {
  return RawClient.connect({ port: (servers[0] as ServerProcess).port });
}

function checked(reply: RespValue, words: Command): RespValue {
  if (reply instanceof RespError) throw new Error(`${words.slice(0, 3).join(' ')}: ${reply.message}`);
  return reply;
}

function latencyOf(times: readonly number[]): Latency {
  const sorted = times.toSorted((a, b) => a - b);
  return { p50Ms: quantile(sorted, 0.5), p99Ms: quantile(sorted, 0.99), maxMs: quantile(sorted, 1) };
}
