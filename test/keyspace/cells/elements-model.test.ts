/** Scans among many staged changes agree with a map, and see nothing that is changed after their start. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { packCollection, PackedElements, readCollectionHead } from '../../../src/keyspace/cells/element-pack.ts';
import { ELEMENT, Elements } from '../../../src/keyspace/cells/elements.ts';
import { Row } from '../../../src/keyspace/rows/row.ts';
import { EMPTY } from '../../../src/util/bytes.ts';
import { Prng } from '../../sim/prng.ts';

const KEYS = 60;
const TAGS = [ELEMENT, ELEMENT + 1];
const byte = (value: number): Uint8Array => Uint8Array.of(value);

function run(seed: number): void {
  const random = new Prng(seed);
  const models = TAGS.map((tag) => ({
    tag,
    values: Array.from({ length: KEYS }, (): number | undefined => (random.chance(0.7) ? 0 : undefined)),
  }));
  const stored = models.flatMap(({ tag, values }) =>
    values.flatMap((value, key) => (value === undefined ? [] : { tag, key: byte(key), value: byte(value) })),
  );
  const packed = packCollection(stored.length, EMPTY, stored);
  let elements = new Elements(new Row(0), new PackedElements(packed, readCollectionHead(packed).end), 0, EMPTY);
  let lent: Uint8Array[] = [];
  const lend = (value: number): Uint8Array => lent[lent.push(byte(value)) - 1] as Uint8Array;
  const change = ({ tag, values }: (typeof models)[number], key: number): void => {
    if (random.chance(0.5)) elements.set(tag, lend(key), lend((values[key] = random.between(1, 99))));
    else if (elements.delete(tag, lend(key))) values[key] = undefined;
  };
  for (let step = 0; step < 150; step++) {
    const model = random.pick(models);
    const { tag, values } = model;
    change(model, random.between(0, KEYS - 1));
    if (random.chance(0.05)) {
      const from = 6 * random.between(0, 9);
      elements.dropRange({ tag, lower: byte(from), upper: byte(from + 6) }, 0);
      values.fill(undefined, from, from + 6);
    }
    if (random.chance(0.03)) {
      elements.detach(0);
      for (const bytes of lent) bytes.fill(0xdd);
      lent = [];
      elements = new Elements(new Row(0), elements.base, 0, EMPTY, elements);
    }
    const from = random.pick([0, random.between(0, KEYS)]);
    const end = random.pick([KEYS, random.between(from, KEYS)]);
    const reverse = random.chance(0.5);
    const expected = [...values.entries()].slice(from, end).filter(([, value]) => value !== undefined);
    if (reverse) expected.reverse();
    const most = random.pick([1, 3, KEYS]);
    const seen: unknown[] = [];
    elements.each(
      tag,
      { reverse, ...(from > 0 && { lower: byte(from) }), ...(end < KEYS && { upper: byte(end) }) },
      (key, value) => {
        if (random.chance(0.5 / most)) change(model, random.pick([key[0] as number, random.between(0, KEYS - 1)]));
        return seen.push([key[0], value[0]]) < most;
      },
    );
    assert.deepEqual(seen, expected.slice(0, most), `seed ${seed}, step ${step}`);
  }
}

test('random scans and changes', () => {
  for (let seed = 1; seed <= 200; seed++) run(seed);
});
