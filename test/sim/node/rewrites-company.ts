/**
 * Long writes (docs/design/long-writes.md): alone, inside MULTI and inside scripts, beside short writes of the same keys.
 *
 * Each value has a *base* that never changes, a *block* that one long write fills with its own tag or removes, and a counter.
 * Other long writes rewrite the value without changing it. So any single reply can be checked: the base is complete, the block
 * is whole or absent and was not overwritten before the read began, and the counter has lost no increment.
 */

import type { Call } from './call-log.ts';
import { Company, elementsOf, MEETING_MS, together } from './company.ts';
import type { RawReply, Talker } from './talker.ts';

/** `Keyspace.mostAtOnce` in the runs that have this company. */
export const FEW_AT_ONCE = 100;

/** More than RENAME and ZUNIONSTORE copy in one tick. */
const BASE = 1_050;
const BLOCK = 150;
const MANY_KEYS = 30;

/** These writes cost the simulation far more than others. */
const PAUSE_MS = 300;

type Words = readonly string[];

interface Shown {
  readonly base: number;
  /** The tag of each element of the block. */
  readonly block: readonly string[];
  readonly counter?: number;
}

interface Kind {
  readonly keys: Words;
  readonly base: number;
  readonly block: number;
  readonly fill: readonly Words[];
  /** Each choice is a list of commands that must run together. */
  puts(tag: string): readonly (readonly Words[])[];
  /** The ways to remove the block, if it has this tag, and to rewrite the value. */
  others(tag: string): readonly (readonly Words[])[];
  readonly increase?: Words;
  readonly read: Words;
  shown(reply: readonly RawReply[]): Shown;
}

const named = (prefix: string, length: number): string[] => Array.from({ length }, (_, i) => `${prefix}${i}`);
const BASE_NAMES = named('e', BASE);
const BLOCK_NAMES = named('b', BLOCK);
const KEY_NAMES = named('long:key', MANY_KEYS);

/** For a reply of names and values in turn. */
function shownPairs(reply: readonly RawReply[]): Shown {
  const valuesOf = (letter: string): string[] =>
    reply.filter((_, i) => i % 2 === 1 && String(reply[i - 1]).startsWith(letter)).map(String);
  return { base: valuesOf('e').length, block: valuesOf('b'), counter: Math.abs(Number(valuesOf('c')[0] ?? 0)) };
}

const KINDS: readonly Kind[] = [
  {
    keys: ['long:hash', 'long:spare'],
    base: BASE,
    block: BLOCK,
    fill: [['HSET', 'long:hash', ...BASE_NAMES.flatMap((name) => [name, '0'])]],
    puts: (tag) => [[['HSET', 'long:hash', ...BLOCK_NAMES.flatMap((name) => [name, tag])]]],
    others: () => [
      [['HDEL', 'long:hash', ...BLOCK_NAMES]],
      [['COPY', 'long:hash', 'long:spare', 'REPLACE']],
      [
        ['RENAME', 'long:hash', 'long:spare'],
        ['RENAME', 'long:spare', 'long:hash'],
      ],
    ],
    increase: ['HINCRBY', 'long:hash', 'counter', '1'],
    read: ['HGETALL', 'long:hash'],
    shown: shownPairs,
  },
  {
    keys: ['long:scores'],
    base: BASE,
    block: BLOCK,
    fill: [['ZADD', 'long:scores', ...BASE_NAMES.flatMap((name) => ['0', name])]],
    puts: (tag) => [[['ZADD', 'long:scores', ...BLOCK_NAMES.flatMap((name) => [tag, name])]]],
    others: () => [
      [['ZREM', 'long:scores', ...BLOCK_NAMES]],
      [['ZREMRANGEBYSCORE', 'long:scores', '1', '+inf']],
      [['ZUNIONSTORE', 'long:scores', '1', 'long:scores']],
    ],
    increase: ['ZINCRBY', 'long:scores', '-1', 'counter'],
    read: ['ZRANGE', 'long:scores', '0', '-1', 'WITHSCORES'],
    shown: shownPairs,
  },
  {
    keys: ['long:stream'],
    base: 0,
    block: BLOCK,
    fill: [
      ...BLOCK_NAMES.map((name, i) => ['XADD', 'long:stream', `${i + 1}-1`, name, '0']),
      ['XGROUP', 'CREATE', 'long:stream', 'group', '0'],
    ],
    puts: (tag) => [
      [
        ['XGROUP', 'SETID', 'long:stream', 'group', '0'],
        ['XREADGROUP', 'GROUP', 'group', tag, 'STREAMS', 'long:stream', '>'],
      ],
      [
        ['XGROUP', 'SETID', 'long:stream', 'group', '0'],
        ['XREADGROUP', 'GROUP', 'group', 'nobody', 'STREAMS', 'long:stream', '>'],
        ['XAUTOCLAIM', 'long:stream', 'group', tag, '0', '0', 'COUNT', String(BLOCK), 'JUSTID'],
      ],
    ],
    others: (tag) => [[['XGROUP', 'DELCONSUMER', 'long:stream', 'group', tag]]],
    read: ['XPENDING', 'long:stream', 'group', '-', '+', String(2 * BLOCK)],
    shown: (reply) => ({ base: 0, block: reply.map((entry) => String(elementsOf(entry)[1])) }),
  },
  {
    keys: KEY_NAMES,
    base: 0,
    block: MANY_KEYS,
    fill: [],
    puts: (tag) => [[['MSET', ...KEY_NAMES.flatMap((name) => [name, tag])]]],
    others: () => [[['DEL', ...KEY_NAMES]]],
    read: ['MGET', ...KEY_NAMES],
    shown: (reply) => ({ base: 0, block: reply.filter((value) => value !== null).map(String) }),
  },
];

/** ARGV has the commands, each after the number of its words. */
const RUN_ALL = `local at = 1
  while at <= #ARGV do redis.call(unpack(ARGV, at + 1, at + ARGV[at])) at = at + ARGV[at] + 1 end`;

/** Whether the call writes a key of this company. */
export function mayMeetLongWrite({ client, text }: Call): boolean {
  return client.startsWith('rewrites') && !KINDS.some(({ read }) => text.startsWith(read.join(' ')));
}

/** What the clients know of one value. */
class Known {
  lastTag = 0;
  readonly acknowledged: string[] = [];
  /** A put that began after so many of those has been acknowledged too, so they must not be seen again. */
  overwritten = 0;
  increments = { sent: 0, acknowledged: 0 };
}

export class RewritesCompany extends Company {
  readonly keys = KINDS.flatMap(({ keys }) => keys);
  private readonly known = new Map(KINDS.map((kind) => [kind, new Known()]));

  override async prepare(checker: Talker): Promise<void> {
    await checker.sleep(MEETING_MS);
    for (const { keys, fill } of KINDS) await checker.askSurely(together(['DEL', ...keys], ...fill));
  }

  async finish(checker: Talker): Promise<void> {
    for (const kind of KINDS) await this.read(kind, () => checker.askSurely([kind.read]));
  }

  protected async turn(talker: Talker): Promise<void> {
    const { random } = this;
    const kind = random.pick(KINDS);
    const known = this.known.get(kind) as Known;
    const dice = random.next();
    if (dice < 0.25) await this.put(talker, kind, known);
    else if (dice < 0.5) await this.write(talker, kind, random.pick(kind.others(String(known.lastTag))));
    else if (dice < 0.75 && kind.increase !== undefined) {
      known.increments.sent++;
      if ((await talker.ask([kind.increase])).kind === 'done') known.increments.acknowledged++;
    } else await this.read(kind, async () => (await talker.askAll([kind.read]))?.[0]);
    await talker.sleep(random.next() * PAUSE_MS);
  }

  private async put(talker: Talker, kind: Kind, known: Known): Promise<void> {
    const tag = String(++known.lastTag);
    const earlier = known.acknowledged.length;
    if (!(await this.write(talker, kind, this.random.pick(kind.puts(tag))))) return;
    known.acknowledged.push(tag);
    known.overwritten = Math.max(known.overwritten, earlier);
  }

  private async write(talker: Talker, { keys }: Kind, commands: readonly Words[]): Promise<boolean> {
    const words = commands.flatMap((each) => [String(each.length), ...each]);
    const forms = [together(...commands), [['EVAL', RUN_ALL, String(keys.length), ...keys, ...words]]];
    const isAlone = commands.length === 1 && this.random.chance(0.6);
    return (await talker.ask(isAlone ? commands : this.random.pick(forms))).kind === 'done';
  }

  private async read(kind: Kind, ask: () => Promise<RawReply | undefined>): Promise<void> {
    const { acknowledged, overwritten, increments } = this.known.get(kind) as Known;
    const least = increments.acknowledged;
    const reply = await ask();
    if (reply === undefined) return;
    const { base, block, counter = 0 } = kind.shown(elementsOf(reply));
    const tags = [...new Set(block)];
    const report = (what: string): void => this.world.violation(`${kind.keys[0]} ${what}`);
    if (base !== kind.base) report(`has ${base} of its ${kind.base} permanent elements`);
    if (tags.length > 1 || block.length % kind.block > 0) report(`has ${block.length} elements of ${tags.join()}`);
    if (acknowledged.slice(0, overwritten).includes(tags[0] ?? '')) report(`has gone back to write ${tags[0]}`);
    if (counter < least || counter > increments.sent) report(`counts ${counter}, not ${least} to ${increments.sent}`);
  }
}
