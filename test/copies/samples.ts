/** The commands that fill a server with every type and every kind of metadata. */

import type { rowType } from '../../src/keyspace/rows/head.ts';
import type { Line } from './session.ts';

export const DATABASES = [0, 3];

const LATER_MS = Date.now() + 86_400_000;

const times = (count: number, text: (i: number) => string): string[] =>
  Array.from({ length: count }, (_, i) => text(i + 1));
const many = (text: (i: number) => string, count = 300): string => times(count, text).join(' ');

/** In the commands, `%` stands for the key. */
interface Sample {
  readonly create: readonly string[];
  /** Makes a collection too large for one record, so that both layouts are copied. */
  readonly grow: readonly string[];
}

const STRING: Sample = { create: ['SET % \0\xff\r\n'], grow: [`APPEND % ${'long'.repeat(1000)}`] };
const HASH: Sample = { create: ['HSET % a 1 b \xff'], grow: [`HSET % ${many((i) => `field${i} ${i}`)}`] };
const SET: Sample = { create: ['SADD % 1 2'], grow: [`SADD % ${many((i) => `member${i}`)}`] };
const SORTED_SET: Sample = {
  create: ['ZADD % 0.1 a -inf b 1e300 c'],
  grow: [`ZADD % ${many((i) => `${i / 7} m${i}`)}`],
};
const JSON_SAMPLE: Sample = {
  create: ['JSON.SET % $ {"z":1.0,"a":[null,"x",9007199254740993]}'],
  grow: [`JSON.ARRAPPEND % $.a ${many((i) => `${i}.1`)}`],
};

/** A new stored type does not compile until it has an entry here, and fails the test until observe.ts can read it. */
export const SAMPLES: Record<keyof typeof rowType, Sample> = {
  DELETED: { create: ['SET % gone', 'DEL %'], grow: [] },
  STRING,
  PIECED_STRING: { create: ['SETRANGE % 1200000 end'], grow: ['SETRANGE % 70000 middle'] },
  HASH: { ...HASH, create: [...HASH.create, `HPEXPIREAT % ${LATER_MS} FIELDS 1 a`] },
  LIST: { create: ['RPUSH % b 7', 'LPUSH % a'], grow: [`LPUSH % ${many((i) => `item${i}`)}`] },
  SET,
  SORTED_SET,
  STREAM: {
    create: [
      ...times(4, (i) => `XADD % ${i}-1 n ${i}`),
      'XGROUP CREATE % workers 0',
      'XGROUP CREATE % idle $ ENTRIESREAD 4',
      'XGROUP CREATECONSUMER % workers bob',
      'XREADGROUP GROUP workers ann COUNT 3 STREAMS % >',
      'XCLAIM % workers eve 0 1-1 RETRYCOUNT 5',
      'XNACK % workers FAIL IDS 1 3-1',
      'XDEL % 2-1',
      'XCFGSET % IDMP-DURATION 86400 IDMP-MAXSIZE 50',
      'XADD % IDMP producer first * n 5',
    ],
    // More than a mebibyte is imported in parts.
    grow: times(12, (i) => `XADD % * n ${String(i % 10).repeat(100_000)}`),
  },
  JSON: JSON_SAMPLE,
  VECTOR_SET: {
    create: ['VADD % REDUCE 2 VALUES 3 1 2 3 a SETATTR {"year":1} M 8'],
    grow: times(40, (i) => `VADD % REDUCE 2 VALUES 3 ${i} -1 ${i % 7} element${i} M 8`),
  },
  BLOOM: { create: ['BF.RESERVE % 0.001 20 EXPANSION 3', 'BF.ADD % a'], grow: [`BF.MADD % ${many(String)}`] },
  CUCKOO: {
    create: ['CF.RESERVE % 64 BUCKETSIZE 4 MAXITERATIONS 9 EXPANSION 2', 'CF.INSERT % ITEMS a a b', 'CF.DEL % b'],
    grow: [`CF.INSERT % ITEMS ${many(String, 1000)}`],
  },
  COUNT_MIN: {
    create: ['CMS.INITBYDIM % 200 3', 'CMS.INCRBY % a 5'],
    grow: [`CMS.INCRBY % ${many((i) => `${i} ${i}`)}`],
  },
  TOP_K: { create: ['TOPK.RESERVE % 3 50 4 0.8', 'TOPK.ADD % a a b'], grow: [`TOPK.ADD % ${many((i) => `${i % 9}`)}`] },
  T_DIGEST: {
    create: ['TDIGEST.CREATE % COMPRESSION 50', 'TDIGEST.ADD % 1 2.5'],
    grow: [`TDIGEST.ADD % ${many(String, 1000)}`],
  },
  TIME_SERIES: {
    create: [
      'TS.CREATE % RETENTION 900000 ENCODING UNCOMPRESSED CHUNK_SIZE 128 DUPLICATE_POLICY LAST IGNORE 1 0.5 LABELS kind heat',
      'TS.CREATE %:average',
      'TS.CREATERULE % %:average AGGREGATION avg 100 3',
      'TS.MADD % 10 1.5 % 120 2 % 130 4',
    ],
    grow: [`TS.MADD ${many((i) => `% ${200 + 10 * i} ${i / 4}`)}`],
  },
  ARRAY: { create: ['ARINSERT % a b', 'ARSET % 5000000000 far'], grow: [`ARSET % 100 ${many((i) => `seat${i}`)}`] },
  LINKED_ABSENT: { create: ['SADD % a', 'DEL %'], grow: [] },
  LINKED_STRING: { create: ['INCRBY % 5'], grow: ['DECRBY % 7'] },
  LINKED_HASH: HASH,
  LINKED_SET: SET,
  LINKED_SORTED_SET: SORTED_SET,
  LINKED_JSON: JSON_SAMPLE,
};

function forEachType(name: string, commands: (sample: Sample) => readonly string[]): string[] {
  return Object.entries(SAMPLES).flatMap(([type, sample]) =>
    commands(sample).map((line) => line.replaceAll('%', `${type}:${name}`)),
  );
}

export const SIBLINGS_POLICY = 'KV.POLICY SET cart: CONFLICT siblings';

export function library(name: string): Line {
  return [
    'FUNCTION',
    'LOAD',
    `#!lua name=${name}\nredis.register_function{function_name='${name}', callback=function() return 1 end, flags={'no-writes'}}`,
  ];
}

export const SCRIPT = 'return(1)';

const INDEXES: readonly Line[] = [
  'FT.CREATE bikes PREFIX 1 bike: FILTER @price<100 LANGUAGE german LANGUAGE_FIELD tongue SCORE 0.5 SCORE_FIELD rank PAYLOAD_FIELD load ' +
    'NOHL STOPWORDS 1 red SCHEMA about TEXT WEIGHT 2 NOSTEM WITHSUFFIXTRIE price NUMERIC SORTABLE place GEO ' +
    'shape VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 8',
  'FT.ALTER bikes SCHEMA ADD kind TAG SEPARATOR ; CASESENSITIVE INDEXEMPTY INDEXMISSING',
  'FT.ALIASADD cycles bikes',
  'FT.SYNUPDATE bikes speed fast quick',
  'FT.CREATE documents ON JSON PREFIX 1 JSON: SCHEMA $.z AS z NUMERIC',
  'FT.CREATE sounds PREFIX 1 bike: SCHEMA owner TEXT PHONETIC dm:en',
  'FT.DICTADD slang fixie',
  'HSET bike:1 about fast price 5 kind Road;City place 13.4,52.5 shape aaaabbbb owner John',
  'FT.CREATE recent PREFIX 1 bike: TEMPORARY 86400 SKIPINITIALSCAN SCHEMA price NUMERIC',
  'HSET bike:2 about slow price 7 shape aaabbbbb owner Ann',
  'FT.ALTER recent SKIPINITIALSCAN SCHEMA ADD owner TAG',
  'HSET bike:3 about fast price 500 owner Ann',
];

export function everything(isCluster: boolean): Line[] {
  const expire = `PEXPIREAT % ${LATER_MS}`;
  return [
    SIBLINGS_POLICY,
    'KV.POLICY SET LINKED_ CONFLICT crdt',
    'KV.POLICY SET cache: EVICTABLE',
    ['KV.POLICY', 'SET', '', 'ORDERED', 'CHANGES'],
    ...(isCluster ? ['KV.POLICY SET session: LEVEL one R 2 W 3 TTL 60000'] : []),
    ['ACL', 'SETUSER', 'reader', 'on', '>secret', '%R~bike:*', '&news', '+@read', '(~cart:* +set)'],
    library('one'),
    `SCRIPT LOAD ${SCRIPT}`,
    ...INDEXES,
    ...['cart:1', 'cart:2'].flatMap((key) => ['apples', 'pears', 'figs'].map((fruit) => ['KV.SET', key, '', fruit])),
    expire.replace('%', 'cart:2'),
    'PFADD visitors a b c',
    'SET \0\xff{odd} name',
    ['SET', '', ''],
    'XGROUP CREATE empty workers $ MKSTREAM',
    ...forEachType('small', ({ create }) => create),
    'SELECT 3',
    ...forEachType('large', ({ create, grow }) => [...create, ...grow, expire]),
  ];
}

/** Changes keys of every type, for a copy that follows its source. Some keep their content, and change only in metadata. */
export const CHANGES: readonly Line[] = [
  ...forEachType('small', ({ grow }) => grow),
  'SELECT 3',
  'TS.DELETERULE TIME_SERIES:large TIME_SERIES:large:average',
  'XCFGSET STREAM:large IDMP-MAXSIZE 60',
  'HPERSIST HASH:large FIELDS 1 a',
  'PERSIST SET:large',
];

/** Changes large keys of every type once more, after `CHANGES`, and makes new ones. */
export const LATER_CHANGES: readonly Line[] = [
  library('two'),
  'SELECT 3',
  ...forEachType('later', ({ create, grow }) => [...create, ...grow]),
  'APPEND STRING:large more',
  'SETRANGE PIECED_STRING:large 5 start',
  `HPEXPIREAT HASH:large ${LATER_MS} FIELDS 1 b`,
  'LPOP LIST:large',
  'SREM SET:large member1',
  'ZINCRBY SORTED_SET:large 1 a',
  'XACK STREAM:large workers 1-1',
  'XGROUP SETID STREAM:large idle 1-1 ENTRIESREAD 1',
  'JSON.NUMINCRBY JSON:large $.z 1',
  'VSETATTR VECTOR_SET:large element1 {}',
  'BF.ADD BLOOM:large absent',
  'CF.DEL CUCKOO:large a',
  'CMS.INCRBY COUNT_MIN:large a 1',
  'TOPK.ADD TOP_K:large a',
  'TDIGEST.ADD T_DIGEST:large 7',
  'TS.CREATERULE TIME_SERIES:large TIME_SERIES:large:average AGGREGATION max 100',
  'TS.ADD TIME_SERIES:large 9000 1',
  'ARINSERT ARRAY:large c',
  'INCR LINKED_STRING:large',
  'HDEL LINKED_HASH:large field1',
  'SADD LINKED_SET:large new',
  'ZREM LINKED_SORTED_SET:large m1',
];
