import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeText } from '../../src/util/byte-text.ts';
import { FuzzyWalk } from '../../src/search/query/fuzzy-walk.ts';
import { hasStem, stemOf } from '../../src/search/query/languages.ts';
import { matchesPattern } from '../../src/search/query/patterns.ts';
import { Prng } from '../sim/prng.ts';

/** The last three are not UTF-8 on their own. */
const LETTERS = [...['a', 'b', 'c', 'd', 'e', 'z', 'é', 'я', '😀'].map(encodeText), '\xc3', '\xa9', '\xff'];

void test('a fuzzy walk skips many words, and none that matches', () => {
  const random = new Prng(1);
  const word = (): string =>
    Array.from({ length: 1 + random.below(6) }, () => random.pick(LETTERS.slice(0, random.pick([6, 6, 12])))).join('');
  const words = [...new Set(Array.from({ length: 2_000 }, word))].sort();
  let skipped = 0;
  for (let i = 0; i < 60; i++) {
    const pattern = { kind: 'fuzzy', text: word(), distance: 1 + (i % 3) } as const;
    const walk = new FuzzyWalk(pattern.text, pattern.distance);
    let next = '';
    for (const each of words) {
      if (each < next) skipped++;
      else next = walk.skipFrom(each) ?? '';
      assert.ok(next === '' || (each < next && !matchesPattern(pattern, each)), JSON.stringify([pattern, each, next]));
    }
  }
  assert.ok(skipped > 10 * words.length, `${skipped} words were skipped`);
});

void test('a fuzzy walk goes straight to the next text that would match', () => {
  const walk = new FuzzyWalk('house', 1);
  assert.deepEqual(
    ['maze', 'mild', 'muse', 'hotel'].map((word) => walk.skipFrom(word)),
    ['mhouse', 'mouse', 'nhouse', 'hotse'],
  );
});

void test('a fuzzy walk does not pass a matching word that the dictionary has cut short', () => {
  const next = new FuzzyWalk('x'.repeat(300), 1).skipFrom('ab');
  assert.ok(next !== undefined && next > 'ab' && next <= `a${'x'.repeat(250)}`, next);
});

void test('the shortcut of hasStem holds for words that are hardly more than an ending', () => {
  const endings = 'ies sses ing eed ational ization ousness iviti ement ying yed icate alize s e y'.split(' ');
  for (const word of ['', 'y', 'a', 's', "'"].flatMap((first) =>
    endings.flatMap((a) => [first + a, ...endings.map((b) => first + a + b)]),
  )) {
    assert.ok(hasStem(word, 'english', stemOf(word, 'english')), word);
  }
});
