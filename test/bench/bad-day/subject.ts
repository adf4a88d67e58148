/** What `bad-day` needs of a system that it measures, and the requests that it sends to one that speaks RESP. */

import { randomBytes, randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Redis } from 'ioredis';
import type { ServerProcess } from '../../support/server-process.ts';

export const EVENTS = [
  'pause',
  'stutter',
  'kill',
  'return',
  'restart',
  'backup',
  'index',
  'repair',
  'delprefix',
  'expiry',
  'archive',
  'join',
  'remove',
] as const;
export type EventName = (typeof EVENTS)[number];

export interface Subject {
  /** The events that apply to this system. */
  readonly events: Partial<Record<EventName, () => Promise<unknown>>>;
  /** What some events need beforehand. It is not measured. */
  readonly preparations?: Partial<Record<EventName, () => Promise<unknown>>>;
  /** Returns the longest time in ms for which a node has held its processor since the last call, and the cause. */
  longestTick?(): Promise<string>;
  /** Runs before each event, and is not measured. */
  prepare?(): Promise<void>;
  /** Sends one request. A system without a leader has clients at two nodes, between which `side` chooses. */
  request(side: 0 | 1): Promise<unknown>;
  /** Says what is wrong with the data after the run, if anything. */
  audit?(): Promise<string | undefined>;
  stop(): Promise<unknown>;
}

export interface Load {
  readonly name: 'plain' | 'jobs';
  readonly keys: number;
}

export const VALUE = randomBytes(1_000);
export const READ_SHARE = 0.8;
const ABSENT_MS = 4_000;
const FILLED_AT_ONCE = 250;

const COUNTERS = Array.from({ length: 8 }, (_, i) => `count:${i}`);
const ACCOUNTS = 5_000;
const JOB = `redis.call('lpush', KEYS[1], 'j') redis.call('rpoplpush', KEYS[1], KEYS[2]) return redis.call('lpop', KEYS[2])`;

export async function pause(server: ServerProcess, ms = ABSENT_MS): Promise<void> {
  server.signal('SIGSTOP');
  await sleep(ms);
  server.signal('SIGCONT');
}

export async function kill(server: ServerProcess): Promise<void> {
  await server.kill();
  await sleep(ABSENT_MS);
}

export async function forAllKeys({ keys }: Load, write: (key: number) => Promise<unknown>): Promise<void> {
  for (let from = 0; from < keys; from += FILLED_AT_ONCE)
    await Promise.all(Array.from({ length: Math.min(FILLED_AT_ONCE, keys - from) }, (_, i) => write(from + i)));
}

export class RespRequests {
  private readonly load: Load;
  private readonly increments = { sent: 0, acknowledged: 0 };

  constructor(load: Load) {
    this.load = load;
  }

  /** The hashes are for the event `index`. */
  fill(client: Redis): Promise<void> {
    return forAllKeys(this.load, async (key) => {
      await client.set(`page:${key}`, randomBytes(VALUE.length));
      if (key % 2 === 0) await client.hset(`user:${key}`, 'city', `c${key % 250}`);
    });
  }

  send(client: Redis): Promise<unknown> {
    const kind = this.load.name === 'jobs' ? randomInt(9) : undefined;
    const account = (): string => `account:${randomInt(ACCOUNTS)}`;
    if (kind === 0) return this.increment(client);
    if (kind === 1) return client.multi().decr(account()).incr(account()).exec();
    if (kind === 2) return client.eval(JOB, 2, 'jobs:wait', 'jobs:active');
    const key = `page:${randomInt(this.load.keys)}`;
    return Math.random() < READ_SHARE ? client.getBuffer(key) : client.set(key, VALUE);
  }

  async audit(client: Redis): Promise<string | undefined> {
    const { sent, acknowledged } = this.increments;
    const sum = (await client.mget(COUNTERS)).reduce((total, count) => total + Number(count), 0);
    return sum >= acknowledged && sum <= sent ? undefined : `counters at ${sum} instead of ${acknowledged}`;
  }

  private async increment(client: Redis): Promise<void> {
    this.increments.sent++;
    await client.incr(COUNTERS[randomInt(COUNTERS.length)] as string);
    this.increments.acknowledged++;
  }
}
