import assert from 'node:assert/strict';
import { test } from 'node:test';
import { beginOutage, lastUnplannedGapMs, type Outage } from '../../src/features/restore/planned-gap.ts';

const HOUR = 3_600_000;

/** A restore that takes an hour. */
function restoreAt(nowMs: number, lastGapMs: number, last?: Outage, lagMs = 1_000): Outage | undefined {
  const outage = beginOutage(last, { toMs: nowMs - lagMs, lastGapMs }, nowMs);
  return outage && { ...outage, toMs: nowMs + HOUR };
}

const unplanned = (outage: Outage | undefined, lastGapMs: number): number =>
  lastUnplannedGapMs(outage, { toMs: lastGapMs, lastGapMs });

test('the gap of a restore is planned, and a later one is not', () => {
  const outage = restoreAt(2 * HOUR, 0);
  assert.equal(unplanned(outage, 3 * HOUR + 900), 0);
  assert.equal(unplanned(outage, 4 * HOUR), 4 * HOUR);
});

test('restores do not hide an earlier gap', () => {
  const second = restoreAt(5 * HOUR, 3 * HOUR, restoreAt(2 * HOUR, HOUR));
  assert.equal(unplanned(second, 6 * HOUR), HOUR);
});

test('a gap that began long before the restore is not planned', () => {
  assert.equal(unplanned(restoreAt(2 * HOUR, 0, undefined, HOUR), 3 * HOUR), 3 * HOUR);
});
