/** Small collections are packed the same way however their changes were made. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { PackedElements, packCollection, readCollectionHead } from '../../../src/keyspace/cells/element-pack.ts';
import { ELEMENT, Elements } from '../../../src/keyspace/cells/elements.ts';
import { Row } from '../../../src/keyspace/rows/row.ts';

const ROOM = 400;

const element = fc.record({
  tag: fc.constantFrom(ELEMENT, 0x20),
  key: fc.uint8Array({ maxLength: 3, max: 3 }),
  value: fc.option(fc.uint8Array({ maxLength: 5 })),
});

function elementsOf(packed: Uint8Array): Elements {
  const { count, meta, end } = readCollectionHead(packed);
  return new Elements(new Row(0), new PackedElements(packed, end), count, meta);
}

test('several changes are merged into a packed collection in one pass, if there is room', () => {
  fc.assert(
    fc.property(
      fc.array(element, { maxLength: 20 }),
      fc.array(element, { minLength: 1, maxLength: 20 }),
      fc.uint8Array({ maxLength: 4 }),
      (before, changes, meta) => {
        const first = elementsOf(packCollection(0, meta, []));
        for (const { tag, key, value } of before) first.set(tag, key, value ?? new Uint8Array(1));
        const elements = elementsOf(packCollection(first.count, meta, first.merged()));
        for (const { tag, key, value } of changes) {
          if (value === null) elements.delete(tag, key);
          else elements.set(tag, key, value);
        }
        const expected = packCollection(elements.count, meta, elements.merged());
        const into = new Uint8Array(ROOM);
        const length = elements.writePacked(into);
        assert.equal(length, expected.length);
        if (length <= ROOM) assert.deepEqual(into.subarray(0, length), expected);
      },
    ),
    { numRuns: 1000 },
  );
});
