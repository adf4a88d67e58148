import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UploadWindow } from '../../../src/repl/transactions/upload-window.ts';

/** Fills the window, answers all parts, and returns how many there were. */
function round(window: UploadWindow, size: number, isPrompt: boolean): number {
  const answers: ((isPrompt: boolean) => void)[] = [];
  while (!window.isFull) answers.push(window.send(size));
  for (const answer of answers) answer(isPrompt);
  assert.equal(window.unanswered, 0);
  return answers.length;
}

void test('the window grows while a replica is prompt, and shrinks to one part while it is slow', () => {
  const window = new UploadWindow();
  const promptness = [true, true, true, false, false, false, true, true];
  assert.deepEqual(
    promptness.map((isPrompt) => round(window, 0.1, isPrompt)),
    [2, 4, 8, 8, 1, 1, 1, 2],
  );
});

void test('a prompt replica has at most four full parts unanswered', () => {
  const window = new UploadWindow();
  assert.deepEqual(
    [1, 2, 3].map(() => round(window, 1, true)),
    [2, 4, 4],
  );
});
