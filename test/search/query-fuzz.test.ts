/**
 * Random queries over random documents. KVORUM_FUZZ_SEED repeats a run, and KVORUM_FUZZ_RUNS makes it longer.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { unreachable } from '../../src/util/assert.ts';
import { encodeText } from '../../src/util/byte-text.ts';
import { compileSearch } from '../../src/search/query/compile.ts';
import { parseCreate } from '../../src/search/query/create-parser.ts';
import { termsOf } from '../../src/search/query/document-terms.ts';
import { explain } from '../../src/search/query/explain.ts';
import { matchDocument } from '../../src/search/query/match.ts';
import { areClose } from '../../src/search/query/occurrences.ts';
import { candidatesOf } from '../../src/search/query/plan.ts';
import { parseSearchOptions } from '../../src/search/query/request-parser.ts';
import { SearchError } from '../../src/search/query/search-error.ts';
import { NO_STATISTICS, type Search } from '../../src/search/query/search.ts';
import type { Plan, Term } from '../../src/search/query/term.ts';
import { SeededRandom } from '../crash/seeded-random.ts';
import { Corpus, floats } from './corpus.ts';

const RUNS = Number(process.env['KVORUM_FUZZ_RUNS'] ?? 1_500);
const SEED = Number(process.env['KVORUM_FUZZ_SEED'] ?? Math.floor(Math.random() * 2 ** 31));
const random = new SeededRandom(SEED);

/** The long ones share more bytes than a term holds. */
const WORDS = [
  'run',
  'runs',
  'running',
  'ran',
  'the',
  'été',
  'smith',
  'smyth',
  `${'x'.repeat(300)}a`,
  `${'x'.repeat(300)}b`,
];
const NUMBERS = ['-inf', '-2.5', '-0', '0', '1e-300', '1', '255', '256', 'inf'];
const LONGITUDES = [-180, -179.9, -0.05, 0, 0.05, 90, 179.9, 180];
const LATITUDES = [-85, -0.05, 0, 0.1, 60, 84.9];

function several(make: () => string, separator: string): string {
  return Array.from({ length: 1 + random.below(3) }, make).join(separator);
}

const word = (): string => random.pick(WORDS);
const point = (): string => `${random.pick(LONGITUDES)} ${random.pick(LATITUDES)}`;
const bound = (): string => random.pick(['', '(']) + random.pick(NUMBERS);

function randomHash(): Record<string, string | Uint8Array> {
  const fields = Object.entries({
    t: several(word, ' '),
    u: several(word, ' '),
    g: several(word, ','),
    n: random.pick(NUMBERS),
    p: point(),
    v: floats(random.below(3), random.below(3)),
  });
  return Object.fromEntries(fields.filter(() => random.below(5) > 0));
}

function pattern(): string {
  const text = word();
  return random.pick([
    text,
    text,
    `${text.slice(0, -1)}*`,
    `*${text.slice(1)}`,
    `*${text.slice(1, -1)}*`,
    `w'${text[0]}*?'`,
  ]);
}

function randomQuery(depth: number): string {
  const inner = (): string => randomQuery(depth - 1);
  const leaves = [
    pattern,
    () => `@${random.pick(['t', 'u', 't|u'])}:${pattern()}`,
    () => `"${several(word, ' ')}"`,
    () => `%${word()}%`,
    () => `@g:{${several(pattern, '|')}}`,
    () => `@n:[${bound()} ${bound()}]`,
    () => `@p:[${point()} ${random.pick([1, 12, 100, 700, 9000])} km]`,
    () => '@v:[VECTOR_RANGE 1 $q]',
    () => 'ismissing(@g)',
  ];
  const branches = [
    () => `(${several(inner, ' ')})`,
    () => `(${several(inner, ' | ')})`,
    () => `(${several(inner, ' ')})=>{$slop: 1; $weight: 2}`,
    () => `${random.pick(['-', '-', '~'])}(${inner()})`,
  ];
  return random.pick(depth === 0 || random.below(3) === 0 ? leaves : branches)();
}

const corpus = new Corpus(
  'SCHEMA t TEXT PHONETIC dm:en u TEXT NOSTEM g TAG INDEXMISSING n NUMERIC p GEO ' +
    'v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2',
  Object.fromEntries(Array.from({ length: 30 }, (_, i) => [`key${i}`, randomHash()])),
);
const { definition } = corpus;
const entries = [...corpus.documents].map(([key, document]) => ({
  key,
  document,
  terms: termsOf(definition, document),
}));
const params = [['q', floats(1, 1).toString('latin1')]] as const;

function contains(plan: Plan, terms: readonly Term[]): boolean {
  switch (plan.kind) {
    case 'all':
    case 'none':
      return plan.kind === 'all';
    case 'term':
      return terms.some(({ attribute, value }) => attribute === plan.attribute && value === plan.value);
    case 'range':
      return terms.some(
        ({ attribute, value }) =>
          attribute === plan.attribute && value >= plan.from && value < plan.to && plan.accepts?.(value) !== false,
      );
    case 'and':
      return plan.children.every((child) => contains(child, terms));
    case 'or':
      return plan.children.some((child) => contains(child, terms));
    case 'not':
      return !contains(plan.child, terms);
    default:
      return unreachable(plan);
  }
}

/** Returns the number of matches. */
function checkPlan(search: Search): number {
  const { plan, isExact } = candidatesOf(search);
  let matches = 0;
  for (const { key, document, terms } of entries) {
    const match = matchDocument(search, key, document, NO_STATISTICS);
    const agrees = match === undefined ? !isExact || !contains(plan, terms) : contains(plan, terms);
    if (!agrees || Number.isNaN(match?.score)) assert.fail(`seed ${SEED}: ${key} and ${search.request.query}`);
    if (match !== undefined) matches++;
  }
  return matches;
}

test(`a plan contains every match, and an exact plan nothing else (seed ${SEED})`, () => {
  let selective = 0;
  for (let run = 0; run < RUNS; run++) {
    const query = encodeText(randomQuery(2) + random.pick(['', '', '', '=>[KNN 3 @v $q]']));
    const matches = checkPlan(compileSearch(definition, { query, dialect: 2, params }));
    if (matches > 0 && matches < entries.length) selective++;
  }
  assert.ok(selective > RUNS / 4);
});

test(`a damaged query is parsed or refused, and nothing else (seed ${SEED})`, () => {
  const pieces = [...'()[]{}|-~%*:;"\'@$\\=<>!, \0\xff'.split(''), '=>', "w'", '$q', '1e999', ''];
  const outcomes = new Set<string>();
  for (let run = 0; run < 2 * RUNS; run++) {
    let query = encodeText(randomQuery(2) + random.pick(['', '=>[KNN 3 @v $q AS d]=>{$epsilon: 0.1}'])).replaceAll(
      /x+/g,
      'x',
    );
    for (let edits = 1 + random.below(3); edits > 0; edits--) {
      const at = random.below(query.length + 1);
      query = query.slice(0, at) + random.pick(pieces) + query.slice(at + random.below(3));
    }
    try {
      const search = compileSearch(definition, { query, dialect: 1 + random.below(2), params });
      explain(search);
      checkPlan(search);
      outcomes.add('parsed');
    } catch (error) {
      if (!(error instanceof SearchError)) throw new Error(`seed ${SEED}: ${query}`, { cause: error });
      const offset = /at offset (\d+)/.exec(error.message)?.[1];
      assert.ok(Number(offset ?? 0) <= query.length, `seed ${SEED}: ${query}`);
      outcomes.add('refused');
    }
  }
  assert.equal(outcomes.size, 2);
});

test(`damaged options are parsed or refused, and nothing else (seed ${SEED})`, () => {
  const create =
    'index ON JSON PREFIX 1 p FILTER @n>1 LANGUAGE dutch SCORE 0.5 STOPWORDS 1 a SCHEMA $.t AS t TEXT WEIGHT 2 ' +
    '$.g TAG SEPARATOR ; SORTABLE $.v VECTOR HNSW 8 TYPE INT8 DIM 2 DISTANCE_METRIC IP M 4';
  const options =
    'RETURN 3 t AS x SORTBY n DESC LIMIT 1 2 FILTER n (1 2 GEOFILTER p 1 2 3 km INFIELDS 1 t SLOP 1 SCORER BM25 ' +
    'HIGHLIGHT FIELDS 1 t TAGS [ ] SUMMARIZE LEN 2 PARAMS 2 w run DIALECT 2';
  const others = [...`${create} ${options}`.split(' '), '', '-1', '1e300', 'inf', 'nan', '__proto__', '\xff'];
  const damaged = (line: string): string[] => {
    const words = line.split(' ');
    words.splice(random.below(words.length), random.below(2), random.pick(others));
    return words;
  };
  let parsed = 0;
  for (let run = 0; run < RUNS; run++) {
    const words = damaged(run % 2 === 0 ? create : options);
    try {
      if (run % 2 === 0) assert.deepEqual(JSON.parse(JSON.stringify(parseCreate(words))), parseCreate(words));
      else
        compileSearch(
          definition,
          parseSearchOptions({ request: { query: '$w', dialect: 1 }, timeoutMs: 0 }, words).request,
        );
      parsed++;
    } catch (error) {
      if (!(error instanceof SearchError)) throw new Error(`seed ${SEED}: ${words.join(' ')}`, { cause: error });
    }
  }
  assert.ok(parsed > 0 && parsed < RUNS);
});

test(`proximity agrees with trying every choice of positions (seed ${SEED})`, () => {
  for (let run = 0; run < RUNS; run++) {
    const lists = Array.from({ length: 2 + random.below(2) }, () =>
      Array.from({ length: 1 + random.below(3) }, () => random.below(10)),
    );
    const [slop, isInOrder] = [random.below(3), random.below(2) === 0];
    const choices = lists.reduce<number[][]>(
      (all, list) => all.flatMap((some) => list.map((at) => [...some, at])),
      [[]],
    );
    const expected = choices.some((choice) => {
      const sorted = choice.toSorted((a, b) => a - b);
      const between = (sorted.at(-1) ?? 0) - (sorted[0] ?? 0) - (choice.length - 1);
      return between <= slop && (!isInOrder || choice.every((at, i) => at > (choice[i - 1] ?? -1)));
    });
    assert.equal(areClose(lists, { slop, isInOrder }), expected, JSON.stringify({ lists, slop, isInOrder }));
  }
});
