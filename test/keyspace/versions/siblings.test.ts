import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { utf8 } from '../../../src/util/bytes.ts';
import { decodeContext, encodeContext } from '../../../src/keyspace/versions/causal-context.ts';
import {
  type CausalContext,
  EMPTY_ROW,
  hasSeen,
  joinVectors,
  liveValues,
  NO_CONTEXT,
  removeSiblings,
  visible,
  writeSibling,
  type SiblingRow,
  type VersionVector,
} from '../../../src/keyspace/versions/siblings.ts';
import { Prng } from '../../sim/prng.ts';

function upTo(vector: VersionVector): CausalContext {
  return { vector, dots: [] };
}

function put(
  row: SiblingRow,
  context: VersionVector,
  stamp: number,
  actor: number,
  text = `${stamp}.${actor}`,
): SiblingRow {
  return writeSibling(row, upTo(context), { dot: { stamp, actor }, value: utf8(text), expiresAtMs: 0 });
}

/** Whether `a` has seen everything that `b` has. */
function descends(a: VersionVector, b: VersionVector): boolean {
  return b.every((entry) => hasSeen(upTo(a), entry));
}

function shown(row: SiblingRow): string[] {
  return row.values.map((sibling) => Buffer.from(sibling.value).toString());
}

void test('a write that has read replaces what it read; two that have not stand side by side until one has', () => {
  const first = put(EMPTY_ROW, [], 1, 1);
  const second = put(first, first.vector, 2, 1);
  assert.deepEqual(shown(second), ['2.1']);
  const concurrent = put(second, first.vector, 3, 2);
  assert.deepEqual(shown(concurrent), ['2.1', '3.2']);
  assert.deepEqual(shown(put(concurrent, concurrent.vector, 4, 1)), ['4.1']);
});

void test('no sibling explosion: two clients that each write over what they read last leave two values, not all', () => {
  // The example of the paper: interleaved clients through one coordinator.
  let row = EMPTY_ROW;
  let mine: VersionVector = [];
  let yours: VersionVector = [];
  for (let stamp = 1; stamp < 40; stamp += 2) {
    row = put(row, mine, stamp, 1);
    mine = joinVectors(mine, [{ stamp, actor: 1 }]);
    row = put(row, yours, stamp + 1, 2);
    yours = joinVectors(yours, [{ stamp: stamp + 1, actor: 2 }]);
  }
  assert.equal(row.values.length, 2);
});

void test('a removal removes what it has seen; what is concurrent to it stays, what it removed does not come back', () => {
  const first = put(EMPTY_ROW, [], 1, 1);
  const both = put(first, [], 2, 2);
  const removed = removeSiblings(both, first);
  assert.deepEqual(shown(removed), ['2.2']);
  const gone = removeSiblings(both, both);
  assert.deepEqual(shown(gone), []);
  assert.ok(descends(gone.vector, both.vector), 'a tombstone still knows what it has seen');
});

void test('GET shows the newest dot that has not expired; the expired one stays seen', () => {
  const row = writeSibling(put(EMPTY_ROW, [], 1, 1), NO_CONTEXT, {
    dot: { stamp: 2, actor: 2 },
    value: utf8('b'),
    expiresAtMs: 100,
  });
  assert.deepEqual(visible(row, 99)?.dot, { stamp: 2, actor: 2 });
  assert.deepEqual(visible(row, 100)?.dot, { stamp: 1, actor: 1 });
  assert.equal(liveValues(row, 100).length, 1);
  assert.ok(hasSeen(row, { stamp: 2, actor: 2 }));
});

void test('against a model of sets: a value is there until somebody who has seen it replaces or removes it', () => {
  fc.assert(
    fc.property(fc.integer({ min: 0, max: 1_000_000 }), (seed) => {
      const random = new Prng(seed);
      let row = EMPTY_ROW;
      const alive = new Set<string>();
      const contexts: { vector: VersionVector; seen: readonly string[] }[] = [{ vector: [], seen: [] }];
      for (let stamp = 1; stamp < 60; stamp++) {
        const { vector, seen } = random.pick(contexts);
        const dice = random.next();
        if (dice < 0.7) {
          const actor = 1 + random.below(3);
          row = dice < 0.15 ? removeSiblings(row, upTo(vector)) : put(row, vector, stamp, actor);
          for (const dot of seen) alive.delete(dot);
          if (dice >= 0.15) alive.add(`${stamp}.${actor}`);
        } else contexts.push({ vector: row.vector, seen: [...alive] });
        assert.deepEqual(shown(row), [...alive]);
        assert.ok(row.values.every((sibling) => hasSeen(row, sibling.dot)));
      }
    }),
    { numRuns: 200 },
  );
});

void test('vectors: descends, join', () => {
  const a = [{ stamp: 3, actor: 1 }];
  const b = [
    { stamp: 2, actor: 1 },
    { stamp: 1, actor: 2 },
  ];
  assert.ok(!descends(a, b) && !descends(b, a));
  assert.ok(descends(joinVectors(a, b), a) && descends(joinVectors(a, b), b));
  assert.ok(descends(a, []) && !descends([], a) && descends(a, a));
});

void test('a context comes back for its own row only; damage and other rows are refused', () => {
  const row = utf8('row');
  fc.assert(
    fc.property(fc.uniqueArray(fc.integer({ min: 0, max: 0xffff_ffff }), { maxLength: 6 }), fc.nat(), (actors, at) => {
      const vector = actors.sort((a, b) => a - b).map((actor) => ({ stamp: actor * 3 + 1, actor }));
      const context = { vector, dots: at % 2 === 0 ? [] : [{ stamp: at, actor: 7 }] };
      const text = encodeContext(context, row);
      assert.deepEqual(decodeContext(text, row), context);
      assert.equal(decodeContext(text, utf8('other')), undefined);
      const place = at % text.length;
      const flipped = `${text.slice(0, place)}${text[place] === 'A' ? 'B' : 'A'}${text.slice(place + 1)}`;
      assert.equal(decodeContext(flipped, row), undefined);
      assert.equal(decodeContext(text.slice(0, place), row)?.vector.length ?? 0, 0);
    }),
  );
  assert.deepEqual(decodeContext('', row), NO_CONTEXT);
});
