/**
 * What one Node.js application gets: one connection, through which many requests are in progress at a time. The mix is
 * 60 % GET, 10 % HGETALL, 10 % MGET of three keys, 10 % SET EX, 5 % INCR and 5 % HSET.
 */

import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { type NodeOptions, startCluster } from '../support/cluster-process.ts';
import { commandLine, refuse } from '../support/command-line.ts';
import { freePort } from '../support/free-port.ts';
import { startMachine } from '../support/machine-process.ts';
import { redisServerVersion, startRedis } from '../support/redis-process.ts';
import { startKvorum } from '../support/server-process.ts';
import { SlowLinks } from '../support/slow-link.ts';
import { fixed, machine, markdownTable, median, rate } from './statistics.ts';

const HELP = `npm run bench -- app [options]
  --nodes LIST     sizes of the clusters (default 3,5)
  --shards N       shards of the machine (default 2)
  --delay MS       delay each way between the nodes of the second row of each cluster; 0 omits it (default 5)
  --requests N     requests in progress (default 100)
  --bytes N        length of a value (default 200)
  --rounds N       rounds of half a second for each figure (default 5)
  --warm SECONDS   load before the first round (default 8)
`;

const HOST = '127.0.0.1';
const BUS_PORT_OFFSET = 10_000;
const KEYS = 5_000;
const ROUND_SECONDS = 0.5;

type Words = [string, ...string[]];

interface Connection {
  send(words: Words): Promise<unknown>;
  close(): void;
}

interface Target {
  readonly port: number;
  stop(): Promise<unknown>;
}

interface Options {
  readonly requests: number;
  readonly bytes: number;
  readonly rounds: number;
  readonly warm: number;
}

const LIBRARIES: Readonly<Record<string, (port: number) => Promise<Connection>>> = {
  ioredis: async (port) => {
    const client = new Redis({ host: HOST, port, lazyConnect: true });
    await client.connect();
    return { send: (words) => client.call(...words), close: () => client.disconnect() };
  },
  'node-redis': async (port) => {
    const client = await createClient({ socket: { host: HOST, port } }).connect();
    return { send: (words) => client.sendCommand(words), close: () => client.destroy() };
  },
};

export async function run(words: readonly string[]): Promise<void> {
  const text = (value: string) => ({ type: 'string', default: value }) as const;
  const { values } = commandLine(HELP, {
    args: words,
    options: {
      nodes: text('3,5'),
      shards: text('2'),
      delay: text('5'),
      requests: text('100'),
      bytes: text('200'),
      rounds: text('5'),
      warm: text('8'),
    },
  });
  const whole = (value: string, least = 1): number =>
    /^\d+$/.test(value) && Number(value) >= least
      ? Number(value)
      : refuse(`${value} is not a whole number from ${least}`);
  const options = {
    requests: whole(values.requests),
    bytes: whole(values.bytes),
    rounds: whole(values.rounds),
    warm: whole(values.warm, 0),
  };
  const [shards, delayMs] = [whole(values.shards, 2), whole(values.delay, 0)];
  const targets = new Map<string, () => Promise<Target>>();
  if (redisServerVersion() !== undefined) targets.set('redis-server', () => startRedis());
  targets.set(`--shards ${shards}`, () => startMachine(shards));
  for (const nodes of values.nodes.split(',').map((each) => whole(each, 2))) {
    targets.set(`${nodes} nodes`, () => startNearNodes(nodes));
    if (delayMs > 0) targets.set(`${nodes} nodes, ${delayMs} ms each way`, () => startDistantNodes(nodes, delayMs));
  }
  console.log(`${await machine()}; ${options.requests} requests in progress, ${options.bytes}-byte values\n`);
  const lines: string[][] = [];
  const standard = await startKvorum();
  try {
    lines.push(...(await measure('one process', standard, standard, options)));
    for (const [name, start] of targets) {
      const target = await start();
      lines.push(...(await measure(name, target, standard, options).finally(() => target.stop())));
    }
  } finally {
    await standard.stop();
  }
  console.log(markdownTable(['', 'client', 'commands/s', 'of one process', 'median wait, ms', 'alone, ms'], lines));
}

/** Returns a line for each library. Rounds alternate with those of `standard`, since a shared machine's speed drifts. */
async function measure(name: string, target: Target, standard: Target, options: Options): Promise<string[][]> {
  console.error(`measuring ${name}`);
  const lines: string[][] = [];
  for (const [library, connect] of Object.entries(LIBRARIES)) {
    const [connection, beside] = [await connect(target.port), await connect(standard.port)];
    try {
      await load(connection, options, lines.length === 0 ? options.warm : ROUND_SECONDS);
      const rounds = [];
      while (rounds.length < options.rounds) {
        const round = await load(connection, options);
        const other = target === standard ? round : await load(beside, options);
        rounds.push({ ...round, ratio: round.perSecond / other.perSecond });
      }
      lines.push([
        name,
        library,
        rate(median(rounds.map(({ perSecond }) => perSecond))),
        fixed(median(rounds.map(({ ratio }) => ratio)), 2),
        fixed(median(rounds.flatMap(({ waits }) => waits)), 1),
        fixed(median((await load(connection, { ...options, requests: 1 })).waits), 2),
      ]);
    } finally {
      connection.close();
      beside.close();
    }
  }
  return lines;
}

async function load(connection: Connection, { requests, bytes }: Options, seconds = ROUND_SECONDS) {
  const value = 'x'.repeat(bytes);
  const waits: number[] = [];
  const startMs = performance.now();
  const work = async (): Promise<void> => {
    for (let sentMs = startMs; sentMs < startMs + seconds * 1_000; sentMs = performance.now()) {
      await connection.send(nextRequest(value));
      waits.push(performance.now() - sentMs);
    }
  };
  await Promise.all(Array.from({ length: requests }, work));
  return { perSecond: (1_000 * waits.length) / (performance.now() - startMs), waits };
}

function nextRequest(value: string): Words {
  const any = (prefix: string): string => `${prefix}:${Math.floor(Math.random() * KEYS)}`;
  const dice = Math.random();
  if (dice < 0.6) return ['get', any('page')];
  if (dice < 0.7) return ['hgetall', any('user')];
  if (dice < 0.8) return ['mget', any('page'), any('page'), any('page')];
  if (dice < 0.9) return ['set', any('page'), value, 'EX', '600'];
  return dice < 0.95 ? ['incr', any('hits')] : ['hset', any('user'), 'seen', String(Date.now())];
}

async function startNearNodes(nodes: number): Promise<Target> {
  const cluster = await startCluster({ nodes });
  return { port: cluster.node(0).port, stop: () => cluster.stop() };
}

/** Each node announces a proxy as its bus port. */
async function startDistantNodes(nodes: number, delayMs: number): Promise<Target> {
  const links = new SlowLinks(0);
  const each = async (to: number): Promise<NodeOptions> => {
    const [port, proxy] = [await freePort(), await freePort()];
    const target = { host: HOST, port: port + BUS_PORT_OFFSET };
    await links.forward({ at: { host: HOST, port: proxy }, target, to, centreOf: () => -1 });
    return { port, announcedBusPort: proxy, flags: ['--cluster-announce-bus-port', String(proxy)] };
  };
  try {
    const cluster = await startCluster({ nodes, each });
    links.roundTripMs = 2 * delayMs;
    return { port: cluster.node(0).port, stop: () => cluster.stop().finally(() => links.close()) };
  } catch (error) {
    links.close();
    throw error;
  }
}
