/** Patterns that applications write by hand. */

import { type Action, multi, type Pattern, text, times } from './pattern.ts';

const PAGES = 2_000;
const FLAGS = times(4, (i) => `flag:${i}`);
const PRICES = times(50, (i) => `price:${i}`);
const VOTES = times(4, (i) => `votes:${i}`);
const UNLOCK = "if redis.call('get', KEYS[1]) == ARGV[1] then redis.call('del', KEYS[1]) end";

type StreamsReply = [[stream: string, entries: [[id: string]]]] | null;

const fillPages: Action = ({ redis }) => redis.pipeline(times(PAGES, (i) => ['SET', `page:${i}`, text(200)]));

export const IDIOMS = {
  'get-set': {
    fill: fillPages,
    step: ({ redis, any }) =>
      any(5) > 0 ? redis.call('GET', `page:${any(PAGES)}`) : redis.call('SET', `page:${any(PAGES)}`, text(200)),
  },
  'hot-read': {
    step: ({ redis }) => redis.call('GET', 'banner'),
    writer: ({ redis, any }) => redis.call('SET', 'banner', any(1e9)),
  },
  'mget-beside-mset': {
    step: ({ redis }) => redis.call('MGET', ...FLAGS),
    writer: ({ redis, any }) => redis.call('MSET', ...FLAGS.flatMap((key) => [key, any(1e9)])),
  },
  'mget-beside-set': {
    step: ({ redis }) => redis.call('MGET', ...PRICES),
    writer: ({ redis, any }) => redis.call('SET', `price:${any(PRICES.length)}`, any(1e9)),
  },
  'count-and-mget': {
    async step({ redis, any }) {
      await redis.call('INCR', `votes:${any(VOTES.length)}`);
      await redis.call('MGET', ...VOTES);
    },
  },
  'session-4kB': {
    async step({ redis, any }) {
      const key = `session:${any(500)}`;
      await redis.call('GET', key);
      await redis.call('SET', key, text(4_000), 'EX', 600);
    },
  },
  'shared-pipeline': {
    step: ({ redis, any }) =>
      redis.pipeline([
        ['INCR', 'hits'],
        ['HINCRBY', 'hits:by-path', any(50), 1],
        ['PFADD', 'visitors', any(1e6)],
        ['SET', `last:${any(2_000)}`, 1],
      ]),
  },
  'rate-limit': {
    step({ redis, any }) {
      const key = `limit:${any(20)}`;
      return redis.pipeline(multi(['INCR', key], ['EXPIRE', key, 60]));
    },
  },
  lock: {
    async step({ redis, any }) {
      const [key, id] = [`lock:${any(8)}`, any(1e9)];
      if ((await redis.call('SET', key, id, 'PX', 5_000, 'NX')) !== null) await redis.call('EVAL', UNLOCK, 1, key, id);
    },
  },
  'watch-transfer': {
    async step({ redis, any }) {
      const [from, to] = [`account:${any(200)}`, `account:${any(200)}`];
      await redis.call('WATCH', from, to);
      await redis.call('MGET', from, to);
      await redis.pipeline(multi(['DECR', from], ['INCR', to]));
    },
  },
  'reliable-queue': {
    async step({ redis, me }) {
      await redis.pipeline(multi(['SADD', 'queues', 'mail'], ['LPUSH', 'mail', text(300)]));
      const job = await redis.call('BLMOVE', 'mail', `working:${me}`, 'RIGHT', 'LEFT', 1);
      await redis.call('LREM', `working:${me}`, 1, String(job));
    },
  },
  'stream-group': {
    fill: ({ redis }) => redis.call('XGROUP', 'CREATE', 'events', 'g', '$', 'MKSTREAM'),
    async step({ redis, me }) {
      await redis.call('XADD', 'events', '*', 'n', text(100));
      const read = (await redis.call(
        'XREADGROUP',
        'GROUP',
        'g',
        me,
        'COUNT',
        1,
        'STREAMS',
        'events',
        '>',
      )) as StreamsReply;
      if (Array.isArray(read)) await redis.call('XACK', 'events', 'g', read[0][1][0][0]);
    },
  },
  leaderboard: {
    // A longer ZADD would be uploaded, and the release of that upload would count as work of the steps.
    fill: ({ redis, any }) =>
      redis.pipeline(
        times(2, (part) => ['ZADD', 'scores', ...times(10_000, (i) => [any(1e6), 10_000 * part + i]).flat()]),
      ),
    async step({ redis, any }) {
      const id = any(20_000);
      await redis.call('ZINCRBY', 'scores', 5, id);
      await redis.call('ZREVRANK', 'scores', id);
      await redis.call('ZREVRANGE', 'scores', 0, 9);
    },
  },
  'intersect-tags': {
    fill: ({ redis, any }) =>
      redis.pipeline(times(6, (tag) => ['SADD', `tag:${tag}`, ...times(1_000, () => `item${any(50_000)}`)])),
    step: ({ redis, any }) => redis.call('SINTER', `tag:${any(3)}`, `tag:${3 + any(3)}`),
    writer: ({ redis, any }) => redis.call('SADD', `tag:${any(6)}`, `item${any(50_000)}`),
  },
  invalidate: {
    async step({ redis, any }) {
      const keys = times(10, () => `cached:${any(1e5)}`);
      await Promise.all(keys.map((key) => redis.call('SET', key, 1)));
      await redis.call('DEL', ...keys);
    },
  },
  'scan-page': { fill: fillPages, step: ({ redis }) => redis.call('SCAN', 0, 'MATCH', 'page:1*', 'COUNT', 100) },
  dbsize: {
    step: ({ redis }) => redis.call('DBSIZE'),
    writer: ({ redis, any }) => redis.call('SET', `new:${any(1e9)}`, 1),
  },
} satisfies Record<string, Pattern>;
