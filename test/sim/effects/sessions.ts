/** Draws sessions: what clients send, and in which order. Nothing in them depends on the time or on the server. */

import { ENDLESS } from '../node/endless-scripts.ts';
import type { Prng } from '../prng.ts';

export type Command = readonly string[];

export type Step =
  /** Each client sends its commands in one piece, all at once. The neighbour has keys of its own. */
  | { readonly kind: 'pipelines'; readonly commands: Readonly<Partial<Record<Sender, readonly Command[]>>> }
  /** Clients block one after another. The worker then pushes, and looks at the keys as soon as it has its reply. */
  | { readonly kind: 'waiters'; readonly pops: readonly Command[]; readonly push: readonly Command[] }
  /** A client sends its commands, and closes its side after this time. */
  | { readonly kind: 'leaver'; readonly commands: readonly Command[]; readonly afterMs: number };

/** `cacher` has CLIENT TRACKING on, and `stranger` is at another node. */
export const SENDERS = ['worker', 'cacher', 'stranger', 'neighbour'] as const;
export type Sender = (typeof SENDERS)[number];

export interface Session {
  readonly setup: readonly Command[];
  /** Creates keys that have expired, but are still stored, at the first step. */
  readonly expiring: readonly Command[];
  readonly steps: readonly Step[];
}

/** The first letter of a key says what it usually holds. The `e` keys expire. */
const NAMES = ['s0', 's1', 'l0', 'l1', 'l2', 'h0', 'z0', 'e0'];
const FAR_MS = 4_000_000_000_000;
const LONG = 'v'.repeat(2_000);

/** `s#` becomes a key that is mostly a string, `#` any key, `@` a new number and `%` a time in the distant future. */
const READS = [
  'GET s#',
  'GET e#',
  'MGET # #',
  'EXISTS # #',
  'LRANGE l# 0 -1',
  'HGET h# f',
  'ZCARD z#',
  'PEXPIRETIME #',
];
const WRITES = [
  'SET s# @',
  'SET # @ NX',
  'SET s# @ PXAT %',
  `SET s# ${LONG}@`,
  'INCR s#',
  'GETDEL s#',
  'GETEX s# PERSIST',
  'MSET s# @ s# @',
  'DEL #',
  'DEL s#',
  'DEL s# #',
  'PEXPIREAT # %',
  'RENAME # #',
  'RPUSH l# @',
  `RPUSH l# ${LONG}@ @`,
  'LPOP l#',
  'LMOVE l# l# LEFT RIGHT',
  'HSET h# f @',
  'HDEL h# f',
  'ZADD z# @ m@',
  'ZPOPMIN z#',
];
const MESSAGE = 'PUBLISH ~ @';
const POPS = ['BLPOP l# 1', 'BRPOP l# l# 1', 'BLMPOP 1 1 l# LEFT COUNT 2', 'BZPOPMIN z# 1'];
const MOVES = ['BLMOVE l# l# LEFT RIGHT 1', 'BRPOPLPUSH l# l# 1'];

const READ_NAMES = READS.map((form) => form.split(' ')[0] as string);

/** Returns the keys whose values the reply to this command or script may show. */
export function keysReadBy([name = '', ...words]: Command): string[] {
  if (READ_NAMES.includes(name)) return words.filter((word) => word.startsWith('{'));
  if (name !== 'EVAL') return [];
  const calls = (words[0] as string).matchAll(/redis\.call\('(\w+)', ([^)]*)\)/g);
  return [...calls]
    .filter(([, called]) => READ_NAMES.includes(called as string))
    .flatMap(([, , rest]) => [...(rest as string).matchAll(/KEYS\[(\d+)\]/g)])
    .map(([, index]) => words[Number(index) + 1] as string);
}

export function keysOf(tags: readonly string[], owner: 'own' | 'neighbour'): string[] {
  return NAMES.map((name, i) => `{${tags[i % tags.length]}}${owner}:${name}`);
}

export class Sessions {
  private readonly random: Prng;
  private readonly tags: readonly string[];
  private sender: Sender = 'worker';
  private serial = 0;
  /** Each session uses only some forms, so that rare combinations of them occur. */
  private forms: readonly string[] = [];
  /** Some sessions use only one key of each type, for the same reason. */
  private isNarrow = false;
  /** A command often uses the key of the one before it. */
  private lastKey = '';

  constructor(random: Prng, tags: readonly string[]) {
    this.random = random;
    this.tags = tags;
  }

  next(): Session {
    const { random } = this;
    const share = random.pick([0.15, 0.3, 1]);
    this.forms = [...READS, ...WRITES, MESSAGE, MESSAGE]
      .filter(() => random.chance(share))
      .concat(random.pick(WRITES), 'DEL #');
    this.isNarrow = random.chance(0.5);
    this.sender = 'worker';
    const fillers = [
      'SET s# @',
      'RPUSH l# @',
      'RPUSH l# @',
      'ZADD z# @ m@',
      'HSET h# f @',
      'PEXPIREAT l# %',
      'PEXPIREAT z# %',
    ];
    const setup = fillers.filter(() => random.chance(0.6)).map((form) => this.command(form, 0));
    const expiring = random.chance(0.7) ? [this.command('SET e# @ PX 1', 0)] : [];
    const isLeft = random.chance(0.2);
    const steps = this.some(2, 5, (): Step => {
      if (isLeft) return random.chance(0.7) ? this.leaver() : this.pipelines();
      return random.chance(0.15) ? this.waiters() : this.pipelines();
    });
    return { setup, expiring, steps };
  }

  private pipelines(): Step {
    const { random } = this;
    const senders: Sender[] = [random.pick(['worker', 'worker', 'cacher', 'stranger'])];
    if (random.chance(0.3)) senders.push('neighbour');
    const drawn = senders.map((sender): [Sender, Command[]] => {
      this.sender = sender;
      const groups = random.pick([0, 0.2, 0.6]);
      return [
        sender,
        this.some(1, random.pick([1, 4, 12]), () => (random.chance(groups) ? this.group() : [this.plain()])).flat(),
      ];
    });
    return { kind: 'pipelines', commands: Object.fromEntries(drawn) };
  }

  private group(): Command[] {
    const { random } = this;
    if (random.chance(0.5)) return [this.script()];
    const queued = this.some(1, 4, () => (random.chance(0.3) ? this.script() : this.plain()));
    return [['MULTI'], ...queued, [random.chance(0.05) ? 'DISCARD' : 'EXEC']];
  }

  private plain(): Command {
    return this.command(this.random.pick(this.forms));
  }

  /** It may fail, be stopped, or use keys that it has not declared. */
  private script(): Command {
    const { random } = this;
    const declared: string[] = [];
    const declares = random.chance(0.8);
    const argumentOf = (word: string): string => {
      if (!word.startsWith('{') || !(declares || declared.length === 0)) return `'${word}'`;
      if (!declared.includes(word)) declared.push(word);
      return `KEYS[${declared.indexOf(word) + 1}]`;
    };
    const calls = this.some(1, 4, () => `r[#r + 1] = redis.call(${this.plain().map(argumentOf).join(', ')})`);
    const end = random.chance(0.75) ? 'return r' : random.pick([ENDLESS, "error('no')", "return redis.call('NOSUCH')"]);
    return ['EVAL', `local r = {} ${calls.join(' ')} ${end}`, String(declared.length), ...declared];
  }

  private waiters(): Step {
    const { random } = this;
    this.sender = 'worker';
    // With several elements in flight, moves from different lists may come in either order.
    const hasMoves = random.chance(0.5);
    const pops = this.some(1, 4, () => this.command(random.pick(hasMoves ? [...MOVES, ...MOVES, ...POPS] : POPS), 0));
    const write = this.command(random.pick(hasMoves ? ['RPUSH l# @'] : ['RPUSH l# @ @ @', 'ZADD z# @ m@ @ m@']), 0);
    const [name, key, ...rest] = write;
    const script = ['EVAL', `return redis.call('${name}', KEYS[1], unpack(ARGV))`, '1', key as string, ...rest];
    return { kind: 'waiters', pops, push: random.pick([[write], [script], [['MULTI'], write, ['EXEC']]]) };
  }

  private leaver(): Step {
    const { random } = this;
    this.sender = 'worker';
    const pop = this.command(random.pick(POPS).replace(/ 1\b/, ' 0'), 0);
    const commands = [...this.some(0, 1, () => this.plain()), pop, ...this.some(0, 1, () => this.plain())];
    return { kind: 'leaver', commands, afterMs: random.between(0, random.pick([0, 2, 8, 24])) / 8 };
  }

  /** `strays` is the share of keys that may have another type than the command needs. */
  private command(form: string, strays = 0.1): Command {
    const { random } = this;
    const all = keysOf(this.tags, this.sender === 'neighbour' ? 'neighbour' : 'own');
    const keys = this.isNarrow ? all.filter((key) => key.endsWith('0')) : all;
    const keyOf = (_: string, type: string): string => {
      const fitting = random.chance(strays) ? keys : keys.filter((key) => key.includes(`:${type}`));
      return (this.lastKey =
        fitting.includes(this.lastKey) && random.chance(0.5) ? this.lastKey : random.pick(fitting));
    };
    return form
      .replaceAll(/([a-z]?)#/g, keyOf)
      .replaceAll('@', () => String(++this.serial))
      .replaceAll('%', () => String(FAR_MS + ++this.serial))
      .replaceAll('~', this.sender)
      .split(' ');
  }

  private some<T>(least: number, most: number, make: () => T): T[] {
    return Array.from({ length: this.random.between(least, most) }, make);
  }
}
