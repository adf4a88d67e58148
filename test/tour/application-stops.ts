/** The features that an application uses. Their keys stay, so that the operator's stops copy every kind of data. */

import assert from 'node:assert/strict';
import { Cluster, Redis } from 'ioredis';
import { createClient } from 'redis';
import { CLIENT_TLS, shown, type Stops } from './tour.ts';

const range = (length: number): number[] => Array.from({ length }, (_, i) => i);

export const APPLICATION_STOPS: Stops = {
  async 'data types'(tour) {
    await tour.play(`
      SET greeting hello => OK
      APPEND greeting ! => 6
      HSET hash a 1 b 2 => 2
      HINCRBY hash b 40 => 42
      RPUSH list a b c => 3
      LRANGE list 1 -1 => [b c]
      SADD set a b a => 2
      SISMEMBER set b => 1
      ZADD ranks 2 b 1 a => 2
      ZRANGE ranks 0 -1 => [a b]
      SETBIT bits 9 1 => 0
      BITPOS bits 1 => 9
      PFADD visitors a b c => 1
      PFCOUNT visitors => 3
      GEOADD places 10 50 here 20 50 there => 2
      GEOSEARCH places FROMLONLAT 10.1 50 BYRADIUS 50 km => [here]
      XADD stream 1-1 task resize => 1-1
      XGROUP CREATE stream workers 0 => OK
      XREADGROUP GROUP workers one STREAMS stream > => [[stream [[1-1 [task resize]]]]]
      XPENDING stream workers => [1 1-1 1-1 [[one 1]]]
      JSON.SET doc $ '{"n":[1,2]}' => OK
      JSON.NUMINCRBY doc $.n[1] 5 => [7]`);
  },

  async 'filters and sketches'(tour) {
    await tour.play(`
      BF.INSERT bloom CAPACITY 10000 ITEMS a b a => [1 1 0]
      BF.MEXISTS bloom a c => [1 0]
      CF.INSERT cuckoo ITEMS a b => [1 1]
      CF.DEL cuckoo a => 1
      CMS.INITBYDIM count-min 100 3 => OK
      CMS.INCRBY count-min a 2 a 3 => [2 5]
      TOPK.RESERVE top-k 1 => OK
      TOPK.QUERY top-k a => [0]
      TDIGEST.CREATE t-digest => OK
      TDIGEST.ADD t-digest 1 2 3 => OK
      TDIGEST.QUANTILE t-digest 0.5 => [2]`);
  },

  async arrays(tour) {
    await tour.play(`
      ARRING ring 3 1 2 3 4 => 0
      ARLASTITEMS ring 3 => [2 3 4]
      AROP ring 0 9 SUM => 9
      ARGREP ring - + RE ^[34] => [0 2]`);
  },

  async 'vector sets'(tour) {
    await tour.play(
      range(80)
        .map((i) => `VADD vectors VALUES 2 ${i} 40 v${i} NOQUANT => 1`)
        .join('\n'),
    );
    await tour.play(`
      VSETATTR vectors v70 '{"year":1984}' => 1
      VREM vectors v0 => 1
      VSIM vectors VALUES 2 0 1 COUNT 2 => [v1 v2]
      VSIM vectors ELE v1 FILTER .year>1980 => [v70]`);
  },

  async 'time series'(tour) {
    await tour.play(`
      TS.CREATE heat LABELS kind heat => OK
      TS.CREATE heat:avg LABELS kind heat => OK
      TS.CREATERULE heat heat:avg AGGREGATION avg 10 => OK
      TS.MADD heat 1 20 heat 2 22 => [1 2]
      TS.ADD heat 10 30 => 10
      TS.RANGE heat:avg - + LATEST => [[0 21] [10 30]]
      TS.MGET FILTER kind=heat => [[heat [] [10 30]] [heat:avg [] [0 21]]]`);
  },

  async 'large values'(tour) {
    await tour.play(`
      SETRANGE large:string 300000 end => 300003
      GETRANGE large:string -3 -1 => end
      RPUSH large:list ${range(2_000).join(' ')} => 2000
      LINDEX large:list 1234 => 1234`);
  },

  async 'keys and databases'(tour) {
    await tour.play(`
      MSET key:1 a key:2 b => OK
      RENAME key:2 key:3 => OK
      KV.RANGE [key: [key:9 => [key:1 key:3]
      KV.POLICY SET key: ORDERED => OK
      KV.RANGE [key: [key:9 REV LIMIT 1 => [key:3]
      MOVE key:3 1 => 1
      KEYS key:* => [key:1]
      KV.POLICY DEL key: => 1
      KV.RANGEINFO => []`);
    await tour.play('SELECT 1 => OK\nGET key:3 => b\nFLUSHDB => OK\nGET key:3 => nil', await tour.connect());
  },

  async 'expiry and keyspace events'(tour) {
    await tour.configure('notify-keyspace-events Ex');
    // Only the node that deletes the key publishes the event.
    const listeners = await Promise.all(tour.cluster.nodes.map((node) => tour.connect(node)));
    for (const listener of listeners) await tour.play('SUBSCRIBE __keyevent@0__:expired => [subscribe … 1]', listener);
    await tour.play('HSET fields a 1 b 2 => 2\nHPEXPIRE fields 100 FIELDS 1 a => [1]\nSET brief v PX 200 => OK');
    const event = await Promise.race(listeners.map((listener) => listener.reply()));
    assert.equal(shown(event), '[message __keyevent@0__:expired brief]');
    await tour.play('GET brief => nil\nHKEYS fields => [b]');
    await tour.configure('notify-keyspace-events ""');
  },

  async pipelines(tour) {
    const client = await tour.connect();
    await tour.play('KV.ORDER => all', client);
    const replies = await client.pipeline(range(200).map((i) => ['INCR', `counter:${i % 10}`]));
    assert.deepEqual(
      replies,
      range(200).map((i) => 1 + Math.floor(i / 10)),
    );
  },

  async transactions(tour) {
    const watcher = await tour.connect();
    await tour.play('WATCH from => OK\nMULTI => OK\nSET to 1000 => QUEUED', watcher);
    // So many contended transactions make a cluster open a lease.
    const transfer = [['MULTI'], ['DECR', 'from'], ['INCR', 'to'], ['EXEC']];
    await Promise.all(
      range(6).map(async () => {
        const client = await tour.connect();
        for (let i = 0; i < 50; i++) assert.match(shown(await client.pipeline(transfer)), /\[-(\d+) \1\]\]$/);
      }),
    );
    await tour.play('EXEC => nil\nMGET from to => [-300 300]', watcher);
  },

  async 'scripts and functions'(tour) {
    await tour.play(String.raw`
      EVAL "redis.call('SET', KEYS[1], 5) return redis.call('INCRBY', KEYS[2], 6)" 2 lua:a lua:b => 6
      FUNCTION LOAD "#!lua name=tour\nredis.register_function('read', function(k) return redis.call('GET', k[1]) end)" => tour
      FCALL read 1 lua:a => 5`);
  },

  async 'blocking commands'(tour) {
    const node = tour.cluster.node(0);
    const popped = tour.play('BLPOP jobs 0 => [jobs first]', await tour.connect(node));
    await tour.soon('INFO clients => …blocked_clients:1…', await tour.connect(node));
    await tour.play('RPUSH jobs first => 1', await tour.connect(tour.cluster.nodes.at(-1)));
    await popped;
  },

  async 'pub/sub'(tour) {
    const listener = await tour.connect();
    await tour.play('PSUBSCRIBE news.* => [psubscribe news.* 1]', listener);
    await tour.play('PUBLISH news.today hello => …');
    assert.equal(shown(await listener.reply()), '[pmessage news.* news.today hello]');
  },

  async 'client-side caching'(tour) {
    const client = await tour.connect();
    await client.call('HELLO', 3);
    await tour.play('CLIENT TRACKING ON => OK\nGET cached => nil', client);
    await tour.play('SET cached new => OK');
    assert.equal(shown((await client.nextPush()).items), '[invalidate [cached]]');
  },

  async 'consistency levels'(tour) {
    await tour.play('KV.WITH all SET level a => OK\nKV.WITH one GET level => a');
    const token = await tour.play('KV.LEVEL session => OK\nSET level b => OK\nKV.TOKEN => A…', await tour.connect());
    await tour.play(`KV.TOKEN ${shown(token)} => OK\nKV.WITH session GET level => b`, await tour.connect());
  },

  async siblings(tour) {
    const read = await tour.play(`
      KV.POLICY SET cart: CONFLICT SIBLINGS => OK
      KV.SET cart:1 "" apples => A…
      KV.SET cart:1 "" pears => A…
      KV.GET cart:1 => [context … values [pears apples]]`);
    await tour.play(`
      KV.SET cart:1 "" plums => A…
      KV.DEL cart:1 ${(read as string[])[1]} => 1
      GET cart:1 => plums`);
  },

  async 'search and aggregation'(tour) {
    await tour.play(`
      HSET item:1 title "running shoes" price 30 v aa => 3
      FT.CREATE items PREFIX 1 item: SCHEMA title TEXT price NUMERIC v VECTOR HNSW 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2 => OK
      HSET item:2 title "walking shoes" price 12 v zz => 3
      FT.SUGADD words shoes 1 => 1
      FT.SUGGET words sh => [shoes]
      DEL words => 1`);
    await tour.soon('FT.SEARCH items run NOCONTENT => [1 item:1]');
    await tour.soon('FT.SEARCH items "*=>[KNN 1 @v $q]" PARAMS 2 q xy NOCONTENT DIALECT 2 => [1 item:2]');
    await tour.soon('FT.AGGREGATE items shoes GROUPBY 0 REDUCE SUM 1 @price AS total => [1 [total 42]]');
  },

  async 'users and permissions'(tour) {
    await tour.play('ACL SETUSER reader on >word +get ~open:* => OK');
    await tour.play('AUTH reader word => OK\nGET open:1 => nil\nGET closed => -NOPERM …', await tour.connect());
  },

  async 'client libraries, with TLS, Sentinel and Redis Cluster'(tour) {
    const { cluster, ports } = tour;
    await tour.play('SENTINEL MASTERS => [[name mymaster …]]', await tour.connect({ port: ports.sentinel }));
    const { host, port } = cluster.node(0);
    const writer = await createClient({ socket: { host, port }, RESP: 3 }).connect();
    await writer.set('library', 'works').finally(() => writer.destroy());
    const readers = [
      new Redis({ host, port: ports.tls, tls: CLIENT_TLS }),
      new Redis({ sentinels: [{ host, port: ports.sentinel }], name: 'mymaster' }),
      new Cluster([{ host, port }]),
    ];
    try {
      for (const reader of readers) assert.equal(await reader.get('library'), 'works');
    } finally {
      for (const reader of readers) reader.disconnect();
    }
  },
};
