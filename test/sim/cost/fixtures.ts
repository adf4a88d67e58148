/** The keys on which the cases run. The notation is that of cases.ts, and `@` is the key itself. */

export interface Fixture {
  /** Returns the commands that create the key with `n` elements, which are named from 1 to `n`. */
  create(n: number): string[];
  /** What another client does to the key, in turn. Each command changes it, and together they keep its size. */
  readonly writes: readonly string[];
}

const times = (n: number, text: (i: number) => string): string[] => Array.from({ length: n }, (_, i) => text(i + 1));
const many = (n: number, text: (i: number) => string = String): string => times(n, text).join(' ');

/** For a type whose own writes would make it grow, or would change nothing at times. */
const PROLONG = ['EXPIRE @ 9#'];

export const FIXTURES: Readonly<Record<string, Fixture>> = {
  string: { create: (n) => [`SET @ ${'x'.repeat(64 * n)}`], writes: ['SETRANGE @ 9 #'] },
  number: { create: () => ['SET @ 5'], writes: ['SET @ #'] },
  siblings: { create: () => ['KV.POLICY SET @ CONFLICT siblings', 'SET @ 1'], writes: ['SET @ #'] },
  hash: { create: (n) => [`HSET @ ${many(n, (i) => `${i} ${i}`)}`], writes: ['HINCRBY @ 2 1'] },
  volatile: {
    create: (n) => [`HSETEX @ EX 90000 FIELDS ${n} ${many(n, (i) => `${i} ${i}`)}`],
    writes: ['HINCRBY @ 2 1'],
  },
  list: { create: (n) => [`RPUSH @ ${many(n)}`], writes: ['LSET @ 2 #'] },
  set: { create: (n) => [`SADD @ ${many(n)}`], writes: ['SADD @ #', 'SREM @ #'] },
  few: { create: () => ['SADD @ 1 2 3'], writes: ['SADD @ #', 'SREM @ #'] },
  zset: { create: (n) => [`ZADD @ ${many(n, (i) => `${i} ${i}`)}`], writes: ['ZADD @ 2.# 2', 'ZADD @ 3.# 2'] },
  words: { create: (n) => [`ZADD @ ${many(n, (i) => `0 ${i}`)}`], writes: ['ZADD @ 0 #', 'ZREM @ #'] },
  geo: {
    create: (n) => [`GEOADD @ ${many(n, (i) => `${i % 60} ${Math.ceil(i / 60)} ${i}`)}`],
    writes: ['GEOADD @ 70 70 #', 'ZREM @ #'],
  },
  stream: {
    create: (n) => [
      'XGROUP CREATE @ 1 0 MKSTREAM',
      ...times(n, (i) => `XADD @ ${i} f v`),
      'XREADGROUP GROUP 1 1 STREAMS @ >',
    ],
    writes: ['XCLAIM @ 1 1 0 2 RETRYCOUNT #'],
  },
  log: { create: (n) => times(n, (i) => `XADD @ ${i} f v`), writes: ['XADD @ MAXLEN $size * f v'] },
  hll: { create: (n) => [`PFADD @ ${many(n < 100 ? n : 4_000 + n)}`], writes: PROLONG },
  json: {
    create: (n) => [
      `JSON.SET @ $ {"n":1,"s":"x","b":true,"a":[1],"o":{"a":1},"rest":[${times(n, (i) => `"item${i}"`).join()}]}`,
    ],
    writes: ['JSON.NUMINCRBY @ .o.a 1'],
  },
  array: { create: (n) => [`ARINSERT @ ${many(n)}`], writes: ['ARSET @ 2 #'] },
  ring: { create: (n) => [`ARRING @ ${n} ${many(n)}`], writes: ['ARSET @ 2 #'] },
  bloom: { create: (n) => [`BF.INSERT @ CAPACITY ${50 * n} ITEMS ${many(n)}`], writes: ['BF.ADD @ w#'] },
  cuckoo: {
    create: (n) => [`CF.INSERT @ CAPACITY ${50 * n} ITEMS ${many(n)}`],
    writes: ['CF.ADD @ w#', 'CF.DEL @ w#'],
  },
  cms: {
    create: (n) => [`CMS.INITBYDIM @ ${n} 8`, `CMS.INCRBY @ ${many(n, (i) => `${i} 1`)}`],
    writes: ['CMS.INCRBY @ 2 1'],
  },
  topk: { create: (n) => [`TOPK.RESERVE @ 5 ${n} 4 0.9`, `TOPK.ADD @ ${many(n)}`], writes: ['TOPK.ADD @ 2'] },
  digest: {
    create: (n) => ['TDIGEST.CREATE @ COMPRESSION 20', `TDIGEST.ADD @ ${many(n)}`],
    writes: ['TDIGEST.ADD @ 2'],
  },
  vectors: {
    create: (n) => times(n, (i) => `VADD @ VALUES 3 ${i % 17} ${(i % 29) - 14} ${(i % 13) - 6.5} ${i}`),
    writes: ['VSETATTR @ 2 #'],
  },
  suggestions: { create: (n) => times(n, (i) => `FT.SUGADD @ ${i}th 1`), writes: ['FT.SUGADD @ 2th 1 INCR'] },
  series: {
    create: (n) => ['TS.CREATE @ DUPLICATE_POLICY last', `TS.MADD ${many(n, (i) => `@ ${i} ${i / 7}`)}`],
    writes: ['TS.ADD @ 2 #'],
  },
};

/** What a command without keys works on: `n` keys in an ordered prefix, with an index, and a series with a label. */
export const DATABASE: Fixture = {
  create: (n) => [
    'KV.POLICY SET doc: ORDERED',
    'FT.CREATE index PREFIX 1 doc: SCHEMA text TEXT tag TAG n NUMERIC v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2',
    'TS.ADD labelled 1 1 LABELS kind heat',
    ...times(n, (i) => `HSET doc:${i} text word${i} tag ${i} n ${i} v x`),
  ],
  writes: ['HSET doc:1 other #'],
};
