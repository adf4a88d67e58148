/**
 * Clients that keep what they have read until they are told that it has changed (CLIENT TRACKING, told on a second connection),
 * beside writers at other nodes, while links break and machines die. When all has been well for a while nobody may remember
 * anything but what is there.
 */

import { must } from '../../../src/util/assert.ts';
import { Prng } from '../prng.ts';
import type { ReplyText } from './operation.ts';
import type { RespClient } from './resp-client.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';

const KEYS = Array.from({ length: 12 }, (_, i) => `k${i}`);
const CHANNEL = '__redis__:invalidate';
const TROUBLE_MS = 12_000;
const HEALED_MS = 6_000;

class CachingClient {
  readonly cache = new Map<string, ReplyText>();
  reads = 0;
  /** Told to forget everything. */
  emptied = 0;
  private readonly stage: Stage;
  private readonly target: number;
  private readonly random: Prng;
  private connections: RespClient[] = [];
  /** The key that is being read; undefined too once it has changed meanwhile. */
  private reading: string | undefined = undefined;
  isResting = false;

  constructor(stage: Stage, target: number, random: Prng) {
    this.stage = stage;
    this.target = target;
    this.random = random;
    this.listen();
  }

  private listen(): void {
    const news: RespClient = this.stage.connect(this.target, {
      onOpen: () =>
        news.send([
          ['CLIENT', 'ID'],
          ['SUBSCRIBE', CHANNEL],
        ]),
      onReply: (reply, raw) => {
        if (reply.startsWith(':')) this.track(reply.slice(1));
        else if (Array.isArray(raw) && raw[0] === 'message') this.told(raw[2] as readonly string[] | null);
      },
      onBroken: () => this.begin(),
    });
    this.connections = [news];
  }

  private track(id: string): void {
    const data: RespClient = this.stage.connect(this.target, {
      onOpen: () => data.send([['CLIENT', 'TRACKING', 'ON', 'REDIRECT', id]]),
      onReply: (reply) => {
        if (this.reading !== undefined && !reply.startsWith('-')) this.cache.set(this.reading, reply);
        this.reading = undefined;
        this.stage.loop.post(1000 * (1 + this.random.below(40)), () => this.read(data));
      },
      onBroken: () => this.begin(),
    });
    this.connections.push(data);
  }

  /** Without a connection nobody tells of changes. */
  private begin(): void {
    for (const connection of this.connections.splice(0)) connection.drop();
    this.cache.clear();
    this.reading = undefined;
    this.stage.loop.post(100_000, () => this.listen());
  }

  private read(data: RespClient): void {
    if (!data.isOpen) return;
    const key = must(KEYS[this.random.below(KEYS.length)], 'a key');
    if (this.isResting || this.cache.has(key)) {
      this.stage.loop.post(10_000, () => this.read(data));
      return;
    }
    this.reads++;
    this.reading = key;
    data.send([['GET', key]]);
  }

  private told(keys: readonly string[] | null): void {
    if (keys === null) this.emptied++;
    if (keys === null) this.cache.clear();
    for (const key of keys ?? KEYS) {
      this.cache.delete(key);
      if (this.reading === key) this.reading = undefined;
    }
  }
}

export interface CachesOptions {
  readonly nodes: number;
  /** Links break and machines die meanwhile. */
  readonly troubled?: boolean;
  /** One write of a hundred is FLUSHALL. */
  readonly flushes?: boolean;
}

export interface CachesResult {
  readonly wrong: readonly string[];
  readonly reads: number;
  readonly remembered: number;
  readonly emptied: number;
}

export async function runCaches(
  seed: number,
  { nodes, troubled = false, flushes = false }: CachesOptions,
): Promise<CachesResult> {
  const stage = await Stage.open({ nodes, seed });
  const random = new Prng(seed);
  const clients = stage.machines.map((_, target) => new CachingClient(stage, target, random.split(`client ${target}`)));
  const state = { isOver: false, value: 0 };
  const write = (): void => {
    if (state.isOver) return;
    const key = must(KEYS[random.below(KEYS.length)], 'a key');
    const isFlush = flushes && state.value % 100 === 99;
    void stage.begin(random.below(nodes), ...(isFlush ? ['FLUSHALL'] : ['SET', key, `v${state.value}`]));
    state.value++;
    stage.loop.post(1000 * random.below(60), write);
  };
  write();
  if (troubled) await trouble(stage, random, nodes);
  else await stage.loop.advance(TROUBLE_MS / 4);
  for (const client of clients) client.isResting = true;
  if (troubled) {
    // What one of them cannot hear of now nobody writes again.
    const deaf = random.below(nodes);
    stage.isolate(deaf, 'both');
    await stage.loop.advance(200 + random.below(2_000));
    state.isOver = true;
    await stage.loop.advance(200);
    for (let other = 0; other < nodes; other++) reset(stage, deaf, other);
    stage.network.mendAll();
  }
  state.isOver = true;
  await stage.loop.advance(HEALED_MS);
  const last = new Map<string, ReplyText>();
  // A read settles what nobody knew the outcome of, and that is told of too.
  for (const key of KEYS) last.set(key, (await stage.ask(0, 'GET', key)) ?? 'no answer');
  await stage.loop.advance(500);
  const wrong = clients.flatMap(({ cache }, target) =>
    [...cache].flatMap(([key, value]) =>
      value === last.get(key) ? [] : [`a client of ${machineName(target)} remembers ${key} ${value}: ${last.get(key)}`],
    ),
  );
  const sum = (of: (client: CachingClient) => number): number => clients.reduce((total, each) => total + of(each), 0);
  return {
    wrong: [...stage.violations, ...wrong],
    reads: sum(({ reads }) => reads),
    remembered: sum(({ cache }) => cache.size),
    emptied: sum(({ emptied }) => emptied),
  };
}

/** Ends the connections between two machines; what was on its way is lost. */
function reset({ network }: Stage, one: number, other: number): void {
  const hosts = [network.hostOf(machineName(one)), network.hostOf(machineName(other))] as const;
  if (one !== other && hosts[0] !== undefined && hosts[1] !== undefined) network.resetBetween(hosts[0], hosts[1]);
}

async function trouble(stage: Stage, random: Prng, nodes: number): Promise<void> {
  const { loop, network, machines } = stage;
  const untilUs = loop.nowUs + TROUBLE_MS * 1000;
  while (loop.nowUs < untilUs) {
    const [one, other] = [random.below(nodes), random.below(nodes)];
    const kind = random.below(4);
    if (kind === 0) machines[one]?.end('killed');
    else if (kind === 1 && one !== other) network.cut(machineName(one), machineName(other));
    else reset(stage, one, other);
    await loop.advance(random.below(1_500));
    network.mendAll();
    if (machines[one]?.node === undefined) machines[one]?.start();
    await loop.advance(random.below(1_000));
  }
}
