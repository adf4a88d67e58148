/** Nodes of one shape with large keys. A scene runs a case in a given way, and returns each node's busiest tick. */

import { must } from '../../../src/util/assert.ts';
import type { Word } from '../../support/raw-client.ts';
import type { RespValue } from '../../support/resp-decoder.ts';
import { DATABASE, type Fixture, FIXTURES } from '../cost/fixtures.ts';
import { type Commands, Rig, type RigClient } from '../cost/rig.ts';
import type { WalkedShape } from '../cost/scene.ts';
import { COPY_THRESHOLD, MOST_AT_ONCE, SIZE, STRING_BYTES } from './bounds.ts';
import { takeBusiestTicks, type TickWork } from './tick-meter.ts';

export const WAYS = ['alone', 'multi', 'script'] as const;
export type Way = (typeof WAYS)[number];

/** Lua passes at most 8,000 values to a function. */
const MOST_WORDS = 7_200;

/** The time in which indexes are built, and in which the cells of a deleted key are collected, in round trips. */
const BACKFILL_TRIPS = 5_000;
const COLLECTION_TRIPS = 100;

const MOST_EVENTS = 1_500_000;

const LONG = 'x'.repeat(STRING_BYTES);

const HEAVY_FIXTURES: Readonly<Record<string, Pick<Fixture, 'create'>>> = {
  ...FIXTURES,
  string: { create: () => ['SET @ $long'] },
  zeros: { create: () => [`SET @ ${'\0'.repeat(STRING_BYTES)}`] },
  geo: {
    create: (n) => [`GEOADD @ ${Array.from({ length: n }, (_, i) => `${i % 170} ${(i / n) * 80} ${i + 1}`).join(' ')}`],
  },
  vectors: { create: (n) => must(FIXTURES['vectors'], 'a fixture').create(n / 3) },
  keys: { create: () => ['MSET [@:% 1]'] },
  new: { create: () => [] },
};

const KEY = new RegExp(`^@(${Object.keys(HEAVY_FIXTURES).join('|')})(2?)(?=$|:)`);

export class HeavyScene {
  private readonly rig: Rig;
  private readonly shape: WalkedShape;
  private readonly client: RigClient;
  /** The client's node. It is no replica of the first keys if the shape allows that, and never the leaseholder. */
  readonly home: number;
  private readonly tags: readonly string[];
  /** The keys that are as their fixtures have made them. */
  private readonly intact = new Set<string>();
  private serial = 0;
  private isBroken = false;

  static async open(shape: WalkedShape): Promise<HeavyScene> {
    const { nodes, isLeased = false } = shape;
    const rig = await Rig.open({
      ...shape,
      mostAtOnce: MOST_AT_ONCE,
      flags: ['--cluster-leases', isLeased ? 'all' : 'no', '--cluster-copy-threshold', String(COPY_THRESHOLD)],
    });
    const replicasOf = (tag: string): number[] => (nodes === 1 ? [0] : rig.stage.replicasOf(tag));
    const near = replicasOf('a');
    const home = [...rig.stage.machines.keys()].find((node) => !near.includes(node)) ?? must(near.at(-1), 'a replica');
    // Under a lease both keys must have the same replicas.
    const isSecond = (tag: string): boolean =>
      isLeased ? replicasOf(tag).every((node) => near.includes(node)) : replicasOf(tag)[0] === home;
    const second = must(Array.from({ length: 90 }, (_, i) => `${10 + i}`).find(isSecond), 'each node has slots');
    return rig.run(async () => {
      const keeper = isLeased ? await rig.connect(near[0] as number, 'text') : undefined;
      const scene = new HeavyScene(rig, shape, await rig.connect(home, 'buffer'), home, ['a', second]);
      if (keeper !== undefined) void scene.keepLease(keeper);
      return scene;
    });
  }

  private constructor(rig: Rig, shape: WalkedShape, client: RigClient, home: number, tags: readonly string[]) {
    this.rig = rig;
    this.shape = shape;
    this.client = client;
    this.home = home;
    this.tags = tags;
  }

  /** Whether a case has failed, or the simulator is about to take its run for endless. */
  get isSpent(): boolean {
    return this.isBroken || this.rig.stage.loop.eventCount > MOST_EVENTS;
  }

  private async keepLease(keeper: RigClient): Promise<void> {
    const keys = this.tags.flatMap((tag) => [`{${tag}}keeper`, 1]);
    for (;;) await keeper.call('MSET', ...keys).then(() => this.rig.pause(10));
  }

  /** Rejects if a command fails. */
  async run(text: string, way: Way, writes: boolean): Promise<TickWork[]> {
    this.isBroken = true;
    const ticks = await this.measure(text, way, writes);
    this.isBroken = false;
    return ticks;
  }

  private measure(text: string, way: Way, writes: boolean): Promise<TickWork[]> {
    const { rig, client, shape } = this;
    return rig.run(async () => {
      const lines = text.split(' ; ');
      const keys = [...new Set(text.split(/[ [\]]/).flatMap((word) => KEY.exec(word)?.[0] ?? []))];
      this.serial++;
      for (const key of keys.length === 0 || text.includes('doc:') ? ['*'] : keys) await this.create(key);
      let reply: RespValue = null;
      for (const line of lines.slice(0, -1)) [reply = null] = await client.pipeline([this.wordsOf(line)]);
      const commands = this.wrap(way, this.wordsOf(lines.at(-1) as string, { reply }));
      await rig.pause(COLLECTION_TRIPS);
      while (shape.isLeased === true && rig.stage.machines.every((_, i) => rig.stage.openJournals(i) === 0))
        await rig.pause(10);
      takeBusiestTicks(rig.stage.machines);
      await client.pipeline(commands);
      await rig.pause(COLLECTION_TRIPS);
      const ticks = takeBusiestTicks(rig.stage.machines);
      if (writes || lines.length > 1) for (const key of keys) this.intact.delete(key);
      if (text.startsWith('FLUSH')) this.intact.clear();
      if (text.startsWith('MOVE')) await client.pipeline([['SELECT', 1], ['FLUSHDB']]);
      await client.call('RESET');
      return ticks;
    });
  }

  private async create(key: string): Promise<void> {
    if (this.intact.has(key)) return;
    const type = KEY.exec(key)?.[1] ?? '';
    const lines = key === '*' ? DATABASE.create(SIZE) : ['DEL @', ...must(HEAVY_FIXTURES[type], key).create(SIZE)];
    // An index that exists already is no error here.
    for (let at = 0; at < lines.length; at += 500) {
      const commands = lines.slice(at, at + 500).map((line) => this.wordsOf(line, { key }));
      await this.client.pipeline(commands).catch((error: unknown) => {
        if (!String(error).includes('already exists')) throw error;
      });
    }
    if (type !== 'new') this.intact.add(key);
    if (key === '*') await this.rig.pause(BACKFILL_TRIPS);
  }

  private wrap(way: Way, words: Word[]): Commands {
    const other = `{${this.tags[1]}}other`;
    if (way === 'alone') return [words];
    if (way === 'multi') return [['MULTI'], ['INCR', other], words, ['EXEC']];
    const keys = [...new Set(words.filter((word) => typeof word === 'string' && word.startsWith('{')))];
    return [['EVAL', 'redis.call(unpack(ARGV))', keys.length, ...keys, ...words]];
  }

  private wordsOf(line: string, { key = '', reply = null }: { key?: string; reply?: RespValue } = {}): Word[] {
    const [, before = line, group, after = ''] = /^(.*?) ?\[(.*)\] ?(.*)$/.exec(line) ?? [];
    const repeated = group?.split(' ') ?? [];
    const count = group === undefined ? 0 : Math.floor(MOST_WORDS / repeated.length);
    const groups = Array.from({ length: count }, (_, i) => repeated.map((word) => word.replace('%', String(i + 1))));
    const words = [before.split(' '), ...groups, after === '' ? [] : after.split(' ')].flat();
    return words.map((word): Word => {
      if (word === '$reply') return reply as Word;
      if (word === '$long') return LONG;
      const text = word
        .replace(/^@(?=$|:)/, key)
        .replace('$size', String(SIZE))
        .replace('$half', String(SIZE / 2));
      return this.nameOf(text.replace('$count', String(count)));
    });
  }

  /** Small keys lie in all slots, except under a lease. New ones differ in each run. */
  private nameOf(word: string): string {
    return word.replace(KEY, (_, type: string, second: string) => {
      const isSmall = word.includes(':');
      const name = isSmall && type === 'new' ? `new${this.serial}` : type;
      if (!isSmall) return `{${this.tags[second === '' ? 0 : 1]}}${name}`;
      return this.shape.isLeased === true && this.shape.nodes > 3 ? `{a}${name}` : `{}${name}`;
    });
  }
}
