/**
 * A heavy call of each command that can touch many elements or keys. The notation is that of ../cost/cases.ts. Words in
 * brackets are repeated until the command has some thousand words, with `%` counting from 1. `@keys:%` are small keys.
 */

function each(words: string, template: string): string[] {
  return words.split(' ').map((word) => template.replace('_', word));
}

export const HEAVY_CASES: readonly string[] = [
  // Strings and bits.
  each('GET GETDEL DIGEST BITCOUNT DUMP DELEX', '_ @string'),
  ['SET @new $long', 'SET @string 1 GET', 'GETSET @string 1', 'GETEX @string EX 900', 'APPEND @string $long'],
  ['SETRANGE @string 1 $long', 'GETRANGE @string 0 -1', 'SUBSTR @string 0 -1', 'DELEX @string IFDNE 0123456789abcdef'],
  [
    'BITPOS @zeros 1',
    'BITOP OR @new @string @string2',
    'BITFIELD @string [INCRBY u8 #% 1]',
    'BITFIELD_RO @string [GET u8 #%]',
  ],
  ['MGET [@keys:%]', 'MSET [@keys:% v]', 'MSETNX [@new:% v]', 'MSETEX $count [@keys:% v] EX 900'],
  ['PFADD @hll [e%]', 'PFMERGE @hll [@new:%]', 'PFCOUNT [@new:%]'],

  // Hashes.
  each('HGETALL HKEYS HVALS DUMP', '_ @hash'),
  each('HSET HMSET', '_ @hash [f% v]'),
  each('HMGET HDEL', '_ @hash [%]'),
  ['HSCAN @hash 0 COUNT $size', 'HRANDFIELD @hash $half WITHVALUES', 'HRANDFIELD @hash -$half'],
  each('HEXPIRE HPEXPIRE', '_ @hash 900000 FIELDS $count [%]'),
  ['HEXPIREAT @hash 4000000000 FIELDS $count [%]', 'HPEXPIREAT @hash 4000000000000 FIELDS $count [%]'],
  each('HTTL HPTTL HEXPIRETIME HPEXPIRETIME HPERSIST HGETDEL', '_ @volatile FIELDS $count [%]'),
  ['HGETEX @hash EX 900 FIELDS $count [%]', 'HSETEX @hash EX 900 FIELDS $count [% v]'],

  // Lists.
  each('LPUSH RPUSH LPUSHX RPUSHX', '_ @list [%]'),
  each('LPOP RPOP', '_ @list $half'),
  [
    'LRANGE @list 0 -1',
    'LINSERT @list BEFORE $size x',
    'LREM @list 0 $half',
    'LTRIM @list $half -1',
    'LPOS @list $size',
  ],
  ['LMPOP 1 @list LEFT COUNT $half', 'BLMPOP 1 1 @list RIGHT COUNT $half', 'LMPOP $count [@new:%] LEFT'],
  each('BLPOP BRPOP', '_ [@new:%] 0.01'),

  // Sets.
  ['SADD @set [e%]', 'SREM @set [%]', 'SMISMEMBER @set [%]', 'SMEMBERS @set', 'SSCAN @set 0 COUNT $size'],
  ['SPOP @set $half', 'SRANDMEMBER @set $half', 'SINTERCARD 2 @set @set2', 'SUNION [@new:%]'],
  each('SINTER SUNION SDIFF', '_ @set @set2'),
  each('SINTERSTORE SUNIONSTORE SDIFFSTORE', '_ @new @set @set2'),
  ['FT.DICTADD @set [e%]', 'FT.DICTDEL @set [%]', 'FT.DICTDUMP @set'],

  // Sorted sets and positions.
  [
    'ZADD @zset [-% %]',
    'ZREM @zset [%]',
    'ZMSCORE @zset [%]',
    'ZRANGESTORE @new2 @zset 0 -1',
    'ZSCAN @zset 0 COUNT $size',
  ],
  each('ZRANGE ZREVRANGE', '_ @zset 0 -1'),
  [
    'ZRANGEBYSCORE @zset -inf +inf',
    'ZREVRANGEBYSCORE @zset +inf -inf',
    'ZRANGEBYLEX @words - +',
    'ZREVRANGEBYLEX @words + -',
  ],
  ['ZREMRANGEBYRANK @zset 0 $half', 'ZREMRANGEBYSCORE @zset 0 $half', 'ZREMRANGEBYLEX @words - (5'],
  each('ZPOPMIN ZPOPMAX ZRANDMEMBER', '_ @zset $half'),
  ['ZMPOP 1 @zset MIN COUNT $half', 'BZMPOP 1 1 @zset MAX COUNT $half'],
  each('ZUNION ZINTER ZDIFF ZINTERCARD', '_ 2 @zset @zset2'),
  each('ZUNIONSTORE ZINTERSTORE ZDIFFSTORE', '_ @new 2 @zset @zset2'),
  ['GEOADD @geo [1 1 e%]', 'GEOPOS @geo [%]', 'GEOHASH @geo [%]', 'GEOSEARCH @geo FROMMEMBER 1 BYRADIUS 20000 km ASC'],
  ['GEOSEARCHSTORE @new2 @geo FROMMEMBER 1 BYRADIUS 20000 km'],
  each('GEORADIUS GEORADIUS_RO', '_ @geo 1 1 20000 km'),
  each('GEORADIUSBYMEMBER GEORADIUSBYMEMBER_RO', '_ @geo 1 20000 km'),

  // Streams. All entries of `@stream` are pending.
  ['XADD @log MAXLEN $half * f v', 'XTRIM @log MINID $half', 'XTRIM @stream MAXLEN $half DELREF', 'XRANGE @log - +'],
  ['XREVRANGE @log + -', 'XREAD STREAMS @log 0', 'XDEL @log [%]', 'XDELEX @stream DELREF IDS $count [%]'],
  ['XGROUP CREATE @log g 0 ; XREADGROUP GROUP g c STREAMS @log >', 'XREADGROUP GROUP 1 1 STREAMS @stream 0'],
  ['XACK @stream 1 [%]', 'XACKDEL @stream 1 IDS $count [%]', 'XNACK @stream 1 FAIL IDS $count [%]'],
  ['XCLAIM @stream 1 2 0 [%]', 'XAUTOCLAIM @stream 1 2 0 0 COUNT $size', 'XPENDING @stream 1 - + $size'],
  ['XGROUP DESTROY @stream 1', 'XGROUP DELCONSUMER @stream 1 1', 'XINFO STREAM @stream FULL COUNT 0'],

  // Arrays and vector sets.
  ['ARSET @array 5 [v]', 'ARMSET @array [% v]', 'ARINSERT @array [v]', 'ARRING @ring $half v', 'ARDEL @array [%]'],
  ['ARDELRANGE @array 0 $half', 'ARMGET @array [%]', 'ARLASTITEMS @array $size', 'AROP @array 0 $size SUM'],
  each('ARGETRANGE ARSCAN', '_ @array 0 $size'),
  [
    'ARGREP @array 0 $size MATCH 1',
    'VSIM @vectors ELE 1 COUNT 1000 TRUTH',
    'VRANGE @vectors - + -1',
    'VRANDMEMBER @vectors $half',
  ],

  // Filters, sketches and time series.
  ['BF.MADD @bloom [e%]', 'BF.INSERT @bloom ITEMS [e%]', 'BF.MEXISTS @bloom [%]', 'BF.SCANDUMP @bloom 1'],
  each('CF.INSERT CF.INSERTNX', '_ @cuckoo ITEMS [e%]'),
  ['CF.MEXISTS @cuckoo [%]', 'CF.SCANDUMP @cuckoo 1', 'CF.COMPACT @cuckoo'],
  ['CMS.INCRBY @cms [% 1]', 'CMS.QUERY @cms [%]', 'CMS.INITBYDIM @new $size 8 ; CMS.MERGE @new 2 @cms @cms2'],
  ['TOPK.ADD @topk [e%]', 'TOPK.INCRBY @topk [e% 2]', 'TOPK.QUERY @topk [%]', 'TOPK.COUNT @topk [%]'],
  ['TDIGEST.ADD @digest [%]', 'TDIGEST.MERGE @new 2 @digest @digest2'],
  [
    'TS.MADD [@series % 1]',
    'TS.DEL @series 0 $half',
    'TS.RANGE @series - +',
    'TS.REVRANGE @series - +',
    'TS.READ @series 0',
  ],
  each('TS.NRANGE TS.NREVRANGE', '_ 2 @series @series2 - +'),

  // Keys of any type.
  [
    'SORT @list DESC STORE @new2',
    'SORT_RO @list ALPHA',
    'SORT @list BY @keys:* LIMIT 0 1',
    'MEMORY USAGE @hash SAMPLES 0',
  ],
  each('DEL UNLINK EXISTS TOUCH WATCH', '_ [@keys:%]'),
  each('@zset @stream @string', 'COPY _ @new2'),
  ['DEL @zset', 'SET @hash 1', 'RENAME @zset @new2', 'RENAMENX @string @new2', 'MOVE @set 1', 'EXPIRE @hash 900'],
  each('RESTORE RESTORE-ASKING', 'DUMP @zset ; _ @new 0 $reply'),
  ['KEYS *', 'SCAN 0 COUNT $size', 'CLUSTERSCAN 0 COUNT $size', 'KV.RANGE [doc: (doc; LIMIT $size', 'FLUSHDB'],

  // Indexes.
  ['FT.SEARCH index * LIMIT 0 10000', 'FT.AGGREGATE index * LOAD 1 @n SORTBY 1 @n', 'FT.TAGVALS index tag'],
  ['FT.PROFILE index SEARCH QUERY * LIMIT 0 10000', 'FT.SPELLCHECK index ward1 DISTANCE 4'],
  ['FT.HYBRID index SEARCH * VSIM @v x LIMIT 0 1000', 'FT.SUGGET @suggestions 1 FUZZY MAX $size'],
].flat();

/** Why the other commands need no case. Those whose complexity in the command table is O(1) or O(log N) need no reason. */
export const NOT_HEAVY: readonly { readonly names: RegExp; readonly why: string }[] = [
  {
    names: /^json\./,
    why: 'A document is one value, which every command parses. docs/limits.md has the time that this takes.',
  },
  { names: /^(?:lcs|ft\.mget)$/, why: 'They refuse large input.' },
  {
    names: /^(?:exec|(?:eval|evalsha|fcall)(?:_ro)?)$/,
    why: 'Every case also runs in MULTI and in a script.',
  },
  {
    names:
      /^(?:[bc]f\.(?:add|addnx|exists|count|del|loadchunk)|ts\.(?:add|incrby|decrby|createrule|deleterule|info)|randomkey)$/,
    why: 'They use a few elements, or one chunk.',
  },
  {
    names: /^(?:topk\.list|tdigest\.\w+|xinfo\|(?:groups|consumers))$/,
    why: 'They read the head of their key, or one element for each group or consumer.',
  },
  {
    names: /^ts\.(?:queryindex|querylabels|mget|mrange|mrevrange)$/,
    why: 'They read each series with a command of its own, which has a case.',
  },
  {
    names:
      /^(?:ft\.(?:_?create\w*|_?alter\w*|_?drop\w*|_list|syndump)|kv\.delprefix\|start|function\|\w+|cluster\|[\w-]+)$/,
    why: 'They read or change a definition, or leave the work on keys to a background job.',
  },
  {
    names: /^kv\.(?:xrestore|vrestore|linkread|linkwrite|followerread)$/,
    why: 'Their callers send or ask for one part at a time. background.test.ts runs them.',
  },
];
