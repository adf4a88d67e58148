/** Nodes of one shape with keys of one size. A scene runs a case in a given way, and returns its cost. */

import { must } from '../../../src/util/assert.ts';
import type { Word } from '../../support/raw-client.ts';
import type { RespValue } from '../../support/resp-decoder.ts';
import type { Case } from './cases.ts';
import { DATABASE, type Fixture, FIXTURES } from './fixtures.ts';
import { combine, type Work } from './meter.ts';
import { type Commands, type Cost, Rig, type RigClient, type Shape } from './rig.ts';

export interface Way {
  /** A transaction or script also uses a small key with other replicas. */
  readonly wrapper: 'plain' | 'multi' | 'script';
  readonly hasWriter: boolean;
}

export interface WalkedShape extends Shape {
  /** Whether a wide lease is held throughout. Otherwise leases are off, so that no case inherits one from another. */
  readonly isLeased?: boolean;
}

/** The writer stops after so many turns, so that a command that it starves still ends. */
const MAX_WRITER_TURNS = 12;

/** The pauses before the calls beside a writer, in round trips. A read is called twice, to meet both halves of a write. */
const DELAYS = [0.2, 0.5];

/** The time in which the database's index and order are built. */
const BACKFILL_TRIPS = 2_500;

const LIBRARY = `#!lua name=walk
local function call(keys, args) return redis.call(unpack(args)) end
redis.register_function('write', call)
redis.register_function{function_name='read', callback=call, flags={'no-writes'}}`;

const SCRIPT = "redis.call('GET', KEYS[1]) redis.call(unpack(ARGV))";

/** Strings of the two larger sizes are both stored in pieces. */
const PIECES = ['--string-piece-size', '1kb', '--string-max-whole-size', '16kb'];

const KEY = new RegExp(`^@(new|${Object.keys(FIXTURES).join('|')})(2?)$`);

export function keysIn(text: string): string[] {
  return [...new Set(text.split(' ').filter((word) => KEY.test(word)))];
}

export function isRead({ entry }: Case): boolean {
  return entry.flags.includes('readonly') || /^watch$|_ro$/.test(entry.name);
}

/** Stands for the database among the names of keys. */
const ALL_KEYS = '*';

function fixtureOf(key: string): Fixture | undefined {
  return key === ALL_KEYS ? DATABASE : FIXTURES[KEY.exec(key)?.[1] ?? ''];
}

interface Parts {
  readonly rig: Rig;
  readonly size: number;
  readonly isLeased: boolean;
  readonly client: RigClient;
  readonly writer: RigClient;
  /** The hash tags of the first keys and of the second ones. */
  readonly tags: readonly [string, string];
}

export class Scene {
  private readonly parts: Parts;
  private readonly created = new Set<string>();
  /** It has seven digits throughout, so that the length of a command does not change. */
  private serial = 1_000_000;

  /** The client is as far from the first keys as the shape allows, and the writer is at their coordinator. */
  static async open(shape: WalkedShape, size: number): Promise<Scene> {
    const { nodes, isLeased = false } = shape;
    const rig = await Rig.open({ ...shape, flags: [...PIECES, '--cluster-leases', isLeased ? 'all' : 'no'] });
    const replicasOf = (tag: string): number[] => (nodes === 1 ? [0] : rig.stage.replicasOf(tag));
    const near = replicasOf('a');
    const far =
      [...rig.stage.machines.keys()].find((node) => !near.includes(node)) ?? must(near.at(-1), 'a key has replicas');
    const second = Array.from({ length: 90 }, (_, i) => `${10 + i}`).find((tag) => replicasOf(tag)[0] === far);
    return rig.run(async () => {
      const [client, writer] = [await rig.connect(far, 'buffer'), await rig.connect(near[0] as number, 'buffer')];
      await client.call('FUNCTION', 'LOAD', LIBRARY);
      // A cluster begins to store strings in pieces when it first meets a long one.
      await client.call('SETRANGE', 'long', 100_000, 'x');
      await rig.pause(100);
      return new Scene({ rig, size, isLeased, client, writer, tags: ['a', must(second, 'each node has slots')] });
    });
  }

  private constructor(parts: Parts) {
    this.parts = parts;
  }

  /** Has the keys of the case created again before their next use. */
  discardKeysOf({ text }: Case): void {
    for (const key of keysIn(text)) this.created.delete(key);
  }

  costOf(sample: Case, way: Way): Promise<Cost> {
    const { rig, client } = this.parts;
    return rig.run(async () => {
      const commands = this.wrap(sample, way, await this.prepare(sample));
      let roundTrips = 0;
      const call = async (): Promise<void> => {
        const start = rig.now;
        await client.pipeline(commands);
        roundTrips = Math.max(roundTrips, Math.round(rig.now - start));
      };
      const work = await (way.hasWriter ? this.besideWriter(sample, call) : rig.workOf(call));
      if (/SELECT|WATCH/.test(sample.text)) await client.call('RESET');
      return { ...work, roundTrips };
    });
  }

  /** Returns the words of the command to be counted. */
  private async prepare({ text, preparation, line }: Case): Promise<Word[]> {
    const { rig, client, isLeased } = this.parts;
    const keys = keysIn(text);
    for (const key of keys.length === 0 ? [ALL_KEYS] : keys) await this.create(key);
    if (isLeased) await this.holdLease();
    const serial = ++this.serial;
    let reply: RespValue = null;
    for (const step of preparation) reply = await client.call(...this.wordsOf(step, { serial, reply }));
    await rig.rest();
    return this.wordsOf(line, { serial, reply });
  }

  private async create(key: string): Promise<void> {
    if (this.created.has(key)) return;
    const { writer, size } = this.parts;
    const fixture = fixtureOf(key);
    await writer.pipeline(['DEL @', ...(fixture?.create(size) ?? [])].map((line) => this.wordsOf(line, { key })));
    if (fixture !== undefined) this.created.add(key);
    if (fixture === DATABASE) await this.parts.rig.pause(BACKFILL_TRIPS);
  }

  private async holdLease(): Promise<void> {
    const { rig, writer } = this.parts;
    do await writer.pipeline([['MULTI'], ['INCR', 'left'], ['INCR', 'right'], ['EXEC']]);
    while (rig.stage.openJournals(0) === 0);
  }

  private wrap(sample: Case, { wrapper }: Way, words: Word[]): Commands {
    const other = `{${this.parts.tags[1]}}other`;
    if (wrapper === 'plain') return [words];
    if (wrapper === 'multi') return [['MULTI'], [isRead(sample) ? 'GET' : 'INCR', other], words, ['EXEC']];
    const keys = [other, ...keysIn(sample.line).map((key) => this.nameOf(key))];
    return [['EVAL_RO', SCRIPT, keys.length, ...keys, ...words]];
  }

  /** Counts the call while another client writes its keys without a pause, less what those writes cost by themselves. */
  private async besideWriter(sample: Case, call: () => Promise<void>): Promise<Work> {
    const { rig } = this.parts;
    const keys = keysIn(sample.line);
    const turn = (): Promise<void> => this.write(keys.length === 0 ? [ALL_KEYS] : keys);
    const alone = await rig.workOf(turn);
    const delays = isRead(sample) ? DELAYS : DELAYS.slice(0, 1);
    const progress = { turns: 0, isAnswered: false };
    const writing = async (): Promise<void> => {
      for (; !progress.isAnswered && progress.turns < MAX_WRITER_TURNS; progress.turns++) {
        const start = rig.now;
        await turn();
        // A write that needs no other node takes no virtual time.
        if (rig.now < start + 0.5) await rig.pause(0.7);
      }
    };
    const calling = async (): Promise<void> => {
      for (const delay of delays) await rig.pause(delay).then(call);
      progress.isAnswered = true;
    };
    const together = await rig.workOf(() => Promise.all([writing(), calling()]));
    return combine(together, alone, (all, each) => Math.max(0, all - each * progress.turns) / delays.length);
  }

  private async write(keys: readonly string[]): Promise<void> {
    const serial = ++this.serial;
    for (const key of keys) {
      for (const line of fixtureOf(key)?.writes ?? [])
        await this.parts.writer.call(...this.wordsOf(line, { key, serial }));
    }
  }

  private wordsOf(
    line: string,
    { key = '', serial = 0, reply }: { key?: string; serial?: number; reply?: RespValue },
  ): Word[] {
    const { size } = this.parts;
    return line.split(' ').flatMap((word): Word | Word[] => {
      if (word === '$reply') return reply as Word | Word[];
      if (word === '$size') return size;
      if (word === '$half') return size / 2;
      if (word === '""') return '';
      return word.startsWith('@') ? this.nameOf(word === '@' ? key : word) : word.replace('#', String(serial));
    });
  }

  private nameOf(key: string): string {
    return key.replace(KEY, (_, type: string, second: string) => `{${this.parts.tags[second === '' ? 0 : 1]}}${type}`);
  }
}
