/** What paths select, and that no path can crash or block a node. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { Draft, outermost } from '../../src/json/draft.ts';
import { parseJson } from '../../src/json/parse.ts';
import { compilePath, type JsonPath } from '../../src/json/path.ts';
import { locate, select } from '../../src/json/select.ts';
import { serializeJson } from '../../src/json/serialize.ts';
import { cloneJson, countValues, type Json, JsonSyntaxError } from '../../src/json/value.ts';
import { fuzzOptions } from '../support/fuzz-options.ts';
import { documents } from './documents.ts';

const SHOP = parseJson(`{
  "limit": 10, "a b": 1, "ü:$-1": 2, "it's": 3, "l": [0, 1, 2, 3, 4],
  "books": [
    { "id": 1, "price": 8.0, "title": "Alpha", "tags": ["x", "y"], "sold": true },
    { "id": 2, "price": 12, "title": "beta 7", "tags": [], "sold": false, "like": "^b" },
    { "id": 3, "price": null, "inner": { "id": 4 } }
  ]
}`);

const SELECTIONS = [
  ['$.limit', '[10]'],
  ['limit', '[10]'],
  ['.books[0].id', '[1]'],
  ['["a b"]', '[1]'],
  ['$.ü:$-1', '[2]'],
  ["$['it\\'s', \"a\\u0020b\"]", '[3,1]'],
  ['$.l.[-1]', '[4]'],
  ['$.l[5,-6]', '[]'],
  ['$.l[3, 0, 3]', '[3,0,3]'],
  ['$.l[1:3]', '[1,2]'],
  ['$.l[-2:]', '[3,4]'],
  ['$.l[:99:2]', '[0,2,4]'],
  ['$.l[::-2]', '[4,2,0]'],
  ['$.l[::0]', '[]'],
  ['$.l[?(@ > 2)]', '[3,4]'],
  ['$..id', '[1,2,3,4]'],
  ['$..tags[*]', '["x","y"]'],
  ['$..[?(@.id >= 3)].id', '[3,4]'],
  ['$.books[?(@.price == 8)].id', '[1]'],
  ['$.books[?(@.price<$.limit)].id', '[1]'],
  ['$.books[?(@.price == null)].id', '[3]'],
  ['$.books[?(@.sold != true)].id', '[2,3]'],
  ['$.books[?(@.title)].id', '[1,2]'],
  ['$.books[?!@.title].id', '[3]'],
  ['$.books[?(@.id == 1 || @.id == 2 && @.price > 20)].id', '[1]'],
  ['$.books[?((@.id == 1 || @.id == 2) && @.price > 9)].id', '[2]'],
  ['$.books[?(@.tags[*] == "y")].id', '[1]'],
  ['$.books[?(@.tags[?(@ == "x")])].id', '[1]'],
  ['$.books[?(@.title =~ "(?i)^al")].id', '[1]'],
  ['$.books[?(@.title =~ "\\d$")].id', '[2]'],
  ['$.books[?(@.title =~ @.like)].id', '[2]'],
  ['$.books[?(@.title =~ "(")].id', '[]'],
] as const;

void test('paths select what they should', () => {
  for (const [path, values] of SELECTIONS) assert.equal(serializeJson(select(SHOP, compilePath(path))), values, path);
});

void test('a path cannot take unbounded time or stack', () => {
  assert.throws(() => compilePath(`$[?${'('.repeat(10_000)}`), /nested at most 32 levels/);
  const deep = parseJson('['.repeat(100) + ']'.repeat(100));
  assert.throws(() => select(deep, compilePath(`$${'..[?(@'.repeat(8)}${')]'.repeat(8)}`)), /may visit at most/);
  assert.deepEqual(select([`${'a'.repeat(5000)}!`], compilePath('$[?(@ =~ "^(a+)+$")]')), []);
});

void test('the copies that many matches need are refused before they are all made', () => {
  const draft = new Draft(null);
  const value = 'x'.repeat(1024 * 1024);
  for (let i = 0; i < 16; i++) draft.copyOf(value);
  assert.throws(() => draft.copyOf(value), /at most 16.0 MiB/);
});

const STEPS = '.a .b .* ..* ..a [0] [-1] [0,0,1] [1:] [::-1] ["1"] [?(@>1)] [?(@.a||!@[0])] [?(@=~"a")]'.split(' ');
const DEBRIS = `$ @ . [ ] ( ) ? : , ' " \\ - 1e9 == && ! null`.split(' ');

const paths = fc
  .array(fc.oneof({ arbitrary: fc.constantFrom(...STEPS), weight: 4 }, fc.constantFrom(...DEBRIS)), { maxLength: 4 })
  .map((pieces) => `$${pieces.join('')}`);

void test('any path is refused with its position, or finds places that can be deleted', () => {
  const seen = { refused: 0, deleted: 0 };
  fc.assert(
    fc.property(documents, paths, (document, text) => {
      let path: JsonPath;
      try {
        path = compilePath(text);
      } catch (error) {
        assert.ok(error instanceof JsonSyntaxError && /position \d+/.test(error.message));
        seen.refused++;
        return;
      }
      const draft = new Draft(cloneJson(document));
      const matches = locate(draft.root, path);
      for (const match of matches) assert.equal(draft.valueAt(match), match.value);
      if (path.steps.length === 0) return;
      const doomed = outermost(matches);
      draft.remove(doomed);
      assert.equal(countValues(draft.root), countValues(document) - sizeOf(doomed.map(({ value }) => value)));
      seen.deleted += doomed.length;
    }),
    fuzzOptions(1500),
  );
  assert.ok(seen.refused > 0 && seen.deleted > 0);
});

function sizeOf(values: Json[]): number {
  return countValues(values) - 1;
}
