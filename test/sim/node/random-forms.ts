/** The commands of same-answers.test.ts. Their replies depend neither on the time nor on the shape of the server. */

import type { Prng } from '../prng.ts';

export const LONG = 'v'.repeat(2_000);
export const READ = "return(redis.call('mget',unpack(KEYS)))";
export const LIBRARY = `#!lua name=counters
redis.register_function('count', function(keys) return redis.call('incr', keys[1]) end)
redis.register_function{function_name='show', flags={'no-writes'}, callback=function(keys) return redis.call('mget', unpack(keys)) end}`;

/** Each `#` becomes a key, mostly one of the type that a letter before it names. Each `@` becomes a new number. */
const FORMS = [
  'SET # 1',
  'DEL #',
  `RPUSH # ${LONG}`,
  'PING',
  'PING a b',
  'PUBLISH news x',
  'FCALL count 1 #',
  'FCALL_RO show 2 # #',
  'FCALL_RO count 1 #',
  `EVAL ${READ} 2 # #`,
  'EVAL return(redis.call(ARGV[1],KEYS[1])) 1 # incr',
  "EVAL_RO return(redis.call('type',ARGV[1])) 1 # #",
  'MULTI; INCR k0; EXPIRE k0 100; ECHO x; EXEC',
  'MULTI; RPUSH k1 a; LLEN k1; BLPOP k1 0; EXEC',
  'MULTI; INCR #; INCR #; PUBLISH news x; EXEC',
  'MULTI; GET #; LLEN #; EXEC',
  "MULTI; EVAL return(redis.call('append',ARGV[1],1)) 0 #; EXEC",
  'MULTI; PING; EXEC',
  'MULTI; EXEC',
  'MULTI; MULTI; INCR #; DISCARD',
  'MULTI; INCR #; GET; EXEC',
  'MULTI; INCR #; DBSIZE; EXEC',
  'WATCH k2; SET # 2; MULTI; GET #; EXEC',
  'EXEC',
  'SUBSCRIBE room@',
  'PSUBSCRIBE room@*',
  'XGROUP CREATE x# g 0 MKSTREAM',
  'XGROUP CREATE x# g 0 MKSTREAM',
  'DEL l# z# x#',
];

export const PUSHES = ['RPUSH l# a@ b@', 'ZADD z# @ a@ @ b@', 'XADD x# @ f v', 'XADD x# @ f v'];

export const BLOCK_MS = 200;
const SECONDS = BLOCK_MS / 1000;

export const BLOCKING = [
  `BLPOP l# l# l# ${SECONDS}`,
  `BRPOP l# l# ${SECONDS}`,
  `BLMPOP ${SECONDS} 3 l# l# l# LEFT COUNT 3`,
  `BLMOVE l# l# LEFT RIGHT ${SECONDS}`,
  `BZPOPMIN z# z# z# ${SECONDS}`,
  `BZMPOP ${SECONDS} 2 z# z# MAX COUNT 3`,
  `XREAD COUNT 2 BLOCK ${BLOCK_MS} STREAMS x# x# x# 0 0 0`,
  `XREAD BLOCK ${BLOCK_MS} STREAMS x# x# $ $`,
  `XREAD BLOCK ${BLOCK_MS} STREAMS x# x# x# + $ +`,
  `XREADGROUP GROUP g me COUNT 1 BLOCK ${BLOCK_MS} STREAMS x# x# > >`,
  `XREADGROUP GROUP g me BLOCK ${BLOCK_MS} STREAMS x# x# 0 >`,
];

/** How the element `e` is added, how the cursor `at` is followed, the strings for each element, and the writes to draw from. */
const COLLECTIONS = [
  ["'SET', k .. e, 1", "'SCAN', at, 'MATCH', k .. '*'", 1, ["'DEL', e", "'INCR', e", "'SET', e, r('GET', e) * 2"]],
  ["'HSET', k, e, 1", "'HSCAN', k, at", 2, ["'HDEL', k, e", "'HINCRBY', k, e, 1"]],
  ["'SADD', k, e", "'SSCAN', k, at", 1, ["'SREM', k, e", "'SMOVE', k, 'moved', e"]],
  ["'ZADD', k, i, e", "'ZSCAN', k, at", 2, ["'ZREM', k, e", "'ZINCRBY', k, 2, e"]],
] as const;

export class RandomForms {
  private readonly random: Prng;
  private serial = 0;

  constructor(random: Prng) {
    this.random = random;
  }

  any(): string[][] {
    if (this.random.chance(0.08)) return this.loop();
    return this.of(this.random.pick([FORMS, FORMS, PUSHES, BLOCKING]));
  }

  of(forms: readonly string[]): string[][] {
    const { random } = this;
    const keyOf = (_: string, type: string): string =>
      type === '' || random.chance(0.05) ? `k${random.between(0, 5)}` : `${type}${random.between(0, 3)}`;
    const text = random
      .pick(forms)
      .replaceAll(/([lzx]?)#/g, keyOf)
      .replaceAll('@', () => `${++this.serial}`);
    return text.split('; ').map((each) => each.split(' '));
  }

  /** Fills a collection, in the same script or before it, and writes to some elements while it scans them. */
  private loop(): string[][] {
    const { random } = this;
    const kind = random.between(0, COLLECTIONS.length - 1);
    const [add, scan, step, writes] = COLLECTIONS[kind] as (typeof COLLECTIONS)[number];
    const size = random.pick([5, kind === 0 ? 100 : 700]);
    const fill = `for i = 1, ${size} do local e = string.rep('e', 30) .. i r(${add}) end`;
    const loop = `local at, seen = '0', {}
      repeat local page = r(${scan}, 'COUNT', ${random.pick([3, 10, 100])}) at = page[1]
        for i = 1, #page[2], ${step} do local e = page[2][i]
          seen[#seen + 1] = e:byte(-1) % ${random.between(1, 3)} > 0 and e or e .. cjson.encode(r(${random.pick(writes)})) end
      until at == '0' table.sort(seen) return {#seen, redis.sha1hex(table.concat(seen))}`;
    const key = `scanned${kind}:`;
    const scripts = random.pick([[fill, loop], [fill, loop, loop], [`${fill} ${loop}`]]);
    return scripts.map((text) => ['EVAL', `local r, k = redis.call, '${key}' ${text}`, random.pick(['0', '1']), key]);
  }
}
