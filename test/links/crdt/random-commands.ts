/** Random commands of every kind that linked keys allow. `@a`, `@b` and `@c` stand for keys. */

import type { Prng } from '../../sim/prng.ts';

/** `#` is a small number, `%` a member, `*` many members, and `**` many pairs of a number and a member. */
const TEMPLATES = `
SET @ # | SET @ % KEEPTTL | SET @ % GET | SET @ LONG | SETNX @ # | GETDEL @ | GETSET @ % | APPEND @ # | SETRANGE @ 2000 % | SETBIT @ # 1
MSET @ # @ % | INCR @ | DECRBY @ # | INCRBYFLOAT @ 0.# | INCREX @ | BITFIELD @ INCRBY u8 0 # | BITOP OR @ @ @ | STRLEN @ | GETRANGE @ 0 #
PFADD @ % | PFMERGE @ @ | JSON.SET @ $ {"a":#} | JSON.NUMINCRBY @ $.a # | JSON.GET @
HSET @ % # | HSET @ ** | HSETNX @ % # | HDEL @ % % | HDEL @ * | HINCRBY @ % # | HINCRBYFLOAT @ % 0.# | HGETDEL @ FIELDS 1 % | HLEN @
SADD @ % | SADD @ * | SREM @ % | SREM @ * | SMOVE @ @ % | SUNIONSTORE @ @ @ | SINTERSTORE @ @ @ | SDIFFSTORE @ @ @ | SCARD @
ZADD @ # % | ZADD @ ** | ZADD @ GT CH # % | ZADD @ inf % | ZINCRBY @ 0.# % | ZINCRBY @ 0 % | ZREM @ % | ZRANK @ % | ZCOUNT @ 2 #
ZREMRANGEBYSCORE @ 0 # | ZREMRANGEBYRANK @ 0 # | ZUNIONSTORE @ 2 @ @ | ZRANGESTORE @ @ 0 # | GEOADD @ # # %
DEL @ | DEL @ @ | UNLINK @ | RENAME @ @ | COPY @ @ REPLACE | EXPIREAT @ 400000000# | PERSIST @ | PEXPIREAT @ 1 | EXPIRETIME @ | TYPE @ | DUMP @ | EXISTS @
`
  .trim()
  .split(/ \| |\n/);

export const KEYS = ['@a', '@b', '@c'] as const;

/** More than a collection holds in its head, and than a deletion cuts one by one. */
const MANY = 140;

export function randomCommand(random: Prng): string[] {
  const number = (): string => String(random.below(10));
  const many = Array.from({ length: MANY }, (_, i) => `m${i}`);
  return random
    .pick(TEMPLATES)
    .split(' ')
    .flatMap((word) => {
      if (word === '@') return [random.pick(KEYS)];
      if (word === '%') return [`m${random.below(4)}`];
      if (word === '*') return many;
      if (word === '**') return many.flatMap((member, i) => [String(i), member]);
      return [word === 'LONG' ? 'x'.repeat(3_000) : word.replace('#', number)];
    });
}

/** Puts the prefix in front of the command's keys. */
export function withPrefix(prefix: string, words: readonly string[]): string[] {
  return words.map((word) => (word.startsWith('@') ? prefix + word.slice(1) : word));
}
