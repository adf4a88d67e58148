/**
 * The cases of the walk, by their complexity in Redis. A case is one or more commands, separated by ` ; `. The last one is
 * counted, and the others prepare for it, so that it has work to do however often it runs.
 *
 * | notation | meaning |
 * |---|---|
 * | `@hash` | a key of fixtures.ts |
 * | `@hash2` | another such key, with other replicas |
 * | `@new`, `@new2` | keys that do not exist when the case begins |
 * | `$size`, `$half` | the number of elements in a key; half of it, which names an element in the middle |
 * | `#` | a number that is higher in each run |
 * | `$reply` | the words of the previous reply |
 */

import { must } from '../../../src/util/assert.ts';
import { candidatesOf, commandTable, type TableEntry } from '../../access/calls.ts';

export interface Case {
  readonly text: string;
  /** The command that is counted, and its entry in the table. */
  readonly line: string;
  readonly entry: TableEntry;
  readonly preparation: readonly string[];
  /** Whether Redis takes time in proportion to the size of the keys. Otherwise its time is constant or logarithmic. */
  readonly isLinear: boolean;
}

export const TABLE: ReadonlyMap<string, TableEntry> = new Map(commandTable().map((entry) => [entry.name, entry]));

/** Returns the shortest call that the syntax of each command allows. */
function on(type: string, names: string): string[] {
  return names.split(' ').map((name) => {
    const [call = []] = candidatesOf(must(TABLE.get(name.toLowerCase()), `${name} is a command`), type);
    return call.map((word) => (word.startsWith('app:') ? `@${type}` : word.toUpperCase())).join(' ');
  });
}

/** Returns a case for each of these words in place of `_`. */
function each(words: string, template: string): string[] {
  return words.split(' ').map((word) => template.replace('_', word));
}

const CONSTANT = [
  // Strings and bits.
  on('number', 'GET INCR DECR INCRBY DECRBY INCRBYFLOAT INCREX GETSET'),
  on('string', 'STRLEN GETBIT SETNX APPEND BITPOS'),
  ['SET @number #', 'SET @string 1 NX', 'GETEX @number EX 9#', 'SETRANGE @string $half #', 'BITCOUNT @string 0 9'],
  each('SETEX PSETEX', '_ @number 9# 1'),
  each('GETRANGE SUBSTR', '_ @string 20 29'),
  each('GETDEL DELEX', 'SET @new 1 ; _ @new'),
  ['SET @new 1 ; DELIFEQ @new 1', 'LCS @number @number2', 'MGET @number @number2', 'MGET @hash @number2'],
  ['MSET @number # @number2 #', 'MSETNX @new2 1 @string 1', 'MSETEX 2 @number # @number2 # EX 9#'],
  ['SETBIT @string 7 0 ; SETBIT @string 7 1', 'BITFIELD @string INCRBY u8 800 1', 'BITFIELD_RO @string GET u8 800'],
  ['PFADD @hll # a# b# c# d# e#', 'PFCOUNT @hll', 'PFMERGE @new2 @hll'],

  // Hashes.
  on('hash', 'HGET HMGET HLEN HSTRLEN HEXISTS HINCRBY HINCRBYFLOAT HSCAN HRANDFIELD HSETNX'),
  on('volatile', 'HLEN HTTL HPTTL HEXPIRETIME HPEXPIRETIME HRANDFIELD'),
  each('HSET HMSET', '_ @hash $half #'),
  ['HSET @hash f 1 ; HDEL @hash f', 'HSET @hash f 1 ; HGETDEL @hash FIELDS 1 f', 'HRANDFIELD @hash 5 WITHVALUES'],
  each('HEXPIRE HPEXPIRE', '_ @volatile 9# FIELDS 1 3'),
  ['HEXPIREAT @volatile 200# FIELDS 1 3', 'HPEXPIREAT @volatile 200000# FIELDS 1 3'],
  ['HGETEX @volatile EX 9# FIELDS 1 3', 'HSETEX @volatile EX 9# FIELDS 1 3 #'],
  ['HEXPIRE @volatile 9# FIELDS 1 3 ; HPERSIST @volatile FIELDS 1 3'],

  // Lists. Redis is quick near both ends.
  on('list', 'LLEN LINDEX'),
  ['LRANGE @list 0 9', 'LRANGE @list -10 -1', 'LPOS @list 5', 'LSET @list -1 #'],
  each('LPUSH LPUSHX', 'LPOP @list ; _ @list 1'),
  each('RPUSH RPUSHX', 'RPOP @list ; _ @list 0'),
  [
    'LPOP @list',
    'BLPOP @list 1',
    'BLPOP @new2 @list 1',
    'LMPOP 2 @list @list2 LEFT',
    'BLMPOP 1 1 @list LEFT',
    'LTRIM @list 1 -1',
    'LREM @list 1 0',
  ].map((line) => `LPUSH @list 0 ; ${line}`),
  ['RPOP @list', 'BRPOP @list 1', 'RPOPLPUSH @list @new2', 'BRPOPLPUSH @list @new2 1', 'LREM @list -1 0'].map(
    (line) => `RPUSH @list 0 ; ${line}`,
  ),
  ['RPUSH @list 0 ; LMOVE @list @list2 RIGHT LEFT', 'RPUSH @list 0 ; BLMOVE @list @list2 RIGHT LEFT 1'],
  ['LINSERT @list AFTER 5 0', 'LINSERT @list AFTER 5 -1 ; LREM @list 1 -1'],

  // Sets. An intersection or difference depends on its smallest or first set.
  on('set', 'SISMEMBER SMISMEMBER SCARD SSCAN SRANDMEMBER'),
  each('SADD FT.DICTADD', 'SREM @set 0 ; _ @set 0'),
  each('SREM FT.DICTDEL', 'SADD @set 0 ; _ @set 0'),
  ['SADD @set -# ; SPOP @set', 'SADD @set -# ; SMOVE @set @set2 -#', 'SRANDMEMBER @set 5'],
  ['SINTER @set @few2', 'SINTERCARD 2 @set @few2', 'SINTERSTORE @new @set @few2'],
  ['SDIFF @few2 @set', 'SDIFFSTORE @new @few2 @set', 'SINTERCARD 2 @set @set2 LIMIT 3'],

  // Sorted sets and positions.
  on('zset', 'ZSCORE ZMSCORE ZCARD ZSCAN ZRANDMEMBER'),
  each('ZRANK ZREVRANK', '_ @zset $half'),
  each('ZRANGE ZREVRANGE', '_ @zset $half $half'),
  ['ZREVRANGE @zset 0 9', 'ZCOUNT @zset 5 $half', 'ZLEXCOUNT @words [2 [8', 'ZRANGESTORE @new2 @zset 0 9'],
  ['ZRANGEBYSCORE @zset $half +inf LIMIT 0 5', 'ZREVRANGEBYSCORE @zset $half -inf LIMIT 0 5'],
  ['ZRANGEBYLEX @words [2 + LIMIT 0 5', 'ZREVRANGEBYLEX @words [8 - LIMIT 0 5'],
  ['ZADD @zset 5.# 5', 'ZINCRBY @zset 1 6', 'ZADD @words 0 x ; ZREMRANGEBYLEX @words [x +'],
  [
    'ZREM @zset 0',
    'ZPOPMIN @zset',
    'BZPOPMIN @zset 1',
    'ZMPOP 2 @zset @new2 MIN',
    'BZMPOP 1 1 @zset MIN',
    'ZREMRANGEBYRANK @zset 0 0',
    'ZREMRANGEBYSCORE @zset -inf 0',
  ].map((line) => `ZADD @zset 0 0 ; ${line}`),
  ['ZADD @zset # 0 ; ZPOPMAX @zset', 'ZADD @zset # 0 ; BZPOPMAX @zset 1'],
  each('ZINTER ZINTERCARD ZDIFF', '_ 2 @few2 @zset'),
  each('ZINTERSTORE ZDIFFSTORE', '_ @new 2 @few2 @zset'),
  on('geo', 'GEOPOS GEODIST GEOHASH GEOSEARCH GEORADIUS GEORADIUS_RO GEORADIUSBYMEMBER GEORADIUSBYMEMBER_RO'),
  ['ZREM @geo 0 ; GEOADD @geo 9 9 0', 'GEOSEARCHSTORE @new2 @geo FROMMEMBER 1 BYRADIUS 1 km'],
  ['FT.SUGLEN @suggestions', 'FT.SUGGET @suggestions 7t', 'FT.SUGADD @suggestions 1th 1 INCR'],
  ['FT.SUGADD @suggestions x 1 ; FT.SUGDEL @suggestions x'],

  // Streams. All entries of `@stream` are pending.
  on('stream', 'XLEN XPENDING XINFO|STREAM XINFO|GROUPS XINFO|CONSUMERS'),
  ['XRANGE @stream $half + COUNT 5', 'XREVRANGE @stream + - COUNT 5', 'XREAD COUNT 5 STREAMS @stream @log2 $half 0'],
  ['XPENDING @stream 1 $half + 5', 'XINFO STREAM @stream FULL', 'XREADGROUP GROUP 1 1 COUNT 5 STREAMS @stream 0'],
  ['XADD @log MAXLEN $size * f v', 'XADD @log * f v ; XTRIM @log MAXLEN $size', 'XSETID @stream #'],
  [
    'XDEL @stream #',
    'XDELEX @stream DELREF IDS 1 #',
    'XREADGROUP GROUP 1 1 STREAMS @stream >',
    'XIDMPRECORD @stream p # #',
  ].map((line) => `XADD @stream # f v ; ${line}`),
  [
    'XACK @stream 1 #',
    'XACKDEL @stream 1 IDS 1 #',
    'XNACK @stream 1 FAIL IDS 1 #',
    'XGROUP DELCONSUMER @stream 1 c',
  ].map((line) => `XADD @stream # f v ; XREADGROUP GROUP 1 c STREAMS @stream > ; ${line}`),
  ['XCLAIM @stream 1 2 0 $half', 'XAUTOCLAIM @stream 1 2 0 $half COUNT 2', 'XCFGSET @stream IDMP-MAXSIZE 7'],
  ['XGROUP DESTROY @stream g ; XGROUP CREATE @stream g 0', 'XGROUP CREATE @stream # 0 ; XGROUP DESTROY @stream #'],
  ['XGROUP SETID @stream 1 $', 'XGROUP CREATECONSUMER @stream 1 #'],

  // JSON. Every path names a small part of the document.
  each('JSON.GET JSON.TYPE JSON.RESP JSON.OBJKEYS JSON.OBJLEN', '_ @json .o'),
  each('JSON.SET JSON.MERGE JSON.NUMINCRBY', '_ @json .n #'),
  each('JSON.NUMMULTBY JSON.NUMPOWBY', 'JSON.SET @json .n 2 ; _ @json .n 2'),
  each('JSON.DEL JSON.FORGET JSON.CLEAR JSON.ARRPOP', 'JSON.SET @json .x [1] ; _ @json .x'),
  [
    'JSON.MGET @json @json2 .n',
    'JSON.MSET @json .n # @json2 .n #',
    'JSON.DEBUG MEMORY @json .n',
    'JSON.TOGGLE @json .b',
  ],
  ['JSON.STRAPPEND @json .s "x"', 'JSON.STRLEN @json .s', 'JSON.ARRLEN @json .a', 'JSON.ARRINDEX @json .a 1'],
  ['JSON.ARRAPPEND @json .a 1', 'JSON.ARRINSERT @json .a 0 1', 'JSON.SET @json .a [1,2] ; JSON.ARRTRIM @json .a 0 0'],

  // Arrays and vector sets.
  on('array', 'ARGET ARMGET ARLEN ARCOUNT ARNEXT ARINFO ARLASTITEMS ARINSERT'),
  each('ARSET ARMSET', '_ @array $half #'),
  each('ARGETRANGE ARSCAN', '_ @array 0 9'),
  ['AROP @array 0 9 SUM', 'ARGREP @array 0 9 EXACT 1', 'ARSEEK @array #', 'ARRING @ring $size #'],
  ['ARSET @array 5 1 ; ARDEL @array 5', 'ARSET @array 5 1 ; ARDELRANGE @array 5 6'],
  on('vectors', 'VCARD VDIM VEMB VGETATTR VINFO VISMEMBER VRANDMEMBER VLINKS'),
  ['VSIM @vectors ELE 1 COUNT 3 EF 10', 'VRANGE @vectors - + 5', 'VSETATTR @vectors 1 #'],
  ['VREM @vectors 0 ; VADD @vectors VALUES 3 1 2 3 0', 'VADD @vectors VALUES 3 1 2 3 0 ; VREM @vectors 0'],

  // Filters and sketches.
  on('bloom', 'BF.EXISTS BF.MEXISTS BF.CARD BF.INFO BF.DEBUG'),
  on('cuckoo', 'CF.EXISTS CF.MEXISTS CF.COUNT CF.INFO CF.DEBUG'),
  ['BF.ADD @bloom #', 'BF.MADD @bloom # -#', 'BF.INSERT @bloom ITEMS #', 'CF.ADD @cuckoo # ; CF.DEL @cuckoo #'],
  each('CF.ADD CF.ADDNX', '_ @cuckoo #'),
  each('CF.INSERT CF.INSERTNX', '_ @cuckoo ITEMS #'),
  ['BF.RESERVE @new 0.01 $size', 'CF.RESERVE @new $size', 'CMS.INITBYDIM @new $size 8', 'CMS.INITBYPROB @new 0.1 0.1'],
  ['BF.SCANDUMP @bloom 0 ; BF.LOADCHUNK @new $reply', 'CF.SCANDUMP @cuckoo 0 ; CF.LOADCHUNK @new $reply'],
  on('cms', 'CMS.INCRBY CMS.QUERY CMS.INFO'),
  on('topk', 'TOPK.ADD TOPK.INCRBY TOPK.QUERY TOPK.COUNT TOPK.LIST TOPK.INFO'),
  on('new', 'TOPK.RESERVE TDIGEST.CREATE TS.CREATE'),
  on('digest', 'TDIGEST.ADD TDIGEST.MIN TDIGEST.MAX TDIGEST.QUANTILE TDIGEST.CDF TDIGEST.INFO'),
  on('digest', 'TDIGEST.RANK TDIGEST.REVRANK TDIGEST.BYRANK TDIGEST.BYREVRANK'),
  ['TDIGEST.TRIMMED_MEAN @digest 0 1', 'TDIGEST.MERGE @new2 1 @digest', 'COPY @digest @new ; TDIGEST.RESET @new'],

  // Time series.
  on('series', 'TS.GET TS.INFO TS.RANGE TS.REVRANGE'),
  each('TS.NRANGE TS.NREVRANGE', '_ 2 @series @series2 5 9'),
  each('TS.INCRBY TS.DECRBY', '_ @series 1 TIMESTAMP #'),
  ['TS.READ @series $size', 'TS.ADD @series # 1', 'TS.ADD @series $half #', 'TS.MADD @series # 1 @series2 # 1'],
  ['TS.ALTER @series RETENTION 9#', 'TS.ADD @series 5 1 ; TS.DEL @series 5 5'],
  ['TS.CREATE @new2 ; TS.CREATERULE @series @new2 AGGREGATION sum 10 ; TS.DELETERULE @series @new2'],
  ['COPY @series @new ; TS.CREATE @new2 ; TS.CREATERULE @new @new2 AGGREGATION sum 10'],

  // Keys of any type.
  on('hash', 'TYPE TTL PTTL EXPIRETIME PEXPIRETIME OBJECT|ENCODING OBJECT|IDLETIME OBJECT|REFCOUNT MEMORY|USAGE'),
  on('string', 'TYPE EXISTS MEMORY|USAGE'),
  each('EXISTS TOUCH', '_ @hash @set2'),
  each('@hash @string', 'EXPIRE _ 9#'),
  ['PEXPIRE @list 9#', 'EXPIREAT @set 200#', 'PEXPIREAT @zset 200000#', 'EXPIRE @hash 9# ; PERSIST @hash'],
  each('RENAME RENAMENX', 'COPY @set @new ; _ @new @new2'),
  ['SELECT 1 ; DEL @new ; SELECT 0 ; COPY @set @new ; MOVE @new 1', 'OBJECT FREQ @new', 'WATCH @hash @set2'],
  ['KV.GET @siblings', 'DEL @siblings ; KV.SET @siblings "" #', 'KV.DEL @siblings ""', 'KV.WITH all HGET @hash 1'],

  // Scripts.
  each('EVAL EVAL_RO', "_ return(redis.call('HGET',KEYS[1],1)) 1 @hash"),
  each('EVALSHA EVALSHA_RO', "SCRIPT LOAD return(redis.call('HGET',KEYS[1],1)) ; _ $reply 1 @hash"),
  ['FCALL write 2 @hash @set2 HINCRBY @hash 1 1', 'FCALL_RO read 2 @hash @set2 HGET @hash 1'],
  ["EVAL redis.call('ZINCRBY',KEYS[1],1,6)return(redis.call('ZRANGE',KEYS[1],ARGV[1],ARGV[1])) 1 @zset $half"],

  // Commands without keys, for which the size is that of the database.
  on('', 'PING ECHO TIME INFO PUBLISH SPUBLISH DBSIZE RANDOMKEY SCAN CLUSTERSCAN'),
  ['KV.RANGE [doc:1 (doc:9 LIMIT 5', 'SELECT 2 ; MSET a 1 b 2 ; FLUSHDB', 'WAIT 0 0'],
  [
    'FT.SEARCH index @tag:{1}',
    'FT.SEARCH index word1',
    'FT.AGGREGATE index @tag:{1} LOAD *',
    'FT.MGET index doc:1 doc:2',
  ],
  ['FT.PROFILE index SEARCH QUERY word1', 'FT.INFO index', 'FT.EXPLAIN index word1', 'FT.EXPLAINCLI index word1'],
  ['TS.QUERYINDEX kind=heat', 'TS.QUERYLABELS LABELS', 'TS.MGET FILTER kind=heat'],
  each('TS.MRANGE TS.MREVRANGE', '_ - + FILTER kind=heat'),
];

const LINEAR = [
  on('string', 'GET DIGEST BITCOUNT'),
  on('hash', 'HGETALL HKEYS HVALS DUMP'),
  on('set', 'SMEMBERS FT.DICTDUMP'),
  ['BITOP OR @new2 @string @number', 'LRANGE @list 0 -1', 'ZRANGE @zset 0 -1', 'JSON.GET @json'],
  ['SORT @list LIMIT 0 5 STORE @new2', 'SORT_RO @list LIMIT 0 5', 'SINTER @set @set2', 'PFCOUNT @hll @hll2'],
  ['SUNION @set @few2', 'SUNIONSTORE @new @set @few2', 'ZUNION 2 @zset @few2', 'ZUNIONSTORE @new 2 @zset @few2'],
  ['BF.SCANDUMP @bloom 1', 'CF.SCANDUMP @cuckoo 1', 'CF.COMPACT @cuckoo'],
  ['CMS.INITBYDIM @new2 $size 8 ; CMS.MERGE @new2 1 @cms', 'COPY @set @new2'],
  // After UNLINK, Redis frees the elements in the background. The walk counts such work too.
  each('DEL UNLINK', 'COPY @set @new ; _ @new'),
  each('RESTORE RESTORE-ASKING', 'DUMP @set ; _ @new 0 $reply'),
  ['KEYS doc:1', 'FT.TAGVALS index tag', 'FT.SPELLCHECK index ward1', 'FT.HYBRID index SEARCH word1 VSIM @v x'],
];

function caseOf(text: string, isLinear: boolean): Case {
  const preparation = text.split(' ; ');
  const line = preparation.pop() as string;
  const [name = '', subcommand] = line.toLowerCase().split(' ');
  const entry = must(TABLE.get(name) ?? TABLE.get(`${name}|${subcommand}`), `${name} is a command`);
  return { text, line, entry, preparation, isLinear };
}

export const CASES: readonly Case[] = [
  ...CONSTANT.flat().map((text) => caseOf(text, false)),
  ...LINEAR.flat().map((text) => caseOf(text, true)),
];
