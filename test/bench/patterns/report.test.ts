import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Column, reportOf, YARDSTICK } from './report.ts';

function column(title: string, yardstick: number, rate: number, error?: string): Column {
  const cell = { longestMs: 1, cpuUs: 1, error: undefined };
  const cells = new Map([
    [YARDSTICK, { ...cell, rate: yardstick }],
    ['lock', { ...cell, rate, error }],
  ]);
  return { title, isJudged: title !== 'other', cells };
}

void test('a cliff is a failed step, or less than a fifth of the ratio that GET and SET reach', () => {
  const { cliffs } = reportOf([
    column('redis', 10_000, 5_000),
    column('1', 1_000, 101),
    column('3', 1_000, 99),
    column('5', 1_000, 500, 'TRYAGAIN'),
    column('other', 1_000, 1),
  ]);
  assert.deepEqual(cliffs, ['lock on 3', 'lock on 5 (TRYAGAIN)']);
});
