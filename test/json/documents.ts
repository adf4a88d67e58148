/** Random JSON documents. */

import fc from 'fast-check';
import { isArray, isObject, type Json, MAX_INTEGER, MIN_INTEGER } from '../../src/json/value.ts';

const texts = fc.oneof(fc.constantFrom('a', 'b', '1', '2'), fc.string({ unit: 'binary', maxLength: 4 }));

const scalars: fc.Arbitrary<Json> = fc.oneof(
  fc.constantFrom(null, true, false, 1n, 2n, 1),
  fc.bigInt({ min: MIN_INTEGER, max: MAX_INTEGER }),
  fc.double({ noNaN: true, noDefaultInfinity: true }),
  texts,
);

function nested(depth: number): fc.Arbitrary<Json> {
  if (depth === 0) return scalars;
  const inner = nested(depth - 1);
  return fc.oneof(
    scalars,
    fc.array(inner, { maxLength: 4 }),
    fc.array(fc.tuple(texts, inner), { maxLength: 4 }).map((members) => new Map(members)),
  );
}

export const documents = nested(3);

/** The document as `JSON.parse` would return it. */
export function plainOf(value: Json): unknown {
  if (isArray(value)) return value.map(plainOf);
  if (isObject(value)) return Object.fromEntries([...value].map(([key, member]) => [key, plainOf(member)]));
  return typeof value === 'bigint' ? Number(value) : value;
}
