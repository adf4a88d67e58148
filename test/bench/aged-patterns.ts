/** What `bench aged` measures: keys that keep their size while their content changes again and again. */

import type { Word } from '../support/raw-client.ts';

export type Commands = readonly (readonly Word[])[];

export interface Pattern {
  readonly name: string;
  /** Creates the key. */
  readonly fill: (key: string) => Commands;
  /** The effect of steps [from, to) on the key, in as few commands as possible and without their reads. */
  readonly age: (key: string, from: number, to: number) => Commands;
  /** What the application sends for change number i. */
  readonly step: (key: string, i: number) => Commands;
}

/** Long enough that no server keeps the collection in its compact form. */
const LONG = 'x'.repeat(2000);
const PAYLOAD = 'p'.repeat(40);
const FAR_FUTURE = 2_000_000_000;

function each(from: number, to: number, words: (i: number) => readonly Word[]): Word[] {
  return Array.from({ length: to - from }, (_, i) => words(from + i)).flat();
}

function commands(from: number, to: number, command: (i: number) => readonly Word[]): Commands {
  return Array.from({ length: to - from }, (_, i) => command(from + i));
}

function member(i: number): string {
  return `member:${String(i).padStart(12, '0')}`;
}

/** A sorted set of `size` members, in which change i adds the highest and removes the lowest. */
function slidingScores(size: number): Pick<Pattern, 'fill' | 'age'> {
  const added = (key: string, from: number, to: number): Word[] => [
    'ZADD',
    key,
    ...each(from, to, (i) => [i, member(i)]),
  ];
  return {
    fill: (key) => [added(key, 0, size)],
    age: (key, from, to) => [added(key, from + size, to + size), ['ZREM', key, ...each(from, to, (i) => [member(i)])]],
  };
}

/** A set of `size` members, in which change i adds one and removes the oldest. */
function slidingMembers(size: number): Pick<Pattern, 'fill' | 'age'> {
  const members = (from: number, to: number): Word[] => each(from, to, (i) => [member(i)]);
  return {
    fill: (key) => [['SADD', key, ...members(0, size)]],
    age: (key, from, to) => [
      ['SADD', key, ...members(from + size, to + size)],
      ['SREM', key, ...members(from, to)],
    ],
  };
}

/** A pattern whose step is its change followed by reads. */
function thenReading(name: string, changes: Pick<Pattern, 'fill' | 'age'>, reads: Pattern['step']): Pattern {
  return { name, ...changes, step: (key, i) => [...changes.age(key, i, i + 1), ...reads(key, i)] };
}

const hashFields: Pick<Pattern, 'fill' | 'age'> = {
  fill: (key) => [['HSET', key, 'config', LONG, ...each(0, 10, (i) => [member(i), 'x'])]],
  age: (key, from, to) => [
    ['HSET', key, ...each(from + 10, to + 10, (i) => [member(i), 'x'])],
    ['HDEL', key, ...each(from, to, (i) => [member(i)])],
  ],
};

const presence: Pick<Pattern, 'fill' | 'age'> = {
  fill: (key) => [['ZADD', key, ...each(0, 200, (i) => [i - 200, member(i)])]],
  age: (key, from, to) => [['ZADD', key, ...each(from, to, (i) => [i, member(i % 200)])]],
};

const deletedEntries: Pick<Pattern, 'fill' | 'age'> = {
  fill: (key) => [
    ['XADD', key, '0-1', 'config', LONG],
    ...commands(0, 9, (i) => ['XADD', key, `${i + 1}-0`, 'f', PAYLOAD]),
  ],
  age: (key, from, to) => [
    ...commands(from, to, (i) => ['XADD', key, `${i + 10}-0`, 'f', PAYLOAD]),
    ['XDEL', key, ...each(from, to, (i) => [`${i + 1}-0`])],
  ],
};

const acknowledgedEntries: Pick<Pattern, 'fill' | 'age'> = {
  fill: (key) => [
    ['XADD', key, '0-1', 'config', LONG],
    ['XGROUP', 'CREATE', key, 'workers', '0'],
    ['XREADGROUP', 'GROUP', 'workers', 'stuck', 'STREAMS', key, '>'],
  ],
  age: (key, from, to) => [
    ...commands(from, to, (i) => ['XADD', key, `${i + 1}-0`, 'f', PAYLOAD]),
    ['XREADGROUP', 'GROUP', 'workers', 'busy', 'COUNT', to - from, 'STREAMS', key, '>'],
    ['XACK', key, 'workers', ...each(from, to, (i) => [`${i + 1}-0`])],
  ],
};

/** Keys with one hash tag, as job queues make them, of which ten exist at a time. */
const taggedKeys: Pick<Pattern, 'fill' | 'age'> = {
  fill: (key) => [['MSET', ...each(0, 10, (i) => [`{${key}}:${i}`, 'x'])]],
  age: (key, from, to) => [
    ['MSET', ...each(from + 10, to + 10, (i) => [`{${key}}:${i}`, 'x'])],
    ['DEL', ...each(from, to, (i) => [`{${key}}:${i}`])],
  ],
};

export const PATTERNS: readonly Pattern[] = [
  thenReading('hash: HGETALL of 11', hashFields, (key) => [['HGETALL', key]]),
  thenReading('set: SMEMBERS of 100', slidingMembers(100), (key) => [['SMEMBERS', key]]),
  thenReading('presence of 200', presence, (key, i) => [
    ['ZCOUNT', key, i - 100, '+inf'],
    ['ZREVRANGE', key, 0, 9],
  ]),
  {
    name: 'due jobs before 500',
    fill: (key) => [['ZADD', key, ...each(0, 500, (i) => [FAR_FUTURE + i, `later:${i}`])]],
    age: slidingScores(0).age,
    step: (key, i) => [
      ['ZADD', key, i, member(i)],
      ['ZRANGEBYSCORE', key, 0, i, 'LIMIT', 0, 100],
      ['ZREM', key, member(i)],
    ],
  },
  {
    name: 'limiter of 300',
    ...slidingScores(300),
    step: (key, i) => [
      ['ZREMRANGEBYSCORE', key, 0, i],
      ['ZADD', key, i + 300, member(i + 300)],
      ['ZCARD', key],
    ],
  },
  {
    name: 'leaderboard of 500',
    ...slidingScores(500),
    step: (key, i) => [
      ['ZADD', key, i + 500, member(i + 500)],
      ['ZREMRANGEBYRANK', key, 0, -501],
      ['ZREVRANGE', key, 0, 9, 'WITHSCORES'],
    ],
  },
  thenReading('ranks in 2,000', slidingScores(2000), (key, i) => [
    ['ZRANK', key, member(i + 1 + ((i * 7919) % 2000))],
    ['ZRANGE', key, 0, 0],
  ]),
  thenReading('sample of 1,000', slidingMembers(1000), (key) => [
    ['SRANDMEMBER', key],
    ['SSCAN', key, 0, 'COUNT', 10],
  ]),
  thenReading('stream with XDEL', deletedEntries, (key) => [['XRANGE', key, '-', '+', 'COUNT', 10]]),
  thenReading('pending list', acknowledgedEntries, (key) => [['XPENDING', key, 'workers', '-', '+', 10]]),
  thenReading('keys: SCAN of 10', taggedKeys, (key) => [['SCAN', 0, 'MATCH', `{${key}}:*`, 'COUNT', 100]]),
];
