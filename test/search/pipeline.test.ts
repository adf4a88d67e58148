/** The pipeline of FT.AGGREGATE, fed with rows in pages of any size. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import type { Column } from '../../src/search/query/column.ts';
import { parseAggregation } from '../../src/search/aggregate/aggregate-parser.ts';
import { ColumnPage } from '../../src/search/aggregate/column-page.ts';
import { SLICE_ROWS } from '../../src/search/aggregate/limits.ts';
import { Pipeline } from '../../src/search/aggregate/pipeline.ts';
import type { ResultRow, Value } from '../../src/search/aggregate/value.ts';
import { parseCreate } from '../../src/search/query/create-parser.ts';
import type { Scalar } from '../../src/search/query/projection.ts';
import { fuzzOptions } from '../support/fuzz-options.ts';

const DEFINITION = parseCreate('i SCHEMA g TAG n NUMERIC'.split(' '));

type Fields = Record<string, Value>;

interface Options {
  readonly byColumn?: boolean;
  readonly pageRows?: number;
  readonly replyRows?: number;
  readonly limitBytes?: number;
}

/** Runs the arguments, which are separated by spaces, over the rows. The first row is the oldest. */
function run(
  words: string,
  input: readonly Fields[],
  { byColumn = false, pageRows = 100, replyRows = Infinity, limitBytes }: Options = {},
) {
  const defaults = { request: { query: '*', dialect: 2 }, timeoutMs: 0 };
  const pipeline = new Pipeline(parseAggregation(DEFINITION, defaults, words.split(' ')), (n) => n >> 1, limitBytes);
  const waiting = input.map((fields, stamp) => ({ fields: new Map(Object.entries(fields)), stamp }));
  const outcome = { rows: [] as Fields[], total: 0, pauses: 0, unread: waiting };
  for (;;) {
    const signal = pipeline.advance(replyRows);
    if (signal === 'pause') outcome.pauses++;
    else if (signal === 'needs-matches')
      pipeline.supply(
        waiting.length > 0 ? (byColumn ? columnsOf : Array.from<ResultRow>)(waiting.splice(0, pageRows)) : undefined,
      );
    else {
      const { rows, total, isLast } = pipeline.take(replyRows);
      for (const { fields } of rows) outcome.rows.push(Object.fromEntries(fields));
      outcome.total ||= total;
      if (isLast) return outcome;
    }
  }
}

function columnsOf(rows: readonly ResultRow[]): ColumnPage {
  const names = ['g', 'n'];
  const columns = names.map((name): Column => {
    const all = rows.map(({ fields }) => fields.get(name) as Scalar);
    if (all.every((value) => value === undefined || typeof value === 'number')) return Float64Array.from(all, Number);
    const values = [...new Set(all)];
    return { codes: Uint16Array.from(all, (value) => values.indexOf(value)), values };
  });
  return new ColumnPage(
    names,
    columns,
    Float64Array.from(rows, ({ stamp }) => stamp),
  );
}

function numbered(count: number): Fields[] {
  return Array.from({ length: count }, (_, n) => ({ g: `g${n % 3}`, n }));
}

void test('each reducer gives its value, and skips rows without one', () => {
  const rows = [{ g: 'a', n: 10 }, { g: 'b', n: 3 }, { g: 'b', n: 8 }, { g: 'c' }];
  const expected: readonly (readonly [string, Value])[] = [
    ['COUNT 0', 4],
    ['COUNT_DISTINCT 1 @g', 3],
    ['COUNT_DISTINCTISH 1 @n', 3],
    ['SUM 1 @n', 21],
    ['SUM 1 @g', NaN],
    ['AVG 1 @n', 7],
    ['STDDEV 1 @n', Math.sqrt(13)],
    ['MIN 1 @n', 3],
    ['MAX 1 @g', 'c'],
    ['QUANTILE 2 @n 0.5', 8],
    ['TOLIST 1 @g', ['a', 'b', 'c']],
    ['FIRST_VALUE 1 @g', 'a'],
    ['FIRST_VALUE 3 @g BY @n', 'b'],
    ['FIRST_VALUE 4 @n BY @g DESC', null],
    ['RANDOM_SAMPLE 2 @n 2', [10, 8]],
  ];
  for (const [reducer, r] of expected)
    assert.deepEqual(run(`GROUPBY 0 REDUCE ${reducer} AS r`, rows).rows, [{ r }], reducer);
});

void test('a list puts its row into several groups, and a missing value into a group of its own', () => {
  const { rows } = run('APPLY case(exists(@g),split(@g),NULL) AS g GROUPBY 1 @g REDUCE SUM 1 @n', [
    { g: 'a,b', n: 1 },
    { g: 'b', n: 2 },
    { n: 4 },
  ]);
  assert.deepEqual(rows, [
    { g: 'a', __generated_aliassumn: 1 },
    { g: 'b', __generated_aliassumn: 3 },
    { g: null, __generated_aliassumn: 4 },
  ]);
});

void test('LIMIT stops reading, unless the total is asked for', () => {
  const early = run('LIMIT 5 2', numbered(1000));
  assert.deepEqual([early.rows.map(({ n }) => n), early.unread.length], [[5, 6], 900]);
  assert.equal(run('LIMIT 5 2 WITHCOUNT', numbered(1000)).total, 1000);
  assert.equal(run('FILTER @n<300 SORTBY 1 @n LIMIT 0 0', numbered(1000)).total, 300);
  assert.deepEqual(run('LIMIT 0 1 SORTBY 2 @n DESC', numbered(10)).rows, [{ g: 'g0', n: 9 }]);
});

void test('what must hold all rows fails at the memory limit, and what need not succeeds', () => {
  const limitBytes = 400_000;
  const rows = numbered(10_000);
  for (const words of [
    'SORTBY 1 @n MAX 9000 LIMIT 8000 1',
    'GROUPBY 1 @n LIMIT 0 1',
    'GROUPBY 0 REDUCE TOLIST 1 @n',
    'LOAD *',
  ]) {
    assert.throws(() => run(words, rows, { limitBytes }), /needs more than 390.6 KiB of memory/, words);
  }
  assert.equal(run('SORTBY 2 @n DESC APPLY 1 AS one LIMIT 10 5', rows, { limitBytes }).rows[0]?.['n'], 9989);
  assert.equal(run('LOAD *', rows, { limitBytes, replyRows: 100 }).rows.length, rows.length);
  const estimate = run('GROUPBY 0 REDUCE COUNT_DISTINCTISH 1 @n AS r', rows, { limitBytes }).rows[0]?.['r'];
  assert.ok(Math.abs(Number(estimate) / rows.length - 1) < 0.06);
});

void test('SORTBY keeps ten rows unless MAX or a LIMIT on the same side of GROUPBY says otherwise', () => {
  for (const [words, count] of [
    ['SORTBY 1 @n', 10],
    ['SORTBY 1 @n MAX 30', 30],
    ['SORTBY 1 @n FILTER @n>=5 LIMIT 0 20', 20],
    ['LIMIT 0 20 APPLY 1 AS one SORTBY 1 @n', 20],
    ['LIMIT 0 20 GROUPBY 1 @n SORTBY 1 @n', 10],
  ] as const) {
    assert.equal(run(words, numbered(50)).rows.length, count, words);
  }
});

void test('reading, sorting and returning rows all pause', () => {
  const count = 10 * SLICE_ROWS;
  assert.equal(run(`SORTBY 1 @n MAX ${count}`, numbered(count), { pageRows: count }).pauses, 30);
});

void test('a long list is made in one tick, and measured in another', () => {
  const row = { g: 'a,'.repeat(100_000) };
  assert.equal(run('APPLY split(@g) AS list', [row]).pauses, 1);
  assert.throws(() => run('APPLY split(@g) AS list', [row], { limitBytes: 2 ** 20 }), /needs more than/);
});

void test('mistakes are refused before any row is read', () => {
  const errors = [
    ['SORTBY 1 @x', 'Property `x` not loaded nor in schema'],
    ['GROUPBY 1 @g FILTER @n>1', 'Property `n` not loaded nor in pipeline'],
    ['GROUPBY 1 g', 'Bad arguments for GROUPBY: Unknown property `g`. Did you mean `@g`?'],
    ['GROUPBY 1 @g REDUCE COUNT 0 AS g', 'Property `g` specified more than once'],
    ['GROUPBY 0 REDUCE MEDIAN 1 @n', 'No such reducer: MEDIAN'],
    ['GROUPBY 0 REDUCE COLLECT 2 FIELDS *', 'ERR the reducer COLLECT is not supported'],
    ['LIMIT 0 1 RETURN 0', 'Unknown argument `RETURN` at position 4 for <main>'],
  ] as const;
  for (const [words, message] of errors) assert.throws(() => run(words, []), { message });
});

void test('for any rows, pages and cursor reads, the results are those of a model', () => {
  const row = fc.record({ g: fc.constantFrom('a', 'b', 'c', 'd'), n: fc.integer({ min: -20, max: 20 }) });
  const size = fc.integer({ min: 1, max: 12 });
  fc.assert(
    fc.property(fc.array(row, { maxLength: 60, size: 'max' }), size, size, size, (input, pageRows, replyRows, k) => {
      const rows = input.map(({ g, n }) => ({ g, n }));
      const options = { pageRows, replyRows };
      const sorted = rows.toSorted((a, b) => b.n - a.n).slice(2, 2 + k);
      assert.deepEqual(run(`SORTBY 2 @n DESC LIMIT 2 ${k}`, rows, options).rows, sorted);

      const kept = rows.filter(({ n }) => n % 5 !== 0);
      const groups = [...new Set(kept.map(({ g }) => g))].sort().map((g) => {
        const numbers = kept.flatMap((each) => (each.g === g ? [each.n] : [])).sort((a, b) => a - b);
        return { g, sum: numbers.reduce((a, b) => a + b), q: numbers[Math.ceil((k / 16) * numbers.length) - 1] };
      });
      const words = `FILTER @n%5 GROUPBY 1 @g REDUCE SUM 1 @n AS sum REDUCE QUANTILE 2 @n ${k / 16} AS q SORTBY 1 @g`;
      assert.deepEqual(run(words, rows, options).rows, groups);
    }),
    fuzzOptions(150),
  );
});

void test('pages of columns give the same results as their rows, also across pauses', () => {
  const input = numbered(30_000).map((row, i): Fields => (i % 7 === 0 ? { n: i } : i % 11 === 0 ? { g: 'lone' } : row));
  const reducers = 'REDUCE COUNT 0 REDUCE STDDEV 1 @n REDUCE FIRST_VALUE 4 @g BY @n DESC REDUCE COUNT_DISTINCT 1 @n';
  for (const first of ['GROUPBY 0', 'GROUPBY 1 @g', 'GROUPBY 2 @g @n', 'FILTER exists(@n) GROUPBY 1 @g']) {
    const words = `${first} ${reducers}`;
    const { rows, pauses } = run(words, input, { byColumn: true, pageRows: 20_000 });
    assert.deepEqual(rows, run(words, input).rows, first);
    assert.ok(pauses > 2, first);
  }
});
