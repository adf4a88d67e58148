/** Writes of all core types, whose collections grow beyond one record and shrink again. */

import type { Prng } from '../../sim/prng.ts';

export function randomWrite(random: Prng): string[] {
  const type = random.pick(['string', 'hash', 'set', 'zset', 'list', 'stream'] as const);
  const keyOf = (): string => `feed:${type}${random.below(2)}`;
  const number = (below: number): string => String(random.below(below));
  const name = (): string => number(40).padEnd(60, '.');
  const many = (item: () => string[]): string[] => Array.from({ length: random.pick([1, 1, 25]) }, item).flat();
  const key = keyOf();
  if (random.chance(0.15))
    return random.pick([
      ['DEL', key, keyOf()],
      ['PEXPIRE', key, random.pick(['20', '900000'])],
      ['PERSIST', key],
      ['COPY', key, `${key}:copy`, 'REPLACE'],
    ]);
  const writes = {
    string: [
      ['SET', key, name()],
      ['APPEND', key, name().repeat(10)],
      ['MSET', key, name(), keyOf(), name()],
    ],
    hash: [
      ['HSET', key, ...many(() => [name(), number(1e6)])],
      ['HDEL', key, name()],
      ['HPEXPIRE', key, '20', 'FIELDS', '1', name()],
    ],
    set: [
      ['SADD', key, ...many(() => [name()])],
      ['SPOP', key, '3'],
      ['SMOVE', key, keyOf(), name()],
    ],
    zset: [
      ['ZADD', key, ...many(() => [number(99), name()])],
      ['ZINCRBY', key, '0.5', name()],
      ['ZREMRANGEBYRANK', key, '1', '3'],
    ],
    list: [
      [random.pick(['LPUSH', 'RPUSH']), key, ...many(() => [name()])],
      ['LTRIM', key, '1', '40'],
      ['LREM', key, '0', name()],
      ['RPOPLPUSH', key, keyOf()],
    ],
    stream: [
      ['XADD', key, '*', 'field', name().repeat(8)],
      ['XTRIM', key, 'MAXLEN', number(12)],
    ],
  }[type];
  return random.pick([...writes, ...writes.slice(0, 1)]);
}
