/** Random documents, writes and queries over a small vocabulary, so that most queries match something. */

import { latin1 } from '../../../src/util/bytes.ts';
import type { IdentifiedIndex } from '../../../src/search/index/local-search.ts';
import { parseCreate, alterDefinition } from '../../../src/search/query/create-parser.ts';
import type { SearchRequest } from '../../../src/search/query/search.ts';
import type { Prng } from '../../sim/prng.ts';
import { withSynonyms } from '../../../src/search/query/synonyms.ts';
import { SCORERS } from '../../../src/search/query/scorers.ts';
import type { Projection } from '../../../src/search/query/projection.ts';

const VECTOR = 'VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2';

/** All have the attributes tag, n, m, text, title, place and v. */
const DEFINITIONS = [
  `hashes PREFIX 3 doc: doc:1 {tag} SCORE_FIELD rank SCHEMA tag TAG INDEXMISSING n NUMERIC m NUMERIC text TEXT title TEXT WEIGHT 2 NOSTEM SORTABLE place GEO v ${VECTOR}`,
  `all LANGUAGE_FIELD language SCHEMA tag TAG INDEXMISSING CASESENSITIVE n NUMERIC m NUMERIC text TEXT PHONETIC dm:en title TEXT WEIGHT 0.3 place GEO v ${VECTOR}`,
  `json ON JSON PREFIX 2 doc: {tag} SCHEMA $.tag AS tag TAG INDEXMISSING $.n AS n NUMERIC $.m AS m NUMERIC $.text AS text TEXT $.title AS title TEXT SORTABLE $.place AS place GEO $.v AS v ${VECTOR}`,
].map((text) => parseCreate(text.split(' ')));

/** The `generation`th index with one of the definitions. */
export function indexOf(kind: number, generation = 0): IdentifiedIndex {
  const definition = DEFINITIONS[kind % DEFINITIONS.length] as IdentifiedIndex['definition'];
  const name = `${definition.name}-${generation}`;
  return { id: name, definition: { ...definition, name } };
}

/** The index after an FT.SYNUPDATE or an FT.ALTER. The field `other` is not always a number. */
export function altered(random: Prng, { id, definition }: IdentifiedIndex): IdentifiedIndex {
  const field = definition.on === 'hash' ? 'other' : '$.other';
  const added = ['SCHEMA', 'ADD', field, 'AS', `a${id.length}`, random.pick(['TAG', 'TEXT', 'NUMERIC'])];
  const isSynonym = random.chance(0.3);
  return {
    id: `${id}+`,
    definition: isSynonym
      ? withSynonyms(definition, id, ['fox', random.pick(WORDS)])
      : alterDefinition(definition, added),
  };
}

export const KEYS: readonly string[] = [
  ...Array.from({ length: 30 }, (_, i) => `doc:${i}`),
  ...Array.from({ length: 12 }, (_, i) => `{tag}${i}`),
  'doc:',
  'doc:\0',
  'doc:\0\x01\xff',
  'other:1',
  '',
];

const TAGS = ['red', 'Red', 'green', 'grey', 'blue', 'x'.repeat(300), `${'x'.repeat(300)}y`];
const WORDS = ['run', 'running', 'runs', 'walk', 'walked', 'wall', 'the', 'fox', 'box', 'quick', 'Phox', 'f\xc3\xb6x'];

/** Their terms are cut to the same one. */
const LONG_WORDS = ['wa'.repeat(150), `${'wa'.repeat(150)}x`];

/** Large enough to move a hash into cells, or a JSON document out of its head. */
const PADDING = 'p'.repeat(1100);

function number(random: Prng): number {
  return random.chance(0.7) ? random.below(8) - 2 : Math.round(random.next() * 800 - 200) / 100;
}

function text(random: Prng): string {
  return Array.from({ length: 1 + random.below(4) }, () => random.pick(random.chance(0.02) ? LONG_WORDS : WORDS)).join(
    ' ',
  );
}

function place(random: Prng): string {
  return `${13 + random.below(8) / 10},${52 + random.below(8) / 10}`;
}

function vector(random: Prng): number[] {
  return [random.below(5), random.below(5)];
}

function blob(numbers: readonly number[]): string {
  return latin1(new Uint8Array(Float32Array.from(numbers).buffer));
}

const HASH_FIELDS: Readonly<Record<string, (random: Prng) => string>> = {
  tag: (random) => Array.from({ length: 1 + random.below(2) }, () => random.pick(TAGS)).join(','),
  n: (random) => (random.chance(0.05) ? 'not a number' : String(number(random))),
  m: (random) => String(number(random)),
  text,
  title: text,
  place,
  v: (random) => blob(vector(random)),
  rank: (random) => (random.chance(0.7) ? '1' : '0.5'),
  language: (random) => (random.chance(0.8) ? 'english' : 'german'),
  other: (random) => (random.chance(0.3) ? PADDING : String(random.below(100))),
};
const FIELD_NAMES = Object.keys(HASH_FIELDS);

const JSON_FIELDS: Readonly<Record<string, (random: Prng) => unknown>> = {
  tag: (random) => (random.chance(0.5) ? random.pick(TAGS) : [random.pick(TAGS), random.pick(TAGS)]),
  n: (random) => (random.chance(0.05) ? 'not a number' : number(random)),
  m: (random) => (random.chance(0.5) ? number(random) : [number(random), number(random)]),
  text: (random) => (random.chance(0.8) ? text(random) : [text(random), text(random)]),
  title: text,
  place,
  v: (random) => (random.chance(0.8) ? vector(random) : [vector(random), vector(random)]),
  other: (random) => (random.chance(0.3) ? PADDING : random.below(100)),
};

function someOf<T>(random: Prng, fields: Readonly<Record<string, (random: Prng) => T>>, share: number): [string, T][] {
  const all = Object.entries(fields);
  const chosen = all.filter(() => random.chance(share));
  return (chosen.length > 0 ? chosen : [random.pick(all)]).map(([name, make]) => [name, make(random)]);
}

/** The fields and values of a hash. */
export function randomHash(random: Prng): string[] {
  return someOf(random, HASH_FIELDS, 0.8).flat();
}

/** A command that changes one or two of `keys`. Its words have one character per byte. It may fail with WRONGTYPE. */
export function randomWrite(random: Prng, keys = KEYS): string[] {
  const key = random.pick(keys);
  const soon = String(1 + random.below(300));
  const dice = random.below(100);
  if (dice < 28) return ['HSET', key, ...randomHash(random)];
  if (dice < 42) return ['HSET', key, ...someOf(random, HASH_FIELDS, 0.1).flat()];
  if (dice < 48) return ['HDEL', key, random.pick(FIELD_NAMES), random.pick(FIELD_NAMES)];
  if (dice < 55) return ['HPEXPIRE', key, soon, 'FIELDS', '2', 'n', random.pick(FIELD_NAMES)];
  if (dice < 72) return ['JSON.SET', key, '$', JSON.stringify(Object.fromEntries(someOf(random, JSON_FIELDS, 0.8)))];
  if (dice < 78) return ['JSON.MERGE', key, '$', JSON.stringify(Object.fromEntries(someOf(random, JSON_FIELDS, 0.1)))];
  if (dice < 84) return ['PEXPIRE', key, random.chance(0.6) ? soon : '1000000'];
  if (dice < 86) return ['PERSIST', key];
  if (dice < 89) return ['SET', key, 'a string'];
  if (dice < 94) return ['DEL', key];
  return random.chance(0.5) ? ['RENAME', key, random.pick(keys)] : ['COPY', key, random.pick(keys), 'REPLACE'];
}

function condition(random: Prng): string {
  const word = random.pick([...WORDS, ...LONG_WORDS].filter((each) => each !== 'the'));
  const bound = (): string => `${random.chance(0.3) ? '(' : ''}${number(random)}`;
  const numeric = random.pick(['@n', '@m']);
  return random.pick([
    `@tag:{${random.pick(TAGS)}}`,
    `@tag:{${random.pick(TAGS)} | ${random.pick(TAGS)}}`,
    `@tag:{${random.pick(['gr*', '*ed', 'xx*'])}}`,
    'ismissing(@tag)',
    `${numeric}:[${bound()} ${bound()}]`,
    `${numeric}:[${bound()} +inf]`,
    `${numeric}:[-inf ${bound()}]`,
    `@place:[${place(random).replace(',', ' ')} ${5 + random.below(40)} km]`,
    word,
    word,
    `@title:${word}`,
    random.pick(['ru*', 'wa*', '*ox', '*al*']),
    `%%${word}%%`,
    `%${word}%`,
    `"${word} ${random.pick(['fox', 'run', 'wall'])}"`,
  ]);
}

function clause(random: Prng, depth: number): string {
  if (depth === 0 || random.chance(0.3)) return condition(random);
  const [a, b] = [clause(random, depth - 1), clause(random, depth - 1)];
  return random.pick([
    `(${a} ${b})`,
    `(${a} ${b})`,
    `((${a}) | (${b}))`,
    `(-(${a}))`,
    `(${a} -(${b}))`,
    `(${a} ~(${b}))`,
    `((${a} ${b})=>{$slop: ${random.pick([0, 1, 3, 100])}; $inorder: ${random.chance(0.5)}})`,
    `((${a})=>{$weight: ${random.pick([0, 0.7, 3])}})`,
  ]);
}

export function randomRequest(random: Prng): SearchRequest {
  const filter = random.chance(0.15) ? '*' : clause(random, 2);
  const base = { dialect: 2, params: [['q', blob(vector(random))]] } as const;
  const dice = random.below(100);
  if (dice < 10) return { ...base, query: `(${filter})=>[KNN 3 @v $q]` };
  if (dice < 15) return { ...base, query: `@v:[VECTOR_RANGE ${random.below(9)} $q] ${filter === '*' ? '' : filter}` };
  if (dice < 18) return { ...base, query: filter, inKeys: [random.pick(KEYS), random.pick(KEYS), random.pick(KEYS)] };
  if (dice < 25) return { ...base, query: filter, scorer: random.pick(SCORERS) };
  if (dice < 35) return { ...base, query: filter, isUnordered: true };
  if (dice < 65) return { ...base, query: filter };
  const sortBy = { name: random.pick(['n', 'n', 'n', 'm', 'title', 'tag']), isDescending: random.chance(0.5) };
  return { ...base, query: filter, sortBy };
}

export function randomProjection(random: Prng): Projection {
  if (random.chance(0.6)) {
    const names = ['tag', 'n', 'm', 'title', '__key'].filter(() => random.chance(0.4));
    return {
      kind: 'values',
      loads: names.map((name) => ({ name, source: name, isExplicit: random.chance(0.5), showsAllMatches: false })),
    };
  }
  const tags = { attributes: [0], pattern: { kind: 'prefix', text: '' } } as const;
  const words = { attributes: [3, 4], pattern: { kind: 'fuzzy', text: random.pick(WORDS), distance: 2 } } as const;
  return { kind: 'terms', selectors: [tags, words], isDistinct: random.chance(0.5) };
}
