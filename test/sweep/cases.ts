/**
 * The cases of the sweep. `sweep.test.ts` fails if a variadic or collection command of the command table has none.
 *
 * A case is one or more commands, separated by ` ; `. With a size of N:
 *
 * | notation | meaning |
 * |---|---|
 * | `{a# b}` | these words N times, with `#` counting from 1; `{…}/2` gives N/2 times. They may be whole commands |
 * | `%` | N |
 * | `@name` | a word of `WORDS`; `@dump` is the reply of the last DUMP |
 * | `!` first | an error is a right reply too |
 *
 * The keys of `FIXTURES` have N elements when a case begins. The key `new` does not exist, and `one` is a short string.
 */

import { createHash } from 'node:crypto';

export const FIXTURES: Readonly<Record<string, string>> = {
  list: 'RPUSH @ {#}',
  set: 'SADD @ {#}',
  hash: 'HSET @ {# #}',
  volatile: 'HSETEX @ EX 90000 FIELDS % {# #}',
  zset: 'ZADD @ {# #}',
  geo: 'GEOADD @ {13.# 52.# #}',
  stream:
    'XGROUP CREATE @ group 0 MKSTREAM ; {XADD @ #-1 f v ;} XREADGROUP GROUP group reader COUNT % STREAMS @ > ; XGROUP CREATE @ idle 0',
};

const COUNT_ARGUMENTS = 'return #KEYS + #ARGV';

export const WORDS: Readonly<Record<string, string>> = {
  empty: '',
  count: COUNT_ARGUMENTS,
  sha: createHash('sha1').update(COUNT_ARGUMENTS).digest('hex'),
  library: `#!lua name=sweep
    redis.register_function{function_name='count', callback=function(k, a) return #k + #a end, flags={'no-writes'}}`,
  unpack: "return redis.call('RPUSH', 'new', unpack(ARGV))",
  echo: 'return ARGV',
  range: "return redis.call('LRANGE', KEYS[1], 0, -1)",
  push: "for i = 1, #ARGV do redis.call('RPUSH', KEYS[1], ARGV[i]) end",
  encode: 'return #cjson.decode(cjson.encode(ARGV)) + #cmsgpack.unpack(cmsgpack.pack(ARGV)) + #table.concat(ARGV)',
  sort: 'table.sort(ARGV) return #ARGV',
  nest: 'local t = {} for i = 1, #ARGV do t = {t} end return t',
  cycle: 'local t = {} t[1] = t return t',
  hoard: "for i = 1, 1e9 do pcall(redis.call, 'ZADD', KEYS[1], i, i) end",
  recurse: 'local function f(n) if n == 0 then return 0 end return 1 + f(n - 1) end return f(#ARGV)',
};

/** One case for each of these words in place of `$`. */
function each(words: string, ...templates: readonly string[]): string[] {
  return words.split(' ').flatMap((word) => templates.map((template) => template.replaceAll('$ ', `${word} `)));
}

const strings = [
  ...each('MSET MSETNX', '$ {k# v}', '$ {k# v}/2'),
  'MSETEX % {k# v} EX 9000',
  ...each('MGET EXISTS TOUCH WATCH', '$ {k#}', '$ {one}'),
  'KEYS *',
  'SCAN 0 COUNT %',
  'KV.RANGE - + LIMIT % WITHVALUES',
  ...each('DEL UNLINK', '$ {k#}', '$ {k#}/2'),
  ...each('AND OR XOR', 'BITOP $ new {one}'),
  'BITFIELD new {SET u8 # 1}',
  'BITFIELD_RO one {GET u8 #}',
  'PFADD new {#}',
  'PFADD new a ; PFCOUNT {new}',
  'PFADD new a ; PFMERGE new {new}',
];

const hashes = [
  ...each('HSET HMSET', '$ new {# v}', '$ hash {# v}'),
  'HMGET hash {#}',
  ...each('hash volatile', 'HDEL $ {#}', 'HSCAN $ 0 COUNT %', 'HGETALL $ ', 'HRANDFIELD $ % WITHVALUES'),
  ...each('HGET HSTRLEN HEXISTS', '$ hash 7'),
  ...each('HSETNX HINCRBY HINCRBYFLOAT', '$ hash 7 1'),
  ...each('HLEN HKEYS HVALS', '$ volatile'),
  'HRANDFIELD hash -% WITHVALUES',
  ...each('HEXPIRE HPEXPIRE', '$ hash 9000000 FIELDS % {#}'),
  ...each('HEXPIREAT HPEXPIREAT', '$ volatile 1 FIELDS % {#}'),
  ...each('HTTL HPTTL HEXPIRETIME HPEXPIRETIME HPERSIST HGETDEL', '$ volatile FIELDS % {#}'),
  'HGETEX hash EX 9000 FIELDS % {#}',
  'HSETEX hash PX 1 FIELDS % {# v} ; HLEN hash',
];

const lists = [
  'LLEN list',
  'LINDEX list -7',
  'LRANGE list 0 -1',
  'LPOS list % RANK 1 COUNT 0',
  'LSET list 7 x',
  'LINSERT list BEFORE 77 x',
  'RPUSH new {x} ; LPOS new x COUNT 0 ; LREM new 0 x',
  'LTRIM list 7 77',
  ...each('LPUSH RPUSH LPUSHX RPUSHX', '$ list {#}'),
  ...each('LPOP RPOP', '$ list %'),
  ...each('LMPOP', '$ 1 list LEFT COUNT %', '$ % {none#} LEFT'),
  'BLMPOP 0.01 1 list RIGHT COUNT %',
  'BLMPOP 0.01 % {none#} LEFT',
  ...each('BLPOP BRPOP', '$ {none#} 0.01', '$ {none#}/4 list 0.01', '$ {none} 0.01'),
  'LMOVE list new LEFT RIGHT ; BLMOVE list new LEFT RIGHT 1 ; RPOPLPUSH list new ; BRPOPLPUSH list new 1',
  ...each('SORT SORT_RO', '$ list DESC', '$ list LIMIT 0 1 {GET one}'),
  'SORT set ALPHA STORE new',
  'SORT_RO list BY none* GET none*',
];

const sets = [
  'SADD new {#}',
  'SADD set {x#}',
  'SREM set {#}',
  'SMISMEMBER set {#}',
  'SISMEMBER set 7 ; SCARD set ; SMEMBERS set ; SSCAN set 0 COUNT %',
  'SMOVE set new 7',
  'SPOP set %',
  'SRANDMEMBER set % ; SRANDMEMBER set -%',
  '! SRANDMEMBER set -9000000000',
  ...each('SINTER SUNION SDIFF', '$ set set', '$ set none', 'SADD new a ; $ {new}', '$ {none#}'),
  ...each('SINTERSTORE SUNIONSTORE SDIFFSTORE', '$ new set set', '$ new set', 'SADD new a ; $ new {new}'),
  'SINTERCARD 2 set set',
  'SADD new a ; SINTERCARD % {new}',
];

const sortedSets = [
  '{SADD s# # ;} SUNION {s#} ; SDIFF {s#} ; ZUNION % {s#} ; ZDIFF % {s#} ; DEL {s#}',
  'ZADD new {# #}',
  'ZADD zset {0 #}',
  'ZINCRBY zset 1 7',
  'ZREM zset {#}',
  'ZMSCORE zset {#}',
  ...each('ZSCORE ZRANK ZREVRANK', '$ zset %'),
  'ZCARD zset ; ZCOUNT zset 7 +inf ; ZLEXCOUNT zset - + ; ZSCAN zset 0 COUNT %',
  ...each('ZRANGE ZREVRANGE', '$ zset 0 -1 WITHSCORES'),
  'ZRANGEBYSCORE zset -inf +inf ; ZREVRANGEBYSCORE zset +inf -inf',
  'ZRANGEBYLEX zset - + ; ZREVRANGEBYLEX zset + -',
  'ZRANGESTORE new zset 0 -1',
  'ZRANDMEMBER zset % WITHSCORES ; ZRANDMEMBER zset -% WITHSCORES',
  'ZREMRANGEBYRANK zset 1 -2',
  'ZREMRANGEBYSCORE zset 7 +inf',
  'ZREMRANGEBYLEX zset - +',
  ...each('ZPOPMIN ZPOPMAX', '$ zset %'),
  ...each('ZMPOP', '$ 1 zset MIN COUNT %', '$ % {none#} MIN'),
  'BZMPOP 0.01 1 zset MAX COUNT %',
  'BZMPOP 0.01 % {none#} MAX',
  ...each('BZPOPMIN BZPOPMAX', '$ {none#} 0.01'),
  ...each('ZUNION ZINTER ZDIFF ZINTERCARD', '$ 2 zset set', 'ZADD new 1 a ; $ % {new}', '$ % {none#}'),
  ...each('ZUNIONSTORE ZINTERSTORE', '$ new 2 zset set', 'ZADD new 1 a ; $ new % {new} WEIGHTS {2}'),
  'ZDIFFSTORE new 2 zset none',
  'ZADD new 1 a ; ZDIFFSTORE new % {new}',
];

const json = [
  'JSON.MSET {k# . #} ; JSON.MGET {k#} .',
  'JSON.SET new . [] ; JSON.ARRAPPEND new . {#} ; JSON.ARRINSERT new . 1 {#} ; JSON.GET new {[#]} ; JSON.RESP new',
  'JSON.SET new . [0] ; JSON.MSET {new [0] #}',
];

const sketches = [
  'BF.INSERT new CAPACITY % ITEMS {#} ; BF.MADD new {a#} ; BF.MEXISTS new {#} ; DUMP new',
  'CF.INSERT new CAPACITY % ITEMS {#} ; CF.INSERTNX new ITEMS {a#} ; CF.MEXISTS new {#} ; CF.COMPACT new',
  'CMS.INITBYDIM new 20 2 ; CMS.INCRBY new {# 1} ; CMS.QUERY new {#} ; CMS.MERGE new % {new} WEIGHTS {0}',
  'TOPK.RESERVE new 100 ; TOPK.ADD new {#} ; TOPK.INCRBY new {# 2} ; TOPK.QUERY new {#} ; TOPK.COUNT new {#} ; TOPK.LIST new',
  'TDIGEST.CREATE new ; TDIGEST.ADD new {#} ; TDIGEST.QUANTILE new {0.#} ; TDIGEST.CDF new {#} ; TDIGEST.RANK new {#}',
  'TDIGEST.CREATE new ; TDIGEST.ADD new 1 2 ; TDIGEST.REVRANK new {#} ; TDIGEST.BYRANK new {#} ; TDIGEST.BYREVRANK new {#}',
  'TDIGEST.CREATE new ; TDIGEST.MERGE new % {new}',
];

const arrays = [
  'ARSET new 0 {#} ; ARMGET new {#} ; ARGETRANGE new 1 % ; ARSCAN new % 0 ; AROP new 0 % SUM ; ARDEL new {#}',
  'ARMSET new {#0 #} ; ARGREP new - + RE 7$ WITHVALUES ; DUMP new ; ARDELRANGE new {#0 #1}',
  'ARINSERT new {#} ; ARLASTITEMS new % ; ARRING new 50 {#}',
  '! ARGREP new - + {EXACT #}',
];

const vectorSets = [
  '! VADD new VALUES % {#} a ; VSIM new VALUES % {#} ; VEMB new a',
  '{VADD new VALUES 2 # 1000 # ;} VSIM new ELE 1 COUNT % WITHSCORES ; VRANGE new - + ; VRANDMEMBER new %',
];

const timeSeries = [
  ...['CREATE new', 'ADD new 1 1', 'INCRBY new 1', 'DECRBY new 1'].map((words) => `! TS.${words} LABELS {l# v}`),
  '! TS.CREATE new ; TS.ALTER new LABELS {l# v}',
  'TS.CREATE new ; TS.MADD {new # #} ; TS.RANGE new - + ; TS.REVRANGE new - + AGGREGATION twa 1 ; DUMP new ; TS.DEL new - +',
  'TS.ADD new 1 1 ; TS.RANGE new - + FILTER_BY_TS {#} ; TS.NRANGE 1 new - + FILTER_BY_TS {#}',
  '! TS.ADD new 1 1 ; TS.NREVRANGE % {new} - +',
  ...['QUERYINDEX', 'QUERYLABELS LABELS FILTER', 'MGET FILTER', 'MRANGE - + FILTER', 'MREVRANGE - + FILTER'].map(
    (words) => `! TS.${words} {l#=v}`,
  ),
];

const search = [
  ...['LOAD % {f#}', 'GROUPBY 0 {REDUCE COUNT 0 AS c#}', '{APPLY 1 AS a#}'].map(
    (steps) => `! FT.CREATE index SCHEMA f TAG ; FT.AGGREGATE index * ${steps}`,
  ),
  ...['INKEYS % {k#}', 'RETURN % {f#}', '{FILTER n 1 #}', 'PARAMS % {p# #}/2'].map(
    (options) => `! FT.CREATE numbers SCHEMA n NUMERIC ; FT.SEARCH numbers * ${options}`,
  ),
  ...each('FT.EXPLAIN FT.EXPLAINCLI', '! $ numbers * PARAMS % {p# #}/2'),
  ...each('FT.CREATE FT._CREATEIFNX', '! $ wide PREFIX 1 wide: SCHEMA {f# TAG}'),
  ...each('FT.ALTER FT._ALTERIFNX', '! $ wide SCHEMA ADD {g# TAG}'),
  '! FT.SYNUPDATE numbers group {w#}',
  '! FT.CREATE near SCHEMA v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2 ; FT.HYBRID near SEARCH * VSIM @v x PARAMS % {p# #}/2',
  '! FT.MGET numbers {k#}',
  '! FT.SPELLCHECK numbers * {TERMS EXCLUDE d#}/3',
  ...each('FT.DICTADD FT.DICTDEL', '$ dictionary {w#}'),
];

const geo = [
  'GEOADD new {13.# 52.# #}',
  ...each('GEOPOS GEOHASH', '$ geo {#}'),
  'GEODIST geo 1 %',
  'GEOSEARCH geo FROMMEMBER 1 BYRADIUS 500 km ASC WITHCOORD WITHDIST WITHHASH',
  'GEOSEARCHSTORE new geo FROMMEMBER 1 BYBOX 500 500 km',
  ...each('GEORADIUS GEORADIUS_RO', '$ geo 13 52 500 km COUNT % DESC'),
  'GEORADIUSBYMEMBER geo 1 500 km STOREDIST new',
  'GEORADIUSBYMEMBER_RO geo 1 500 km',
];

const streams = [
  'XADD new * {f# v} ; XADD new * {f# v} ; XRANGE new - + ; DUMP new',
  'XLEN stream ; XRANGE stream - + ; XREVRANGE stream + -',
  'XREAD STREAMS stream 0',
  'XREAD BLOCK 10 STREAMS {none#} {0}',
  'XREAD BLOCK 10 STREAMS {none#} {$}',
  'XREAD BLOCK 10 STREAMS {none#}/4 {0}/4',
  'XINFO STREAM stream FULL COUNT 0 ; XINFO GROUPS stream ; XINFO CONSUMERS stream group',
  'XPENDING stream group ; XPENDING stream group - + %',
  'XREADGROUP GROUP group reader STREAMS stream 0',
  'XREADGROUP GROUP idle reader STREAMS stream >',
  'XGROUP CREATE new group 0 MKSTREAM ; XREADGROUP GROUP group reader BLOCK 10 STREAMS {new} {>}',
  'XDEL stream {#-1}',
  'XDELEX stream DELREF IDS % {#-1}',
  'XACKDEL stream group ACKED IDS % {#-1}',
  'XACK stream group {#-1}',
  'XNACK stream group FAIL IDS % {#-1} ; XREADGROUP GROUP group other CLAIM 0 STREAMS stream >',
  'XCFGSET stream IDMP-MAXSIZE 7 ; XIDMPRECORD stream producer message 7-1',
  'DUMP stream',
  '! KV.XRESTORE stream @dump',
  'XCLAIM stream group other 0 {#-1}',
  'XAUTOCLAIM stream group other 0 0 COUNT %',
  ...each('KEEPREF DELREF ACKED', 'XTRIM stream MAXLEN 10 $ '),
  'XTRIM stream MINID %-0 DELREF',
  'XADD stream DELREF MAXLEN 10 * f v',
  'XSETID stream %-7 ; XGROUP SETID stream group 0 ; XGROUP CREATE stream third 0',
  'XGROUP CREATECONSUMER stream group other ; XGROUP DELCONSUMER stream group reader',
  'XGROUP DESTROY stream group',
];

const keys = [
  ...each(Object.keys(FIXTURES).join(' '), 'DUMP $ ', 'RESTORE new 0 @dump', 'MEMORY USAGE $ SAMPLES 0'),
  'OBJECT ENCODING zset ; TYPE zset ; DEBUG DIGEST-VALUE zset ; DEBUG OBJECT zset',
  'COPY stream new',
  'EXPIRE hash 9000 ; RENAME hash new',
  'RENAMENX zset new',
  'MOVE set 1 ; SELECT 1 ; DEL set',
  'SAVE',
];

const scripts = [
  ...each('EVAL EVAL_RO', '$ @count 0 {#}', '$ @count % {none#}'),
  ...each('EVALSHA EVALSHA_RO', 'SCRIPT LOAD @count ; $ @sha 0 {#}'),
  ...each('FCALL FCALL_RO', 'FUNCTION LOAD REPLACE @library ; $ count 0 {#} ; $ count % {one}'),
  'SCRIPT EXISTS {#}',
  ...each('@echo @encode @sort', 'EVAL $ 0 {#}'),
  'EVAL @range 1 list',
  'EVAL @push 1 new {#}',
  ...each('@unpack @nest @cycle @recurse', '! EVAL $ 0 {#}'),
];

const transactions = [
  'MULTI ; {INCR new ;} EXEC',
  'MULTI ; {SET k# v ;} EXEC',
  'MULTI ; {SET k# v ;}/4 EXEC',
  'MULTI ; {RPUSH new # ;}/4 EXEC',
  'MULTI ; {PING ;} EXEC',
  'WATCH {k#}/2 ; MULTI ; SET new v ; EXEC',
];

const server = [
  ...each('SUBSCRIBE', '$ {c#} ; UNSUBSCRIBE {c#}', '$ {c#} ; UNSUBSCRIBE', '$ {c#}'),
  'PSUBSCRIBE {c#*} ; PUNSUBSCRIBE {c#*}',
  'SSUBSCRIBE {c#} ; SUNSUBSCRIBE {c#}',
  ...each('NUMSUB SHARDNUMSUB', 'PUBSUB $ {c#}'),
  'CLIENT TRACKING ON BCAST {PREFIX p#:}',
  'CLIENT CAPA {c#}',
  '! HOTKEYS START METRICS 1 CPU SLOTS % {#} ; HOTKEYS STOP',
  'CLIENT TRACKING ON ; MGET {none#}/2',
  'CLIENT LIST ID {#}',
  'CLIENT KILL {ID 99999#}',
  'CONFIG GET {x#*}',
  '! CONFIG SET {x# v}',
  'INFO {x#}',
  ...each('RESET HISTOGRAM', 'LATENCY $ {get}'),
  ...each('INFO DOCS', 'COMMAND $ {x#}', 'COMMAND $ {get}'),
  ...each('GETKEYS GETKEYSANDFLAGS', 'COMMAND $ DEL {k#}'),
  'MIGRATE 127.0.0.1 @port @empty 0 60000 KEYS {none#}',
  ...each('LOAD LOADEX', '! MODULE $ none {x}'),
  '! KV.EXPLAIN HMGET hash {#}',
  'KV.WITH ALL SADD new {#}',
  '{KV.WITH ONE} GET one',
  '! {KV.EXPLAIN} GET one',
  '! KV.LINKREAD one {1}',
  '! KV.LINKWRITE one MERGE 1 0 {nonsense}',
  '! KV.REPAIR START {1}',
  '! KV.RESTORE SETUP none [] {json}',
  '! KV.LINK ADD other {h#:1}',
  ...each('PLAN APPLY', '! KV.REBALANCE $ {WEIGHT n# 1}'),
  '! KV.FORGETCENTRE DRYRUN {c#}',
  ...each('ADDSLOTS DELSLOTS ADDSLOTSRANGE DELSLOTSRANGE', '! CLUSTER $ {1 1}'),
  'ACL SETUSER wide {~k#} {&c#} ; ACL GETUSER wide ; ACL DELUSER wide',
  'ACL SETUSER wide {+get} ; ACL DELUSER {u#} wide',
  'ACL DRYRUN default DEL {k#}',
];

export const CASES: readonly string[] = [
  hashes,
  lists,
  sets,
  sortedSets,
  geo,
  json,
  sketches,
  arrays,
  vectorSets,
  search,
  timeSeries,
  streams,
  keys,
  scripts,
  server,
  strings,
  transactions,
].flat();
