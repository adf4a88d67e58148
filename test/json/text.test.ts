/**
 * The parser and the serialiser, with `JSON.parse` as the oracle. `KVORUM_FUZZ_RUNS` sets the number of runs, and
 * fast-check prints the seed of a failure, which `KVORUM_FUZZ_SEED` replays.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { MAX_DEPTH, MAX_DOCUMENT_BYTES, MAX_VALUES } from '../../src/json/limits.ts';
import { parseJson } from '../../src/json/parse.ts';
import { encodeDocument, serializeJson } from '../../src/json/serialize.ts';
import { JsonError, JsonSyntaxError } from '../../src/json/value.ts';
import { fuzzOptions } from '../support/fuzz-options.ts';
import { documents, plainOf } from './documents.ts';

void test('numbers are spelled as RedisJSON spells them', () => {
  const spellings = [
    ['1.0', '1.0'],
    ['1e2', '100.0'],
    ['-0', '-0.0'],
    ['1e15', '1000000000000000.0'],
    ['1e16', '1e16'],
    ['0.00001', '0.00001'],
    ['0.0000012', '1.2e-6'],
    ['9007199254740993', '9007199254740993'],
    ['18446744073709551616', '1.8446744073709552e19'],
    ['-9223372036854775809', '-9.223372036854776e18'],
  ] as const;
  for (const [given, stored] of spellings) assert.equal(serializeJson(parseJson(given)), stored);
});

void test('a syntax error names its line and column', () => {
  const errors = [
    ['', 'EOF while parsing a value at line 1 column 0'],
    ['[1,\n 2,]', 'trailing comma at line 2 column 4'],
    ['{"é":1 2}', 'expected `,` or `}` at line 1 column 9'],
    ['{a:1}', 'key must be a string at line 1 column 2'],
    ['01', 'invalid number at line 1 column 2'],
    ['1e999', 'number out of range at line 1 column 5'],
    ['nul!', 'expected ident at line 1 column 4'],
    ['"a', 'EOF while parsing a string at line 1 column 2'],
    ['"\\ud800x"', 'unexpected end of hex escape at line 1 column 8'],
    ['1 1', 'trailing characters at line 1 column 3'],
  ] as const;
  for (const [text, message] of errors) assert.throws(() => parseJson(text), { message });
  assert.throws(() => parseJson(Uint8Array.of(0x22, 0xff, 0x22)), /not valid UTF-8/);
});

void test('what exceeds a limit is neither parsed nor stored', () => {
  const deepest = parseJson('['.repeat(MAX_DEPTH) + ']'.repeat(MAX_DEPTH));
  assert.equal(encodeDocument(deepest).length, 2 * MAX_DEPTH);
  assert.throws(() => encodeDocument([deepest]), /at most 128 levels deep/);
  assert.throws(() => parseJson('['.repeat(1_000_000)), /recursion limit exceeded at line 1 column 129/);
  assert.equal(encodeDocument('x'.repeat(MAX_DOCUMENT_BYTES - 2)).length, MAX_DOCUMENT_BYTES);
  assert.throws(() => encodeDocument('é'.repeat(MAX_DOCUMENT_BYTES / 2)), /at most 16.0 MiB/);
  assert.throws(() => parseJson(`[${'"",'.repeat(MAX_VALUES)}1]`), /at most 2000000 values/);
  const layout = { indent: 'x'.repeat(MAX_DOCUMENT_BYTES), newline: '', space: '' };
  assert.throws(() => serializeJson(deepest, layout), JsonError);
});

void test('every document survives being stored, and being indented', () => {
  fc.assert(
    fc.property(documents, (document) => {
      const stored = encodeDocument(document);
      assert.deepEqual(parseJson(stored), document);
      assert.deepEqual(encodeDocument(parseJson(stored)), stored);
      assert.deepEqual(parseJson(serializeJson(document, { indent: '\t', newline: '\r\n', space: ' ' })), document);
    }),
    fuzzOptions(300),
  );
});

const pieces = fc.constantFrom(
  ...'{ } [ ] , : " \\ \\u \\ud83d 00e9 - . e + 0 12 true null é \0 \n'.split(' '),
  ' ',
  '',
);

/** A valid text in which a few characters are replaced. */
const damagedTexts = fc
  .tuple(documents, fc.array(fc.tuple(fc.nat(), fc.nat(2), pieces), { maxLength: 2 }))
  .map(([document, edits]) => {
    let text = serializeJson(document);
    for (const [place, length, piece] of edits) {
      const at = place % (text.length + 1);
      text = text.slice(0, at) + piece + text.slice(at + length);
    }
    return Buffer.from(text);
  });

void test('damaged text is accepted if and only if JSON.parse accepts it', () => {
  const seen = { accepted: 0, refused: 0 };
  fc.assert(
    fc.property(damagedTexts, (bytes) => {
      let actual: unknown;
      try {
        actual = plainOf(parseJson(bytes));
      } catch (error) {
        if (!(error instanceof JsonSyntaxError)) throw error;
        // JavaScript accepts half of a surrogate pair, and turns a number that is too large into Infinity.
        if (!/hex escape|out of range/.test(error.message)) assert.throws(() => JSON.parse(bytes.toString()));
        seen.refused++;
        return;
      }
      assert.deepEqual(actual, JSON.parse(bytes.toString()));
      seen.accepted++;
    }),
    fuzzOptions(1000),
  );
  assert.ok(seen.accepted > 0 && seen.refused > 0);
});
