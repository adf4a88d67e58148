import assert from 'node:assert/strict';
import { test } from 'node:test';
import { WaitingLine } from '../../../src/repl/replica/waiting-line.ts';
import { EventLoop } from '../../sim/event-loop.ts';

void test('a request that joins an old queue has the journal closed as soon as one in a new queue', async () => {
  const loop = new EventLoop();
  let requests = 0;
  let refusals = 0;
  const line = new WaitingLine(loop.life(), 0, () => requests++);
  const waiter = { again: () => undefined, giveUp: () => refusals++ };
  line.add(waiter);
  await loop.advance(650);
  requests = 0;
  line.add(waiter);
  await loop.advance(150);
  assert.deepEqual([requests, refusals], [1, 0]);
  await loop.advance(500);
  assert.equal(refusals, 2);
});
