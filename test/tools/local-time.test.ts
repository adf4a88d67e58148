/** The times of `kvorum events`, in a zone whose clocks went forward in the night before. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { localTimeText, timeIn } from '../../src/tools/local-time.ts';

process.env['TZ'] = 'Europe/Berlin';
const NOW_MS = Date.parse('2030-03-31T09:00+02:00');

test('ages, times of day and dates are local', () => {
  const cases = {
    '90m': '2030-03-31 07:30:00.000',
    '03:00': '2030-03-31 03:00:00.000',
    '23:15:07': '2030-03-30 23:15:07.000',
    '2030-01-31': '2030-01-31 00:00:00.000',
    '2030-01-31T03:00Z': '2030-01-31 04:00:00.000',
    '2030-01-31 03:00:00.123': '2030-01-31 03:00:00.123',
  };
  for (const [text, shown] of Object.entries(cases)) assert.equal(localTimeText(timeIn(text, NOW_MS)), shown);
});

test('the end of a period follows its start', () => {
  assert.equal(localTimeText(timeIn('09:10', NOW_MS, timeIn('08:50', NOW_MS))), '2030-03-31 09:10:00.000');
  assert.equal(localTimeText(timeIn('00:10', NOW_MS, timeIn('2030-01-05T23:50', NOW_MS))), '2030-01-06 00:10:00.000');
});

test('anything else is refused', () => {
  for (const text of ['', '15', '24:00', 'yesterday', '2030-02-30', '2030-13-01', '1960-01-01']) {
    assert.throws(() => timeIn(text, NOW_MS), /is not a time/, text);
  }
});
