/** Seeded requests that are legal but expensive: JSON documents and paths, queries, aggregations, and classic commands. */

import type { Random } from '../../src/env/env.ts';

export type Command = readonly string[];

export interface Case {
  readonly name: string;
  /** These are measured too. */
  readonly setup: readonly Command[];
  readonly command: Command;
  /** The manual says that it delays other clients, so the server only has to survive it. */
  readonly mayBlock?: boolean;
}

const repeat = <T>(count: number, item: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => item(i));
const array = (count: number, item: (i: number) => string): string => `[${repeat(count, item).join(',')}]`;
const word = (i: number): string => `w${(i * 7919).toString(36)}x`;

/** Each shape makes the member `a` of a document, of about `n` values. */
const SHAPES: Readonly<Record<string, (n: number) => string>> = {
  objects: (n) => array(n, () => '{}'),
  zeros: (n) => array(n, () => '0'),
  floats: (n) => array(n >> 1, (i) => `${i}.25`),
  records: (n) => array(n >> 3, (i) => `{"id":${i},"s":"${word(i)}","t":[1,2]}`),
  members: (n) => `{${repeat(n >> 1, (i) => `"k${i}":1`).join(',')}}`,
  nested: (n) => array(Math.ceil(n / 200), () => `${'['.repeat(100)}"x"${']'.repeat(100)}`),
  text: (n) => `["${'a'.repeat(7 * n)}"]`,
  escapes: (n) => `["${'\\n\\u20ac'.repeat(n)}"]`,
};

const PATHS = [
  '$',
  '$.a',
  '$..*',
  '$..*..*',
  '$..*..*..*',
  '$.a[*]',
  '$.a[-1]',
  '$.a[::-1]',
  '$..id',
  `$[${repeat(2000, () => '"a"').join(',')}]`,
  `$.a[${repeat(5000, () => '0').join(',')}]`,
  `$..[${repeat(500, () => '*').join(',')}]`,
  '$.a[?($.b == $.c)]',
  '$.b[?($.a == $.a)]',
  '$.b[?($.a[0] <= $.a[0])]',
  '$.a[?(@ == $.a[*])]',
  '$..[?(@..* == $..*)]',
  '$..[?(@.id > 5 && @.s =~ "^w.*x$")]',
  '$.a[?(@ =~ "(a|aa)+(a*)*b")]',
  `$.a[?(@ =~ "${'a{1000}'.repeat(100)}b")]`,
  '$.a[?(@.s =~ @.s)]',
  `$.a[?(${repeat(3000, (i) => `@.id == ${i}`).join(' || ')})]`,
];

/** `@` stands for the path. */
const JSON_COMMANDS: readonly Command[] = [
  ['JSON.GET', 'doc', '@'],
  ['JSON.GET', 'doc', 'INDENT', ' '.repeat(40), 'NEWLINE', '\n', '@'],
  ['JSON.GET', 'doc', ...repeat(20, () => '@'), '$.b'],
  ['JSON.MGET', 'doc', 'doc', 'doc', '@'],
  ...['TYPE', 'RESP', 'OBJKEYS', 'STRLEN', 'ARRLEN', 'DEL', 'CLEAR', 'TOGGLE'].map((name) => [
    `JSON.${name}`,
    'doc',
    '@',
  ]),
  ['JSON.DEBUG', 'MEMORY', 'doc', '@'],
  ['JSON.ARRINDEX', 'doc', '@', '7'],
  ['JSON.ARRPOP', 'doc', '@', '0'],
  ['JSON.ARRINSERT', 'doc', '@', '0', '{}'],
  ['JSON.ARRTRIM', 'doc', '@', '1', '-1'],
  ['JSON.NUMINCRBY', 'doc', '@', '1.5'],
  ['JSON.STRAPPEND', 'doc', '@', '"abc"'],
  ['JSON.SET', 'doc', '@', array(1000, () => '{}')],
  ['JSON.MERGE', 'doc', '@', '{"x":{"y":1}}'],
];

const QUERIES = [
  '*',
  'common',
  repeat(1000, (i) => `%%%${word(i)}%%%`).join('|'),
  repeat(1000, (i) => `*${word(i)}*`).join('|'),
  repeat(300, (i) => `w'*${'?*'.repeat(20)}${i}z'`).join('|'),
  `w'*${'a'.repeat(1000)}b'`,
  `"${repeat(500, () => 'common').join(' ')}"`,
  `(${repeat(200, () => 'w*').join(' ')}) => { $slop: 1; }`.replaceAll('w*', 'w1*'),
  repeat(1000, (i) => `~${word(i)}`).join(' '),
  repeat(1000, (i) => `-${word(i)}`).join(' '),
  `@g:{${repeat(30_000, (i) => `t${i}`).join('|')}}`,
  `@g:{${repeat(5000, (i) => `*q${i}*`).join('|')}}`,
  repeat(10_000, (i) => `@n:[${i} ${i + 5000}]`).join('|'),
];

const SEARCH_OPTIONS: readonly Command[] = [
  [],
  ['NOCONTENT', 'LIMIT', '0', '1000000'],
  ['LIMIT', '0', '1000000', 'WITHSCORES'],
  ['SCORER', 'TFIDF', 'NOCONTENT'],
  ['SORTBY', 't', 'LIMIT', '0', '100000', 'RETURN', '1', 'n'],
  ['RETURN', '1', 't', 'HIGHLIGHT', 'TAGS', '<'.repeat(256), '>'.repeat(256)],
  ['RETURN', '1', 't', 'SUMMARIZE', 'FRAGS', '100000'],
  ['RETURN', '3000', ...repeat(1000, (i) => ['t', 'AS', `c${i}`]).flat()],
];

const doubling = (count: number): string[] => [
  'APPLY',
  '"a,b,c,d,"',
  'AS',
  's',
  ...repeat(count, () => ['APPLY', 'format("%s%s", @s, @s)', 'AS', 's']).flat(),
];

const PIPELINES: readonly Command[] = [
  ['LOAD', '*'],
  ['LOAD', '3', '@t', '@g', '@n', 'SORTBY', '2', '@t', 'DESC', 'MAX', '1000000'],
  ['GROUPBY', '1', '@n', ...repeat(500, (i) => ['REDUCE', 'TOLIST', '1', '@g', 'AS', `r${i}`]).flat()],
  ['GROUPBY', '0', ...repeat(500, (i) => ['REDUCE', 'QUANTILE', '2', '@n', '0.5', 'AS', `r${i}`]).flat()],
  ['GROUPBY', '1', '@g', 'REDUCE', 'COUNT_DISTINCTISH', '1', '@t'],
  ['APPLY', 'split(@t, " ")', 'AS', 'w', 'GROUPBY', '1', '@w', 'REDUCE', 'COUNT', '0'],
  ['APPLY', 'split(@t, " ")', 'AS', 'w', 'APPLY', '@w', 'AS', 'v', 'GROUPBY', '2', '@w', '@v'],
  repeat(30, (i) => ['APPLY', repeat(300, () => '@n').join('+'), 'AS', `a${i}`]).flat(),
  [...doubling(17), ...repeat(500, (i) => ['APPLY', 'upper(@s)', 'AS', `u${i}`]).flat()],
  [...doubling(17), ...repeat(500, (i) => ['APPLY', 'split(@s)', 'AS', `u${i}`]).flat()],
  [...doubling(17), 'APPLY', 'split(@s)', 'AS', 'l', 'LIMIT', '0', '2'],
  [...doubling(17), 'APPLY', 'contains(@s, substr(@s, 0, 400000))', 'AS', 'c'],
  [...doubling(17), 'FILTER', repeat(200, () => 'strlen(lower(@s))').join('+'), 'LIMIT', '0', '5'],
  [...doubling(15), 'APPLY', 'timefmt(@n, @s)', 'AS', 'c', 'LIMIT', '0', '20'],
  [...doubling(14), 'SORTBY', '2', '@s', 'ASC', 'MAX', '200', 'WITHCURSOR', 'COUNT', '1'],
];

/** Each corpus makes the texts of its documents. */
const CORPORA: Readonly<Record<string, (n: number) => string[]>> = {
  small: (n) => repeat(Math.ceil(n / 400), (i) => `common ${word(i)} ${word(i + 1)}`),
  medium: (n) => repeat(Math.ceil(n / 40_000), (i) => `common ${repeat(2000, (j) => word(i + j)).join(' ')}`),
  distinct: (n) => [`common ${repeat(n >> 1, word).join(' ')}`],
  repeated: (n) => ['common '.repeat(n)],
  oneWord: (n) => [`common ${'a'.repeat(4 * n)}`],
};

const CLASSIC: readonly ((n: number) => Omit<Case, 'name'>)[] = [
  (n) => ({ setup: [['SET', 'a'.repeat(n >> 4), 'v']], command: ['KEYS', `*${'a'.repeat(n >> 5)}b`] }),
  (n) => ({ setup: [['SET', 'a'.repeat(n >> 4), 'v']], command: ['SCAN', '0', 'MATCH', `*[${'b'.repeat(n >> 4)}]`] }),
  (n) => ({
    setup: [['SADD', 's', 'a'.repeat(n >> 4)]],
    command: ['SSCAN', 's', '0', 'MATCH', `*${'?'.repeat(n >> 5)}b`],
  }),
  () => ({ setup: [['MSET', 'a', 'ab'.repeat(5000), 'b', 'ba'.repeat(5000)]], command: ['LCS', 'a', 'b', 'IDX'] }),
  (n) => ({ setup: [], command: ['SETRANGE', 'a', String(250 * n), 'x'] }),
  (n) => ({ setup: [['SADD', 's', 'a', 'b']], command: ['SRANDMEMBER', 's', String(-n)] }),
  () => ({ setup: [['HSET', 'h', 'a', 'b']], command: ['HRANDFIELD', 'h', '-4000000000', 'WITHVALUES'] }),
  (n) => ({ setup: [], command: ['EVAL', `return #string.rep('x', ${250 * n})`, '0'] }),
  (n) => ({
    setup: [],
    command: ['EVAL', `return #cjson.decode('[' .. string.rep('{},', ${n}) .. '{}]')`, '0'],
    mayBlock: true,
  }),
];

export const KINDS = ['json', 'search', 'aggregate', 'classic'] as const;
export type Kind = (typeof KINDS)[number];

/** `size` is the most values in a document. */
export function caseOf(kind: Kind, random: Random, size: number): Case {
  const index = (length: number): number => Math.floor(random.next() * length);
  const pick = <T>(items: readonly T[]): T => items[index(items.length)] as T;
  // Requests just below the point at which their work moves to the thread matter as much as the largest ones.
  const n = Math.ceil(size * pick([1, 1, 0.3, 0.1, 0.03, 0.01, 0.003]));
  if (kind === 'classic') return { name: `classic ${n}`, ...pick(CLASSIC)(n) };
  if (kind === 'json') {
    const [shape, make] = pick(Object.entries(SHAPES));
    const others = Math.ceil(n / 50);
    const text = `{"a":${make(n)},"b":${array(others, () => '0')},"c":${array(others, (i) => String(Number(i === others - 1)))}}`;
    const path = pick(PATHS);
    const command = pick(JSON_COMMANDS).map((each) => (each === '@' ? path : each));
    return { name: `${shape} ${n}`, setup: [['JSON.SET', 'doc', '$', text]], command };
  }
  const [corpus, make] = pick(Object.entries(CORPORA));
  const isJson = random.next() < 0.5;
  const field = (name: string): string[] => (isJson ? [`$.${name}`, 'AS', name] : [name]);
  const schema = [...field('t'), 'TEXT', ...field('g'), 'TAG', ...field('n'), 'NUMERIC'];
  const create = ['FT.CREATE', 'index', 'ON', isJson ? 'JSON' : 'HASH', 'SCHEMA', ...schema];
  const writes = make(n).map((t, i) =>
    isJson
      ? ['JSON.SET', `doc${i}`, '$', JSON.stringify({ t, g: `t${i}`, n: i })]
      : ['HSET', `doc${i}`, 't', t, 'g', `t${i}`, 'n', String(i)],
  );
  const setup = random.next() < 0.7 ? [create, ...writes] : [...writes, create];
  const command =
    kind === 'search'
      ? ['FT.SEARCH', 'index', pick(QUERIES), ...pick(SEARCH_OPTIONS)]
      : ['FT.AGGREGATE', 'index', '*', ...pick(PIPELINES)];
  // A query that yields may take as long as it likes. The timeout keeps the suite short.
  return {
    name: `${corpus} ${isJson ? 'JSON' : 'hash'} ${n}`,
    setup,
    command: [...command, 'TIMEOUT', '1500', 'DIALECT', '2'],
  };
}
