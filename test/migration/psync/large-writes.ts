/** Random writes to collections that are mostly too large for one record, so that a follower gets them in parts. */

import type { Prng } from '../../sim/prng.ts';

type Words = string[];

/** What a follower can hold beyond the types of Redis 7. Each includes those before it. */
export const REACHES = ['redis 7', 'field expiry', 'redis 8.8'] as const;
export type Reach = (typeof REACHES)[number];

const KINDS = [
  'hash',
  'set',
  'zset',
  'list',
  'list',
  'stream',
  'stream',
  'stream',
  'string',
  'array',
  'vectors',
] as const;
type Kind = (typeof KINDS)[number];

export class LargeWrites {
  private readonly random: Prng;
  private readonly reach: Reach;
  private readonly prefix: string;
  /** About as many as each stream has had, since their ids count up. */
  private readonly entries = new Map<string, number>();

  constructor(random: Prng, reach: Reach, prefix = 'large:') {
    this.random = random;
    this.reach = reach;
    this.prefix = prefix;
  }

  next(): Words {
    const { random } = this;
    const kind = random.pick(this.reach === 'redis 8.8' ? KINDS : KINDS.slice(0, -2));
    // One key changes its type all the time.
    const key = random.chance(0.1) ? `${this.prefix}any` : this.keyOf(kind);
    if (key.endsWith('any') && random.chance(0.3)) return ['DEL', key];
    if (!random.chance(0.03)) return this[kind](key);
    return random.pick([
      ['DEL', key],
      ['PEXPIRE', key, random.pick(['30', '900000', '900000'])],
      ['PERSIST', key],
      ['COPY', key, this.keyOf(kind), 'REPLACE'],
      ['RENAME', key, `${this.prefix}any`],
    ]);
  }

  private keyOf(kind: Kind): string {
    return `${this.prefix}${kind}${this.random.below(2)}`;
  }

  private number(below: number): string {
    return String(this.random.below(below));
  }

  private name(): string {
    return this.number(150).padEnd(40, '.');
  }

  private many(item: () => Words): Words {
    return Array.from({ length: this.random.pick([1, 1, 3, 40]) }, item).flat();
  }

  private hash(key: string): Words {
    const field = ['FIELDS', '1', this.name()];
    const expiring = [
      ['HPEXPIRE', key, this.random.pick(['30', '900000']), ...field],
      ['HPERSIST', key, ...field],
    ];
    return this.random.pick([
      ['HSET', key, ...this.many(() => [this.name(), this.number(1e6)])],
      ['HINCRBY', key, this.name(), '3'],
      ['HDEL', key, ...this.many(() => [this.name()])],
      ...(this.reach === 'redis 7' ? [] : expiring),
    ]);
  }

  private set(key: string): Words {
    return this.random.pick([
      ['SADD', key, ...this.many(() => [this.name()])],
      ['SPOP', key, '3'],
      ['SMOVE', key, this.keyOf('set'), this.name()],
    ]);
  }

  private zset(key: string): Words {
    const score = (): string => this.random.pick([this.number(99), `0.${this.number(1e9)}`, '-inf', '1e300']);
    return this.random.pick([
      ['ZADD', key, ...this.many(() => [score(), this.name()])],
      ['ZINCRBY', key, '0.1', this.name()],
      ['ZREMRANGEBYRANK', key, '1', '3'],
      ['ZPOPMIN', key, '2'],
    ]);
  }

  private list(key: string): Words {
    const { random } = this;
    const push = [random.pick(['LPUSH', 'RPUSH']), key, ...this.many(() => [this.name()])];
    return random.pick([
      push,
      push,
      [random.pick(['LPOP', 'RPOP']), key, this.number(12)],
      ['LTRIM', key, this.number(5), '200'],
      ['LREM', key, random.pick(['0', '1', '-1']), this.name()],
      ['LINSERT', key, 'BEFORE', this.name(), this.name()],
      ['LSET', key, String(random.between(-30, 30)), this.name()],
      ['LMOVE', key, this.keyOf('list'), 'LEFT', random.pick(['LEFT', 'RIGHT'])],
    ]);
  }

  private stream(key: string): Words {
    const { random } = this;
    const count = this.entries.get(key) ?? 0;
    const [group, consumer] = [`g${this.number(2)}`, `c${this.number(3)}`];
    // A stream that was deleted begins again with low ids.
    const id = (): string => `1-${random.chance(0.5) ? random.below(30) : Math.max(0, count - random.below(30))}`;
    if (random.chance(0.35)) {
      this.entries.set(key, count + 1);
      return ['XADD', key, ...random.pick([[], ['MAXLEN', '25']]), '1-*', 'field', this.name().repeat(4)];
    }
    const read = ['XREADGROUP', 'GROUP', group, consumer, 'COUNT', '3', 'STREAMS', key];
    const rare = [
      ['XGROUP', 'DESTROY', key, group],
      ['XGROUP', 'SETID', key, group, random.pick([id(), '$'])],
      ['XGROUP', 'DELCONSUMER', key, group, consumer],
      ['XTRIM', key, 'MAXLEN', this.number(8)],
      ['XSETID', key, random.pick([id(), `1-${count + 2}`])],
      ['XSETID', key, id(), 'ENTRIESADDED', this.number(60)],
    ];
    const newer = [
      ['XNACK', key, group, random.pick(['SILENT', 'FAIL', 'FATAL']), 'IDS', '2', id(), id()],
      ['XADD', `${key}:once`, 'IDMP', consumer, this.number(200), 'MAXLEN', '30', '*', 'field', this.name()],
    ];
    return random.pick([
      ['XGROUP', 'CREATE', key, group, random.pick(['0', '$']), 'MKSTREAM'],
      ['XGROUP', 'CREATECONSUMER', key, group, consumer],
      [...read, '>'],
      [...read, random.pick(['>', '0'])],
      ['XACK', key, group, ...this.many(() => [id()])],
      ['XAUTOCLAIM', key, group, consumer, '0', '0', 'COUNT', '3'],
      ['XDEL', key, id()],
      ['XACKDEL', key, group, random.pick(['KEEPREF', 'DELREF', 'ACKED']), 'IDS', '2', id(), id()],
      ['XTRIM', key, 'MAXLEN', '15', 'ACKED'],
      random.pick(rare),
      ...(this.reach === 'redis 8.8' ? newer : []),
    ]);
  }

  private string(key: string): Words {
    return this.random.pick([
      ['SETRANGE', key, this.number(1_300_000), this.name()],
      ['SETBIT', key, this.number(10_000_000), this.number(2)],
      ['APPEND', key, this.random.pick([this.name(), '\0'.repeat(2000)])],
    ]);
  }

  private array(key: string): Words {
    return this.random.pick([
      ['ARSET', key, this.number(300), ...this.many(() => [this.name()])],
      ['ARINSERT', key, this.number(99)],
      ['ARRING', key, '400', '1.5'],
      ['ARDEL', key, this.number(300)],
      ['ARDELRANGE', key, this.number(300), this.number(300)],
      ['ARSEEK', key, this.number(300)],
    ]);
  }

  private vectors(key: string): Words {
    const values = Array.from({ length: 8 }, () => String(this.random.between(-99, 99) / 7));
    const add = ['VADD', key, 'VALUES', '8', ...values, this.name(), { 0: 'NOQUANT', 1: 'Q8' }[key.slice(-1)] ?? 'BIN'];
    return this.random.pick([
      add,
      [...add, 'SETATTR', `{"n":${this.number(9)}}`],
      ['VREM', key, this.name()],
      ['VSETATTR', key, this.name(), this.random.pick(['', `{"n":"${'x'.repeat(this.random.below(400))}"}`])],
    ]);
  }
}
