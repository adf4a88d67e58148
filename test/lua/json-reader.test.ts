/** Objects take the names of the last one at their depth: that must never show. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { JsonReader } from '../../src/lua/json-reader.ts';
import { LuaTable, type LuaValue } from '../../src/lua/values.ts';

const SETTINGS = {
  encodeDepth: 10,
  decodeDepth: 10,
  digits: 14,
  sparseConverts: false,
  sparseRatio: 2,
  sparseSafe: 10,
  encodeInvalid: 'off',
  decodeInvalid: true,
  keepBuffer: true,
} as const;

/** The fields of the objects in a list, in their order. */
function fieldsOf(json: string): LuaValue[][][] {
  const list = new JsonReader(json, SETTINGS).read();
  assert.ok(list instanceof LuaTable);
  return list.items.slice(1).map((each) => {
    assert.ok(each instanceof LuaTable);
    return each.keys.map((key, i) => [key, each.values[i]]);
  });
}

test('names with escapes are not taken for those that look alike', () => {
  assert.deepEqual(fieldsOf(String.raw`[{"a\\b":1},{"a\b":2},{"a\\b":3}]`), [
    [['a\\b', 1]],
    [['a\b', 2]],
    [['a\\b', 3]],
  ]);
});

test('objects with fewer, more, other or repeated names have their own fields', () => {
  assert.deepEqual(
    fieldsOf('[{"a":1,"b":2},{"a":3},{"a":4,"b":5},{"a":6,"b":7,"c":8},{"a":9,"a":10},{"b":11,"a":12}]'),
    [
      [
        ['a', 1],
        ['b', 2],
      ],
      [['a', 3]],
      [
        ['a', 4],
        ['b', 5],
      ],
      [
        ['a', 6],
        ['b', 7],
        ['c', 8],
      ],
      [['a', 10]],
      [
        ['b', 11],
        ['a', 12],
      ],
    ],
  );
});

test('short decimals are the nearest numbers', () => {
  for (const digits of ['0.1', '1.005', '-2.675', '123456.789012', '0.00001', '99999999.9999', '4.35', '-0']) {
    assert.ok(Object.is(new JsonReader(digits, SETTINGS).read(), Number(digits)), digits);
  }
});
