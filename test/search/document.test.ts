/** Definitions, and the documents that they read from hashes and JSON. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { alterDefinition } from '../../src/search/query/create-parser.ts';
import { termsOf } from '../../src/search/query/document-terms.ts';
import { IndexingFailure } from '../../src/search/query/document.ts';
import { stemOf } from '../../src/search/query/languages.ts';
import { readDocument } from '../../src/search/query/read-document.ts';
import { type Contents, Corpus, define, floats, sourceOf } from './corpus.ts';

test('a bad definition is refused, and an option that is not built is named', () => {
  const vector = 'SCHEMA v VECTOR FLAT';
  const cases = {
    'ON HASH': 'No schema found',
    SCHEMA: 'Fields arguments are missing',
    'COLOR red SCHEMA a TAG': 'Unknown argument `COLOR`',
    'SCHEMA a': 'Field `a` does not have a type',
    'SCHEMA a DATE': 'Invalid field type for field `a`',
    'SCHEMA a TAG b AS a TEXT': 'Duplicate field in schema - a',
    'SCHEMA a TAG SEPARATOR ab': 'Tag separator must be a single character. Got `ab`',
    'PREFIX 9 a SCHEMA a TAG': 'Bad arguments for PREFIX: Expected an argument, but none provided',
    'LANGUAGE Klingon SCHEMA a TEXT': 'Invalid language',
    'ON JSON SCHEMA $.[ TAG': /^Invalid JSONPath/,
    [`${vector} 4 TYPE FLOAT32 DIM 2`]: /without specifying DISTANCE_METRIC/,
    [`${vector} 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 4`]: 'Bad arguments for algorithm FLAT: M',
    'TEMPORARY 0 SCHEMA a TAG': 'Bad arguments for TEMPORARY: Value is outside acceptable bounds',
    'LANGUAGE Basque SCHEMA a TEXT': 'ERR LANGUAGE basque is not supported',
    'SCHEMA a GEOSHAPE': 'ERR GEOSHAPE is not supported',
  };
  for (const [schema, message] of Object.entries(cases)) assert.throws(() => define(schema), { message }, schema);
});

test('a definition survives JSON, and FT.ALTER appends to it', () => {
  const definition = define(
    'STOPWORDS 1 Ü SCHEMA a TAG SORTABLE v VECTOR HNSW 8 TYPE INT8 DIM 2 DISTANCE_METRIC IP M 4',
  );
  assert.deepEqual(JSON.parse(JSON.stringify(definition)), definition);
  const { attributes } = alterDefinition(definition, ['SCHEMA', 'ADD', 'b', 'NUMERIC']);
  assert.deepEqual(
    attributes.map(({ name }) => name),
    ['a', 'v', 'b'],
  );
});

test('a JSON path may select several values', () => {
  const corpus = new Corpus(
    'ON JSON SCHEMA $.tags AS tags TAG $..n AS n NUMERIC $.lines[*] AS lines TEXT ' +
      '$.v AS v VECTOR FLAT 6 TYPE FLOAT64 DIM 2 DISTANCE_METRIC COSINE',
    {
      a: '{"tags":["x,y",true,null],"n":[1,2.5],"inner":{"n":9},"lines":["one two","three"],"v":[[1,0],[0,1]]}',
      b: '{"tags":"x","n":null,"v":[-1,0]}',
    },
  );
  const cases = { '@tags:{x}': 'b', '@tags:{x\\,y} @tags:{true}': 'a', '@n:[9] @n:[2.5]': 'a', '"two three"': '' };
  for (const [query, keys] of Object.entries(cases)) assert.equal(corpus.keys(query), keys, query);
  const params = [['q', Buffer.from(new Float64Array([0, 2]).buffer).toString('latin1')]] as const;
  const distances = corpus.matches('*=>[KNN 2 @v $q]', { params }).map(({ sortValue }) => sortValue);
  assert.deepEqual(distances, [0, 1]);
});

test('FILTER sees the key, the attributes and other fields', () => {
  const keys = {
    a1: { years: '20', kind: 'x' },
    a2: { years: '9', kind: 'x' },
    a3: { years: '20' },
    b: { years: '20' },
  };
  const indexed = (filter: string): string =>
    new Corpus(`FILTER ${filter} SCHEMA years AS age NUMERIC`, keys).keys('*');
  assert.equal(indexed('@age>16&&startswith(@__key,"a")'), 'a1 a3');
  assert.equal(indexed('@kind=="x"'), 'a1 a2');
  assert.throws(() => indexed('@age>'), /offset/);
});

test('every type of vector element is decoded', () => {
  const blobs = { FLOAT16: '003e00c0', BFLOAT16: 'c03f00c0', FLOAT32: floats(1.5, -2).toString('hex') };
  const vectorIn = (type: string, hex: string): number[] => {
    const corpus = new Corpus(`SCHEMA v VECTOR FLAT 6 TYPE ${type} DIM 2 DISTANCE_METRIC L2`, {
      a: { v: Buffer.from(hex, 'hex') },
    });
    const value = corpus.documents.get('a')?.values[0];
    return value?.type === 'VECTOR' ? [...(value.vectors[0] ?? [])] : [];
  };
  for (const [type, hex] of Object.entries(blobs)) assert.deepEqual(vectorIn(type, hex), [1.5, -2], type);
  assert.deepEqual([vectorIn('INT8', '01ff'), vectorIn('UINT8', '01ff')].flat(), [1, -1, 1, 255]);
});

test('each metric gives the distance of its formula', () => {
  const params = [['q', floats(1, 2, 3, 4, 5, 3).toString('latin1')]] as const;
  for (const [metric, distance] of Object.entries({ L2: 24, IP: 1 - 38, COSINE: 1 - Math.fround(38 / (8 * 6)) })) {
    const corpus = new Corpus(`SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 6 DISTANCE_METRIC ${metric}`, {
      a: { v: floats(4, 2, 2, 2, 2, 2) },
    });
    assert.equal(corpus.matches('*=>[KNN 1 @v $q]', { params })[0]?.sortValue, distance, metric);
  }
});

test('a value that does not fit its attribute is a failure', () => {
  const cases: readonly (readonly [string, Contents])[] = [
    ['SCHEMA a NUMERIC', { a: '' }],
    ['SCHEMA a NUMERIC', { a: 'nan' }],
    ['SCHEMA a GEO', { a: '0,90' }],
    ['SCHEMA a VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2', { a: floats(1) }],
    ['ON JSON SCHEMA $.a NUMERIC', '{"a":"1"}'],
    ['ON JSON SCHEMA $.a TEXT', '{"a":{}}'],
    ['ON JSON SCHEMA $.a VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2', '{"a":[1,"2"]}'],
  ];
  for (const [schema, contents] of cases) {
    assert.ok(readDocument(define(schema), sourceOf(contents)) instanceof IndexingFailure, schema);
  }
});

// Terms are stored. If this test fails, the change needs a new ANALYZER_VERSION.
test('the terms and stems of analyzer version 1 do not change', () => {
  const { definition, documents } = new Corpus('SCHEMA t TEXT PHONETIC dm:en g TAG n NUMERIC m TAG INDEXMISSING', {
    a: { t: 'The Dogs, generously', g: 'A b', n: '-1' },
  });
  const terms = [...documents.values()].flatMap((document) => termsOf(definition, document));
  assert.deepEqual(
    terms.map(({ attribute, value }) => `${attribute}${value}`),
    [
      '0vdogs',
      '0sdog',
      '0pTKS',
      '0vgenerously',
      '0sgenerous',
      '0pJNRSL',
      '1va b',
      `2v\x40\x0f${'\xff'.repeat(6)}`,
      '3m',
    ],
  );
  const stems = { french: 'continuellement', italian: 'abbandonata', spanish: 'corriendo', dutch: 'lichamelijk' };
  assert.deepEqual(
    Object.entries(stems).map(([language, word]) => stemOf(word, language)),
    ['continuel', 'abbandon', 'corr', 'licham'],
  );
});
