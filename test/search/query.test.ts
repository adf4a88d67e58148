/** What queries mean: which documents they match, in which order, and which errors they cause. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { compileSearch } from '../../src/search/query/compile.ts';
import { explain } from '../../src/search/query/explain.ts';
import type { SearchRequest } from '../../src/search/query/search.ts';
import { Corpus, floats } from './corpus.ts';

const shop = new Corpus(
  'SCHEMA title TEXT WEIGHT 2 SORTABLE body TEXT code TEXT NOSTEM maker TEXT PHONETIC dm:en note TEXT INDEXEMPTY ' +
    'tags TAG INDEXMISSING INDEXEMPTY sku TAG CASESENSITIVE SEPARATOR ; price NUMERIC secret NUMERIC NOINDEX place GEO ' +
    'v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2',
  {
    a: {
      title: 'Red running shoes',
      body: 'Light shoes for the road and the track',
      tags: 'Sport, New York',
      sku: 'A-1;b,2',
      price: '80',
      place: '-0.1276,51.5072',
      maker: 'Smith',
      secret: '1',
      v: floats(0, 0),
    },
    b: {
      title: 'blue shoe',
      body: 'She runs on the red road',
      code: 'running',
      tags: 'sport,sale',
      price: '-5.5',
      place: '2.3522 48.8566',
      v: floats(3, 4),
    },
    c: { title: 'Écharpe', body: 'well\\-made, hand-made', tags: '', note: '', price: '120', v: floats(1, 0) },
    d: { maker: 'Smyth', place: '179.99,0' },
  },
);

const params = [
  ['word', 'ROAD'],
  ['tag', 'new york'],
  ['n', '80'],
  ['point', floats(1, 0).toString('latin1')],
] as const;

function expectKeys(cases: Readonly<Record<string, string>>, options: Partial<SearchRequest> = {}): void {
  for (const [query, keys] of Object.entries(cases))
    assert.equal(shop.keys(query, { params, ...options }), keys, query);
}

test('words match by case-folding, stems, affixes, patterns, distance and sound', () => {
  expectKeys({
    '*': 'a b c d',
    '': '',
    the: '',
    'the ROAD': 'a b',
    $word: 'a b',
    run: 'a b',
    '@title:run': 'a',
    '@code:run': '',
    '@code|title:running': 'a b',
    '"shoe"': 'b',
    ÉCHARPE: 'c',
    'well\\-made': 'c',
    well: '',
    hand: 'c',
    'tra*': 'a',
    '*ack': 'a',
    '*unn*': 'a b',
    "w'?charp*'": 'c',
    '"w\'b??e\'"': 'b',
    '%blu%': 'b',
    '%echarpe%': 'c',
    '%trk%': '',
    '%%trk%%': 'a',
    '@maker:smith': 'a d',
    '@maker:smith=>{$phonetic: false}': 'a',
    '@note:""': 'c',
  });
  expectKeys({ run: '', runs: 'b' }, { isVerbatim: true });
  expectKeys({ red: 'b' }, { inFields: ['body'] });
  expectKeys({ '*': 'b' }, { inKeys: ['b', 'x'] });
});

test('phrases and SLOP count the words in between, without stop words', () => {
  expectKeys({
    '"red running shoes"': 'a',
    '"red shoes"': '',
    '"shoes for the road"': 'a',
    // As in Redis, the positions run on from one attribute into the next.
    '"shoes light"': 'a',
    "'red road'": 'b',
    '@title:(shoes red)=>{$slop: 1}': 'a',
    '@title:(shoes red)=>{$slop: 0}': '',
    '@title:(shoes red)=>{$slop: 1; $inorder: true}': '',
    '(light (track|red))=>{$slop: 2; $inorder: true;}': 'a',
  });
  expectKeys({ 'road red': 'b', 'road red @price:[-10 0]': 'b' }, { slop: 0 });
  expectKeys({ 'track light': '', 'light track': 'a' }, { isInOrder: true });
});

test('tags, numbers, circles and missing fields', () => {
  expectKeys({
    '@tags:{SPORT}': 'a b',
    '@tags:{ new  york | sale }': 'a b',
    '@tags:{new\\ york}': 'a',
    '@tags:{$tag}': 'a',
    '@tags:({$tag}|{sale})': 'a b',
    '@tags:{s*}': 'a b',
    '@tags:{*ork}': 'a',
    '@tags:{""}': 'c',
    '@sku:{a\\-1}': '',
    '@sku:{A-1}': 'a',
    '@sku:{"b,2"}': 'a',
    'ismissing(@tags)': 'd',
    '-ismissing(@tags)': 'a b c',
    '@price:[80 120]': 'a c',
    '@price:[(80 +inf]': 'c',
    '@price:[-inf, ($n]': 'b',
    '@price:[-$n -5.5]': 'b',
    '@price:[120 80]': '',
    '@price:[80]': 'a',
    '@price>=80': 'a c',
    '@price < 80': 'b',
    '@price==$n | @price>100': 'a c',
    '@price!=80': 'b c d',
    '@secret:[1 1]': '',
    '@place:[0 51.5 10 km]': 'a',
    '@place:[0 51.5 250 mi]': 'a b',
    '@place:[-179.99 0 3000 m]': 'd',
    '@v:[VECTOR_RANGE 1 $point]': 'a c',
  });
  expectKeys({ '*': 'c' }, { filters: [['price', '(80', 'inf']] });
  expectKeys({ shoe: 'b' }, { filters: [['place', '2', '49', '50', 'km']] });
});

test('the dialects group differently', () => {
  const cases = [
    ['-blue road', 'a c d', 'a'],
    ['@title:red road', '', 'a'],
    ['@tags:{sale} | @price:[80 80] track', 'a', 'a b'],
    ['@title:blue|track', 'b', 'a b'],
    ['road ~blue track', 'a b', 'a'],
    ['(-@tags:{sale}) (@price:[0 100])', 'a', 'a'],
  ] as const;
  for (const [query, first, second] of cases) {
    assert.deepEqual([shop.keys(query, { dialect: 1 }), shop.keys(query)], [first, second], query);
  }
  expectKeys({ '@nothing:{x}': '', "@title:'blue shoes'": 'b' }, { dialect: 1 });
});

test('matches are ordered by score, attribute or distance, and then by key', () => {
  assert.equal(shop.ranked('red'), 'a b');
  assert.equal(shop.ranked('road'), 'b a');
  assert.equal(shop.ranked('@tags:{sport} ~@tags:{sale}'), 'b a');
  assert.equal(shop.ranked('(track)=>{$weight: 0.01} | hand'), 'c a');
  assert.equal(shop.ranked('*', { sortBy: { name: 'price', isDescending: true } }), 'c a b d');
  assert.equal(shop.ranked('*', { sortBy: { name: 'code', isDescending: true } }), 'b d c a');
  assert.equal(shop.ranked('*', { sortBy: { name: 'title', isDescending: false } }), 'b a c d');
  const nearest = shop.matches('(@price:[-10 100])=>[KNN 5 @v $point EF_RUNTIME 10 AS far]', { params });
  assert.deepEqual(
    nearest.map(({ key, distances }) => [key, distances]),
    [
      ['a', [['far', 1]]],
      ['b', [['far', 20]]],
    ],
  );
});

test('BM25 gives the score of the formula', () => {
  const corpus = new Corpus('SCHEMA t TEXT', { a: { t: 'cat cat dog' }, b: { t: 'dog' }, c: { t: 'bird fish' } });
  const idf = Math.log(1 + 2.5 / 1.5);
  const expected = (idf * 2 * 2.2) / (2 + 1.2 * (0.25 + (0.75 * 3) / 2));
  assert.ok(Math.abs((corpus.matches('cat')[0]?.score ?? 0) - expected) < 1e-12);
});

test('a query is stemmed in the language of the index', () => {
  const corpus = new Corpus('LANGUAGE German SCHEMA t TEXT', { a: { t: 'Häuser' }, b: { t: 'Katzen' } });
  assert.equal(corpus.keys('haus'), 'a');
  assert.equal(corpus.keys('katze'), 'b');
});

test('errors name their position or cause', () => {
  const cases: readonly (readonly [query: string, message: string | RegExp, dialect?: number])[] = [
    ['(red', 'Syntax error at offset 4 near red'],
    ['red) blue', 'Syntax error at offset 3 near red'],
    ['@price:[1 x]', 'Syntax error at offset 10 near x'],
    ['@tags:{}', 'Syntax error at offset 7 near tags'],
    ['red @nothing:{x}', 'Unknown field at offset 4 near nothing'],
    ['@price:{x}', 'Expected a TAG field at offset 0 near price'],
    ['@title:(@price:[0 1])', 'Syntax error at offset 8 near price'],
    ['$word', 'Syntax error at offset 0 near word', 1],
    ['@title:"the road"', 'Syntax error at offset 8 near the', 1],
    ['$other', 'No such parameter `other`'],
    ['@price:[$word 1]', 'Invalid numeric value (ROAD) for parameter `word`'],
    ['red=>{$color: 1}', 'Invalid attribute color'],
    ['@sku:{""}', /INDEXEMPTY/],
    ['ismissing(@sku)', /INDEXMISSING/],
    ['@place:[0 0 1 parsec]', 'Invalid GeoFilter unit'],
    ['*=>[KNN 1 @v $n]', /blob size \(2\) does not match index's expected size \(8\)/],
    ['*=>[KNN 1 @v $point AS price]', 'Property `price` already exists in schema'],
    ['('.repeat(100_000), /^More than 128 levels of nesting at offset 128/],
    ['-'.repeat(100_000), /^More than 128 levels of nesting/, 1],
    ['x '.repeat(2_000), /^More than 1024 words/],
    [`@tags:{${'x|'.repeat(40_000)}y}`, /^More than 32768 clauses/],
  ];
  for (const [query, message, dialect = 2] of cases) {
    assert.throws(() => shop.keys(query, { params, dialect }), { message }, query.slice(0, 40));
  }
});

test('FT.EXPLAIN shows the tree', () => {
  const search = compileSearch(shop.definition, { query: '@title:running -@tags:{a|b*} @price>1', dialect: 2 });
  assert.deepEqual(explain(search), [
    'INTERSECT {',
    '  @title:UNION {',
    '    @title:running',
    '    @title:+run(expanded)',
    '    @title:run(expanded)',
    '  }',
    '  NOT {',
    '    TAG:@tags {',
    '      a',
    '      PREFIX{b*}',
    '    }',
    '  }',
    '  NUMERIC {1.000000 < @price <= inf}',
    '}',
  ]);
});
