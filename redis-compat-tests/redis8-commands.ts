/** The commands that redis8.ts sends: a fixed list, and random ones. No reply depends on the moment, apart from times. */

import type { SeededRandom } from '../test/crash/seeded-random.ts';

const HOUR_MS = 3_600_000;

/** A stream that begins here gives the same ids to XADD * on every server. */
const FUTURE_MS = 9_000_000_000_000;

const DESCRIBED =
  `increx xnack xcfgset xidmprecord xadd xtrim xreadgroup xdelex xackdel msetex zunion zinterstore hexpire httl hexpiretime
hpersist hgetdel hgetex hsetex client|setinfo waitaof cluster|myshardid`.split(/\s/);

const FIXED = `
XGROUP CREATE s g $ MKSTREAM
XINFO GROUPS s
XADD s 1-1 a 1
XADD s 2-1 a 2
XADD s 3-1 a 3
XADD s 4-1 a 4
XADD s 5-1 a 5
XINFO GROUPS s
XGROUP CREATE s middle 3-1
XGROUP CREATE s first 1-1
XGROUP CREATE s last $
XGROUP CREATE s beyond 99-1
XGROUP CREATE s known 2-1 ENTRIESREAD 2
XINFO GROUPS s
XREADGROUP GROUP middle c COUNT 1 STREAMS s >
XREADGROUP GROUP first c COUNT 1 STREAMS s >
XREADGROUP GROUP known c COUNT 1 STREAMS s >
XREADGROUP GROUP g c COUNT 2 STREAMS s >
XINFO GROUPS s
XDEL s 4-1
XINFO GROUPS s
XREADGROUP GROUP known c COUNT 1 STREAMS s >
XREADGROUP GROUP first c COUNT 3 STREAMS s >
XINFO GROUPS s
XADD s 6-1 a 6
XREADGROUP GROUP known c STREAMS s >
XINFO GROUPS s
XDEL s 1-1
XINFO GROUPS s
XTRIM s MAXLEN 1
XINFO GROUPS s
XTRIM s MAXLEN 0
XINFO GROUPS s
XADD s 7-1 a 7
XINFO GROUPS s
XSETID s 7-1 ENTRIESADDED 50
XINFO GROUPS s
DEL s
XADD s 1-1 a 1
XADD s 2-1 a 2
XGROUP CREATE s g 0 ENTRIESREAD 10000
XINFO GROUPS s
XGROUP SETID s g 1-1 ENTRIESREAD 10000
XINFO GROUPS s
XADD s 3-1 a 3
XADD s 4-1 a 4
XADD s 5-1 a 5
XGROUP SETID s g 0
XREADGROUP GROUP g c COUNT 1 STREAMS s >
XTRIM s MAXLEN 1
XINFO STREAM s FULL
MULTI
XNACK s g FATAL IDS 1 1-1
XREADGROUP GROUP g c CLAIM 100 BLOCK 0 STREAMS s >
XNACK s g SILENT IDS 1 5-1
XREADGROUP GROUP g c CLAIM 100000 STREAMS s >
XSETID s ${FUTURE_MS}-0
XADD s IDMP p i * a b
XADD s IDMP p i * a b
INCREX n BYINT 5 UBOUND 3 SATURATE EX 3600
INCREX n PERSIST
INCREX n PERSIST
INCREX f BYFLOAT 0.25
EXEC
EVAL return{redis.call('XADD','s','IDMP','p','i','*','a','b'),redis.call('XNACK','s','g','FAIL','IDS',1,'5-1')} 1 s
EVAL return{redis.call('INCREX','n'),redis.call('INCREX','f','BYFLOAT','0.5'),redis.call('XCFGSET','s','IDMP-MAXSIZE',7)} 3 n f s
EVAL return(redis.call('XREADGROUP','GROUP','g','c','CLAIM',0,'COUNT',1,'STREAMS','s','>')[1][2][1][4]) 1 s
WATCH s
XADD s IDMPAUTO p * a b c d
MULTI
EXEC
XADD s IDMPAUTO p * c d a b
XREAD CLAIM 1 STREAMS s 0
XDELEX none IDS 1 x
XDELEX n IDS 0 x
XACKDEL s none IDS 1 x
XDELEX s IDS 1 8-8 IDS 2 8-8 9-9
ZADD y 1 a inf b
ZADD z 5 a 7 c
SADD t a c
ZUNION 3 y z t WEIGHTS 2 3 0.5 AGGREGATE COUNT WITHSCORES
ZINTERSTORE z 3 y z t AGGREGATE COUNT
ZSCORE z a
WAITAOF 2 0 0
WAITAOF x 0 0
WAITAOF 0 -1 0
WAITAOF 0 0 -1
WAITAOF 0 0 x
HSETEX h FIELDS 1 f v EX 3600
HGETEX h FIELDS 1 f EX 7200
HEXPIRE h 100 NX XX FIELDS 1 f
HPEXPIRE h 100 FIELDS 2 a
XREADGROUP GROUP g first STREAMS s >
XREADGROUP GROUP g waiter BLOCK 20 STREAMS s >
XINFO CONSUMERS s g
MULTI
HSET h b 1 a 2 b 3
HSETNX h c 1
HINCRBY h a 0
HINCRBYFLOAT h a 0.5
HDEL h none a a b
HDEL h c
SET h 1
SET h 2 KEEPTTL
EXEC
MSET h 3 i 4 i 5
GETSET h 4
INCR h
APPEND h 0
SUNIONSTORE h t
SUNIONSTORE h t
ZRANGESTORE h y 0 -1
SORT t ALPHA STORE h
BITOP NOT h i
COPY t h REPLACE
RENAME i h
SINTERSTORE h none
`;

export function fixedCommands(): string[][] {
  const described = DESCRIBED.flatMap((name) => ['INFO', 'DOCS'].map((kind) => ['COMMAND', kind, name]));
  return described.concat(
    FIXED.trim()
      .split('\n')
      .map((line) => line.split(' ')),
  );
}

/** One or more commands. */
export function drawCommands(random: SeededRandom): string[][] {
  const kind = random.below(10);
  const commands = kind < 6 ? drawStream(random) : [kind < 8 ? drawCounter(random) : drawFields(random)];
  const [words = []] = commands;
  // Now and then an argument too few or too many.
  const odd = commands.length === 1 ? random.next() : 1;
  if (odd < 0.02 && !words.includes('STREAMS')) words.pop();
  else if (odd < 0.04 && !words.includes('STREAMS')) words.push(random.pick(['x', 'FORCE', 'ENX', 'FIELDS', 'NX']));
  return commands;
}

/** Some of the options, in any order. */
function someOf(random: SeededRandom, chance: number, options: readonly (readonly string[])[]): string[] {
  const chosen = options.filter(() => random.next() < chance).map((words) => ({ words, place: random.next() }));
  return chosen.sort((a, b) => a.place - b.place).flatMap(({ words }) => words);
}

function drawExpiry(random: SeededRandom): string[] {
  const hours = 1 + random.below(5);
  return random.pick([
    ['EX', String(hours * 3600)],
    ['EX', String(hours * 3600)],
    ['PX', String(hours * HOUR_MS)],
    ['EXAT', String(4_000_000_000 + hours)],
    ['PXAT', String(4_000_000_000_000 + hours)],
    [random.pick(['EXAT', 'PXAT']), '1'],
    [random.pick(['EX', 'PXAT']), random.pick(['-1', 'x', '9223372036854775807'])],
    ['PERSIST'],
  ]);
}

const INTEGERS = ['9223372036854775807', '-9223372036854775808', '9007199254740993', '1.5', 'x', ''];
const FLOATS = ['0.1', '-2.5', '1e30', '3', '-1e-5', '7.25', 'inf', '-inf', 'nan'];

function drawCounter(random: SeededRandom): string[] {
  const isFloat = random.next() < 0.3;
  const key = random.next() < 0.05 ? random.pick(['h0', 'n0', 'f0']) : `${isFloat ? 'f' : 'n'}${random.below(2)}`;
  const number = (): string =>
    isFloat ? random.pick(FLOATS) : random.next() < 0.15 ? random.pick(INTEGERS) : String(random.below(30) - 10);
  const options = [['LBOUND', number()], ['UBOUND', number()], ['SATURATE'], drawExpiry(random)];
  if (random.next() < 0.4) options.push(['ENX'], random.pick(options));
  const step = isFloat ? ['BYFLOAT', number()] : random.pick([[], ['BYINT', number()]]);
  if (random.next() < 0.7) return ['INCREX', key, ...step, ...someOf(random, 0.45, options)];
  return key === 'h0'
    ? ['TYPE', key]
    : random.pick([
        ['GET', key],
        ['PTTL', key],
        ['PTTL', key],
        ['SET', key, number()],
        ['DEL', key],
      ]);
}

function drawFields(random: SeededRandom): string[] {
  const key = random.next() < 0.04 ? 'n0' : `h${random.below(2)}`;
  const names = Array.from({ length: 1 + random.below(3) }, () => `f${random.below(4)}`);
  const count = random.next() < 0.9 ? String(names.length) : random.pick(['0', '1', '2', 'x']);
  const fields = ['FIELDS', count, ...names];
  const pairs = ['FIELDS', count, ...names.flatMap((name) => [name, String(random.below(9))])];
  const around = (words: string[], options: string[][]): string[] => [
    ...someOf(random, 0.3, options),
    ...words,
    ...someOf(random, 0.15, options),
  ];
  // GT and LT compare absolute times only: two equal relative ones differ by the moment.
  const [command, time] = random.pick<[string, string]>([
    ['HEXPIREAT', String(4_000_000_000 + random.below(5))],
    ['HPEXPIREAT', random.pick(['1', '-1', '4000000002000', '4000000002000'])],
  ]);
  return random.pick([
    () => ['HSETEX', key, ...around(pairs, [drawExpiry(random), [random.pick(['FNX', 'FXX', 'KEEPTTL'])]])],
    () => ['HSETEX', key, ...around(pairs, [drawExpiry(random)])],
    () => ['HGETEX', key, ...around(fields, [drawExpiry(random)])],
    () => [command, key, time, ...around(fields, [[random.pick(['NX', 'XX'])], [random.pick(['GT', 'LT'])]])],
    () => [random.pick(['HEXPIRE', 'HPEXPIRE']), key, '36000000', ...around(fields, [['NX'], ['XX']])],
    () => [random.pick(['HPTTL', 'HPTTL', 'HPERSIST', 'HGETDEL']), key, ...fields],
  ])();
}

const CONSUMERS = ['c0', 'c1', 'c2'];

function drawStream(random: SeededRandom): string[][] {
  const key = random.next() < 0.02 ? random.pick(['n0', 'none']) : `s${random.below(2)}`;
  const group = `g${random.below(2)}`;
  const consumer = random.pick(CONSUMERS);
  const id = (): string => `${FUTURE_MS}-${random.below(24)}`;
  const ids = Array.from({ length: 1 + random.below(4) }, id);
  const idBlock = ['IDS', random.next() < 0.95 ? String(ids.length) : random.pick(['0', '2', 'x']), ...ids];
  const idle = random.pick(['0', String(HOUR_MS / 2), String(HOUR_MS * 1.5)]);
  const producer = random.pick([['IDMP', `p${random.below(2)}`, `i${random.below(8)}`], ['IDMPAUTO', 'p0'], []]);
  const policy = random.pick([[], ['KEEPREF'], ['DELREF'], ['ACKED']]);
  const retries = ['RETRYCOUNT', random.pick(['0', '5', '-1', '9223372036854775807'])];
  const count = ['COUNT', String(1 + random.below(4))];
  const start = random.pick(['0', '0', '$', id()]);
  const read = someOf(random, 0.2, [['ENTRIESREAD', String(random.below(30))]]);
  // The other consumers are created by their first command.
  const consumers = (name: string): string[][] =>
    CONSUMERS.slice(0, 1).map((each) => ['XGROUP', 'CREATECONSUMER', key, name, each]);
  const add = (): string[] => {
    const trim = random.next() < 0.1 ? ['MAXLEN', String(random.below(12)), ...policy] : [];
    return ['XADD', key, 'NOMKSTREAM', ...producer, ...trim, '*', 'f', String(random.below(4))];
  };
  const nack = (): string[] => {
    const mode = random.pick(['SILENT', 'FAIL', 'FAIL', 'FATAL']);
    return ['XNACK', key, group, mode, ...idBlock, ...someOf(random, 0.2, [retries, ['FORCE']])];
  };
  const claim = (): string[] => {
    const options = someOf(random, 0.7, [count, ['CLAIM', idle]]).concat(someOf(random, 0.1, [['NOACK']]));
    return ['XREADGROUP', 'GROUP', group, consumer, ...options, 'STREAMS', key, random.pick(['>', '>', '>', '0'])];
  };
  if (random.next() < 0.012) {
    const created = ['g0', 'g1'].flatMap((name) => [
      ['XGROUP', 'CREATE', key, name, '0', 'MKSTREAM'],
      ...consumers(name),
    ]);
    return key.startsWith('s') ? [['DEL', key], ...created, ['XSETID', key, `${FUTURE_MS}-0`]] : [['DEL', key]];
  }
  if (random.next() < 0.01)
    return [['XGROUP', 'DESTROY', key, group], ['XGROUP', 'CREATE', key, group, start, ...read], ...consumers(group)];
  if (random.next() < 0.01) return [['XGROUP', 'DELCONSUMER', key, group, consumer], ...consumers(group)];
  const aged = ['IDLE', String(HOUR_MS * (1 + random.below(2)))];
  const draws = [add, add, add, add, add, nack, nack, nack, claim, claim, claim, claim].concat([
    () => ['XCLAIM', key, group, consumer, idle, ...ids, ...someOf(random, 0.4, [aged, retries, ['JUSTID']])],
    () => ['XAUTOCLAIM', key, group, consumer, idle, '0', ...count, ...someOf(random, 0.4, [['JUSTID']])],
    () =>
      random.pick([
        ['XACK', key, group, ...ids],
        ['XDEL', key, id()],
        ['XGROUP', 'SETID', key, group, start, ...read],
      ]),
    () =>
      random
        .pick([
          ['XDELEX', key],
          ['XACKDEL', key, group],
        ])
        .concat(policy, idBlock),
    () => [
      'XPENDING',
      key,
      group,
      ...random.pick([[], ['-', '+', '9'], ['IDLE', idle, '-', '+', '9'], ['-', '+', '9', consumer]]),
    ],
    () => [
      'XINFO',
      ...random.pick([
        ['GROUPS', key],
        ['GROUPS', key],
        ['STREAM', key],
        ['CONSUMERS', key, group],
        ['STREAM', key, 'FULL', 'COUNT', '2'],
      ]),
    ],
    () =>
      random.pick([
        [
          'XCFGSET',
          key,
          ...someOf(random, 0.5, [
            ['IDMP-MAXSIZE', random.pick(['0', '3', '3', '100'])],
            ['IDMP-DURATION', random.pick(['100', '100', '5', 'x'])],
          ]),
        ],
        ['XIDMPRECORD', key, random.pick(['p0', 'p1', '']), `i${random.below(8)}`, id()],
        ['XTRIM', key, 'MINID', id(), ...policy],
      ]),
  ]);
  return [random.pick(draws)()];
}
