/** One moment for all nodes: what `kvorum backup --cluster` does when one of them is not still. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTick } from 'node:timers/promises';
import type { Answer } from '../../src/tools/ask-server.ts';
import { flushInTurns, takeMoment } from '../../src/tools/backup/moment.ts';
import { sum } from '../../src/util/arrays.ts';

/** Answers of a node that is still, unless a word has others: each is given once, in order. */
class FakeNode {
  readonly address: string;
  readonly asked: string[] = [];
  private readonly unusual: Partial<Record<string, (Answer | Error)[]>>;

  constructor(address: string, unusual: Partial<Record<string, (Answer | Error)[]>> = {}) {
    this.address = address;
    this.unusual = unusual;
  }

  call(...words: readonly string[]): Promise<Answer> {
    const [, word = '', ...rest] = words;
    this.asked.push([word, ...rest].join(' '));
    const answer = this.unusual[word]?.shift();
    if (answer instanceof Error) return Promise.reject(answer);
    if (answer !== undefined) return Promise.resolve(answer);
    if (word === 'TAKE') return Promise.resolve([`${this.address}-${this.asked.length}`, 7]);
    return Promise.resolve(word === 'RELEASE' ? 4_000 : 'OK');
  }
}

const parts = {
  timers: {
    after: (_ms: number, callback: () => void) => {
      setImmediate(callback);
      return { cancel: () => undefined };
    },
    every: () => assert.fail('nothing is periodic'),
    atTickEnd: (callback: () => void) => void setImmediate(callback),
  },
  clock: { wallMs: () => 1_234 },
  print: () => undefined,
};

void test('every node flushes beforehand, but never more than half at once, and in at most three turns', async () => {
  for (const count of [3, 4, 5, 7, 100]) {
    const turns: number[] = [];
    let flushing = 0;
    const callDisk = async (): Promise<Answer> => {
      if (flushing++ === 0) turns.push(0);
      turns[turns.length - 1] = flushing;
      await nextTick();
      flushing--;
      return 'OK';
    };
    await flushInTurns(Array.from({ length: count }, () => ({ callDisk })));
    assert.equal(sum(turns), count);
    assert.ok(turns.length <= 3 && turns.every((size) => 2 * size <= count), `${count} nodes: ${turns.join(', ')}`);
  }
});

void test('no node goes on before all have taken', async () => {
  const nodes = [new FakeNode('a'), new FakeNode('b', { RELEASE: [9_000] })];
  const moment = await takeMoment(nodes, parts);
  assert.equal(moment.heldMs, 9);
  assert.deepEqual(
    moment.taken.map(({ name }) => name),
    ['a-2', 'b-2'],
  );
  assert.deepEqual(nodes[0]?.asked, ['HOLD 250', 'TAKE', 'RELEASE a-2']);
});

void test('if one was not still, all let go of what they took and try again', async () => {
  const cases = [
    { HOLD: [new Error('b: TRYAGAIN writes in progress did not complete in time')] },
    { RELEASE: [null] },
    { TAKE: [['b-other', 8]] },
  ];
  for (const unusual of cases) {
    const nodes = [new FakeNode('a'), new FakeNode('b', unusual)];
    const { taken } = await takeMoment(nodes, parts);
    const [first] = nodes as [FakeNode];
    const holds = first.asked.filter((words) => words.startsWith('HOLD'));
    assert.deepEqual(holds, ['HOLD 250', 'HOLD 500'], 'the second time a little longer');
    const took = first.asked.filter((words) => words === 'TAKE').length;
    assert.equal(first.asked.filter((words) => words.startsWith('END')).length, took - 1);
    assert.equal(taken[0]?.name, `a-${first.asked.length - 1}`);
  }
});

void test('a node that fails, or never is still, is named; none is left waiting', async () => {
  const broken = [new FakeNode('a'), new FakeNode('b', { TAKE: [new Error('b: the disk is full')] })];
  await assert.rejects(takeMoment(broken, parts), /b: the disk is full/);
  assert.deepEqual(broken[0]?.asked, ['HOLD 250', 'TAKE', 'RELEASE a-2', 'END a-2']);
  const late = Array.from({ length: 10 }, () => null);
  await assert.rejects(
    takeMoment([new FakeNode('a', { RELEASE: late })], parts),
    /a resumed writes too early; try again/,
  );
});
