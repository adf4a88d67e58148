/** Patterns modelled on the requests of popular libraries. The scripts are simplified, and are not those of the libraries. */

import { createHash } from 'node:crypto';
import { type Action, multi, type Pattern, text, times } from './pattern.ts';

const ADD_JOB = `local id = redis.call('INCR', KEYS[1])
redis.call('HSET', ARGV[1] .. id, 'data', ARGV[2], 'attempts', 0)
redis.call('LPUSH', KEYS[2], id)
redis.call('XADD', KEYS[3], 'MAXLEN', '~', 1000, '*', 'event', 'waiting', 'job', id)`;

const TAKE_JOB = `local id = redis.call('RPOPLPUSH', KEYS[1], KEYS[2])
redis.call('SET', ARGV[1] .. id .. ':lock', ARGV[2], 'PX', 30000)
redis.call('HINCRBY', ARGV[1] .. id, 'attempts', 1)
return {id, redis.call('HGETALL', ARGV[1] .. id)}`;

const FINISH_JOB = `redis.call('LREM', KEYS[1], -1, ARGV[2])
redis.call('DEL', ARGV[1] .. ARGV[2], ARGV[1] .. ARGV[2] .. ':lock')
redis.call('XADD', KEYS[2], 'MAXLEN', '~', 1000, '*', 'event', 'completed', 'job', ARGV[2])`;

const LOCK_ALL = `if redis.call('EXISTS', unpack(KEYS)) > 0 then return 0 end
for i = 1, #KEYS do redis.call('SET', KEYS[i], ARGV[1], 'PX', 5000) end
return 1`;

const UNLOCK_ALL = `for i, owner in ipairs(redis.call('MGET', unpack(KEYS))) do
  if owner == ARGV[1] then redis.call('DEL', KEYS[i]) end
end`;

const SPEND_POINT = `redis.call('SET', KEYS[1], 0, 'NX', 'EX', 60)
return {redis.call('INCR', KEYS[1]), redis.call('PTTL', KEYS[1])}`;

const digests = new Map<string, string>();

function digestOf(script: string): string {
  if (!digests.has(script)) digests.set(script, createHash('sha1').update(script).digest('hex'));
  return digests.get(script) as string;
}

function loading(...scripts: readonly string[]): Action {
  return ({ redis }) => redis.pipeline(scripts.map((script) => ['SCRIPT', 'LOAD', script]));
}

export const LIBRARIES = {
  // A worker waits on several queues, and its process reports in.
  'sidekiq-job': {
    async step({ redis }) {
      await redis.pipeline(multi(['SADD', 'sk:queues', 'default'], ['LPUSH', 'sk:default', text(300)]));
      await redis.call('BRPOP', 'sk:critical', 'sk:default', 'sk:low', 2);
    },
    writer: ({ redis, any }) =>
      redis.pipeline(
        multi(['INCRBY', 'sk:processed', 9], ['HSET', 'sk:process', 'beat', any(1e9)], ['EXPIRE', 'sk:process', 60]),
      ),
  },
  // The dashboard reads the sizes of large collections that change meanwhile.
  'sidekiq-stats': {
    fill: ({ redis }) =>
      redis.pipeline([
        ['ZADD', 'sk:retry', ...times(2_000, (i) => [i, `job${i}`]).flat()],
        ['LPUSH', 'sk:backlog', ...times(2_000, () => text(100))],
      ]),
    step: ({ redis }) =>
      redis.pipeline([
        ['GET', 'sk:failed'],
        ['ZCARD', 'sk:retry'],
        ['LLEN', 'sk:backlog'],
        ['LRANGE', 'sk:backlog', -1, -1],
      ]),
    writer: ({ redis, any }) =>
      redis.pipeline([
        ['INCR', 'sk:failed'],
        ['ZADD', 'sk:retry', any(1e9), `job${any(2_000)}`],
        ['LPUSH', 'sk:backlog', text(100)],
      ]),
  },
  // The scripts compute the names of some keys. As by default, the keys have no hash tag.
  'bullmq-job': {
    fill: loading(ADD_JOB, TAKE_JOB, FINISH_JOB),
    async step({ redis, me }) {
      await redis.call('EVALSHA', digestOf(ADD_JOB), 3, 'bull:id', 'bull:wait', 'bull:events', 'bull:', text(200));
      const [id] = (await redis.call('EVALSHA', digestOf(TAKE_JOB), 2, 'bull:wait', 'bull:active', 'bull:', me)) as [
        string,
      ];
      await redis.call('EVALSHA', digestOf(FINISH_JOB), 2, 'bull:active', 'bull:events', 'bull:', id);
    },
  },
  // A task is kept until it is acknowledged, and its result is stored and published.
  'celery-task': {
    channels: 'result:*',
    async step({ redis, any }) {
      const id = any(1e9);
      await redis.call('LPUSH', 'celery', text(800));
      await redis.call('BRPOP', 'celery', 'celery:3', 'celery:6', 'celery:9', 1);
      await redis.pipeline(multi(['ZADD', 'unacked:index', id, id], ['HSET', 'unacked', id, text(800)]));
      await redis.pipeline(multi(['SETEX', `result:${id}`, 3_600, text(150)], ['PUBLISH', `result:${id}`, text(150)]));
      await redis.pipeline(multi(['ZREM', 'unacked:index', id], ['HDEL', 'unacked', id]));
    },
  },
  // A job is a hash, whose name moves from a list through two registries.
  'rq-job': {
    async step({ redis, any }) {
      const added = `rq:job:${any(1e9)}`;
      await redis.pipeline(multi(['HSET', added, 'status', 'queued', 'data', text(300)], ['RPUSH', 'rq:queue', added]));
      const popped = await redis.call('BLPOP', 'rq:queue', 5);
      if (!Array.isArray(popped)) return;
      const job = popped[1] as string;
      await redis.call('HGETALL', job);
      await redis.pipeline(multi(['HSET', job, 'status', 'started'], ['ZADD', 'rq:started', any(1e9), job]));
      await redis.pipeline(
        multi(['EXPIRE', job, 500], ['ZREM', 'rq:started', job], ['ZADD', 'rq:finished', any(1e9), job]),
      );
    },
  },
  // A page fetches its fragments at once, and stores those that are missing.
  'rails-fragments': {
    async step({ redis, any }) {
      const page = any(20);
      const keys = times(10, (i) => `views:${10 * page + i}`);
      const found = (await redis.call('MGET', ...keys)) as unknown[];
      const missing = keys.filter((_, i) => found[i] === null);
      if (missing.length > 0) await redis.pipeline(missing.map((key) => ['SET', key, text(1_000), 'PX', 600_000]));
    },
    writer: ({ redis, any }) => redis.call('UNLINK', `views:${any(200)}`),
  },
  // Most requests leave the session as it is, and only prolong it.
  'express-session': {
    fill: ({ redis }) => redis.pipeline(times(200, (i) => ['SET', `sess:${i}`, text(400), 'EX', 3_600])),
    async step({ redis, any }) {
      const key = `sess:${any(200)}`;
      await redis.call('GET', key);
      await (any(10) > 0 ? redis.call('EXPIRE', key, 3_600) : redis.call('SET', key, text(400), 'EX', 3_600));
    },
  },
  // One lock covers two resources.
  redlock: {
    fill: loading(LOCK_ALL, UNLOCK_ALL),
    async step({ redis, any }) {
      const words = [2, `locks:seat:${any(100)}`, `locks:user:${any(100)}`, any(1e9)];
      if ((await redis.call('EVALSHA', digestOf(LOCK_ALL), ...words)) === 1)
        await redis.call('EVALSHA', digestOf(UNLOCK_ALL), ...words);
    },
  },
  // A login reads its limit in a transaction, and then spends a point.
  'flexible-limiter': {
    fill: loading(SPEND_POINT),
    async step({ redis, any }) {
      const key = `points:${any(20)}`;
      await redis.pipeline(multi(['GET', key], ['PTTL', key]));
      await redis.call('EVALSHA', digestOf(SPEND_POINT), 1, key);
    },
  },
  // A broadcast that wants acknowledgements first counts the servers.
  'socket.io': {
    channels: 'socket.io#*',
    async step({ redis, any }) {
      if (any(10) === 0) await redis.call('PUBSUB', 'NUMSUB', 'socket.io-request#');
      await redis.call('PUBLISH', `socket.io#room${any(50)}`, text(200));
    },
  },
} satisfies Record<string, Pattern>;
