import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { WordWriter } from '../../src/dispatch/scripts/lua-words.ts';
import type { LuaValue } from '../../src/lua/values.ts';

function textsOf(writer: WordWriter, values: readonly LuaValue[], site = 1): string[] | undefined {
  return writer
    .write(values, site)
    ?.copy()
    .words()
    .map((word) => Buffer.from(word).toString('latin1'));
}

const wholes = fc.oneof(
  fc.integer(),
  fc.maxSafeInteger(),
  fc.constantFrom(1, 9, 10, 99_999_999, 100_000_000, 100_000_001, 1_700_000_000_000, 2 ** 53, -(2 ** 53)),
);

test('whole numbers are words as JavaScript writes them', () => {
  const writer = new WordWriter();
  fc.assert(fc.property(fc.array(wholes), (values) => assert.deepEqual(textsOf(writer, values), values.map(String))));
});

test('other numbers have 17 digits, and minus zero its sign', () => {
  const writer = new WordWriter();
  const given = [0.1, -0, 0, 2 ** 54, 1e100, -1.5, Infinity];
  assert.deepEqual(textsOf(writer, given), [
    '0.10000000000000001',
    '-0',
    '0',
    '18014398509481984',
    '1e+100',
    '-1.5',
    'inf',
  ]);
});

test('words are whole wherever a chunk ends, and whatever the command before had', () => {
  const writer = new WordWriter();
  const text = fc.oneof(
    fc.constantFrom('hset', 'a key that comes again', 'x'.repeat(40_000), 'y'.repeat(70_000), ''),
    fc.string({ unit: fc.integer({ min: 0, max: 255 }).map((code) => String.fromCharCode(code)) }),
  );
  fc.assert(
    fc.property(fc.array(text, { minLength: 1 }), fc.constantFrom(1, 2, 257), (values, site) =>
      assert.deepEqual(textsOf(writer, values, site), values),
    ),
  );
  assert.equal(textsOf(writer, ['hset', 'key', true]), undefined);
  assert.deepEqual(textsOf(writer, ['hset', 'key', 'field']), ['hset', 'key', 'field']);
});

test('words that come again from a place in a script are not written again, and those of earlier commands stay', () => {
  const writer = new WordWriter();
  const first = writer.write(['hset', 'key', 1, 0], 7)?.words() ?? [];
  writer.write(['get', 'other'], 8);
  const second = writer.write(['hset', 'next', 1, -0], 7)?.words() ?? [];
  const texts = (words: Uint8Array[]): string => words.map((word) => Buffer.from(word).toString()).join(' ');
  assert.deepEqual([texts(first), texts(second)], ['hset key 1 0', 'hset next 1 -0']);
  assert.deepEqual(
    second.map(({ byteOffset }, i) => byteOffset === first[i]?.byteOffset),
    [true, false, true, false],
  );
});
