/** What a command is given cannot be changed by mistake: the compiler refuses it. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Copier } from '../../src/util/bytes.ts';
import { Args } from '../../src/commands/args.ts';
import type { Found } from '../../src/engine/store.ts';
import type { Elements } from '../../src/keyspace/cells/elements.ts';
import type { View } from '../../src/keyspace/rows/view.ts';

/** The methods of T that can be called. */
type Callable<T> = {
  [Name in keyof T]: [ThisParameterType<T[Name]>] extends [never] ? never : Name;
}[keyof T];

/** 'reads only' if no method of T writes to it. The build fails if an answer below is another one. */
type Access<T> =
  Extract<Callable<T>, 'copyWithin' | 'fill' | 'reverse' | 'set' | 'sort'> extends never ? 'reads only' : 'writes';

void test('bytes of the engine and of a connection can only be read', () => {
  const found: Access<Found['bytes']> = 'reads only';
  const value: Access<ReturnType<View['string']>> = 'reads only';
  const element: Access<NonNullable<ReturnType<Elements['get']>>> = 'reads only';
  const word: Access<ReturnType<Args['at']>> = 'reads only';
  const own: Access<Uint8Array> = 'writes';
  assert.deepEqual([found, value, element, word, own].indexOf('writes'), 4);
});

void test('a copier copies every length between arrays that change, and nothing beside it', () => {
  const copier = new Copier();
  const sources = [3, 7].map((step) => Uint8Array.from({ length: 400 }, (_, i) => 255 - i * step).subarray(step));
  for (let length = 0; length < 300; length++) {
    const source = sources[length % 2] as Uint8Array;
    const [target, wanted] = [new Uint8Array(320).subarray(1), new Uint8Array(319)];
    wanted.set(source.subarray(5, 5 + length), 2);
    assert.equal(copier.copy(target, 2, source, 5, 5 + length), 2 + length);
    assert.deepEqual(target, wanted);
  }
});

void test('copies of words outlast their source and each other, whatever their size and number', () => {
  const lists = [0, 1, 9, 300, 4_000, 5_000, 20_000].flatMap((length) =>
    ['a', 'b', 'c', 'd', 'e'].map((letter) => ['', letter.repeat(length), 'end']),
  );
  const copies = lists.map((words) => {
    const args = Args.of(...words);
    const copy = args.copy();
    (args.bytes as Uint8Array).fill(0);
    return copy;
  });
  assert.deepEqual(
    copies.map((copy) => copy.words().map((_, i) => copy.text(i))),
    lists,
  );
  const many = new Args(Uint8Array.of(1, 2, 3), 0);
  for (let i = 0; i < 1_500_000; i++) many.push(i % 3, (i % 3) + 1);
  assert.ok(many.starts instanceof Uint32Array, 'so many are kept outside of the heap');
  assert.deepEqual([...many.copy().at(1_499_999), ...many.at(4)], [3, 2]);
});
