/** The short ways from bytes to texts and copies, beside those of Node. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { bytesOf, latin1, pooledBytes, pooledCopy } from '../../src/util/bytes.ts';
import { recurringText } from '../../src/util/recurring-text.ts';

void test('a text is that of its bytes, though one that differs in a single byte was seen just before', () => {
  const edits = fc.array(fc.tuple(fc.nat(79), fc.nat(255)), { minLength: 20 });
  fc.assert(
    fc.property(
      fc.uint8Array({ minLength: 80, maxLength: 80 }),
      fc.nat(5),
      fc.nat(75),
      edits,
      (bytes, start, length, changes) => {
        for (const [at, byte] of changes) {
          bytes[at] = byte;
          const expected = Buffer.from(bytes).toString('latin1', start, start + length);
          assert.equal(recurringText(bytes, start, start + length), expected);
          assert.equal(latin1(bytes, start, start + length), expected);
          assert.deepEqual(bytesOf(expected), bytes.slice(start, start + length));
        }
      },
    ),
    { numRuns: 500 },
  );
});

void test('pooled memory begins as zeros, and is nobody else’s', () => {
  const sources = Array.from({ length: 300 }, (_, i) => new Uint8Array((i * 37) % 6_000).fill(i));
  const copies = sources.map((source) => {
    assert.deepEqual(pooledBytes(9), new Uint8Array(9));
    return pooledCopy(source);
  });
  assert.deepEqual(copies, sources);
});
