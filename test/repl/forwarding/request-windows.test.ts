import assert from 'node:assert/strict';
import { test } from 'node:test';
import { msOfStamp, STAMPS_PER_MS } from '../../../src/keyspace/versions/hlc.ts';
import { RequestWindows } from '../../../src/repl/forwarding/request-windows.ts';

const START_MS = 1_000_000;
const WINDOW_MS = 50;

/** Returns how much a window is extended, `laterMs` after the coordinator's clock was seen `aheadMs` ahead. */
function leadMs(aheadMs: number, laterMs: number): number {
  const windows = new RequestWindows({ patienceMs: () => 25, remoteRttMs: () => 0, isLate: () => false });
  windows.expired(2, (START_MS + aheadMs) * STAMPS_PER_MS, START_MS);
  const wallMs = START_MS + laterMs;
  return msOfStamp(windows.expiryOf(2, wallMs * STAMPS_PER_MS, WINDOW_MS, wallMs)) - wallMs - WINDOW_MS;
}

void test("a window allows for the skew of the coordinator's clock for ten seconds", () => {
  assert.deepEqual([leadMs(200, 0), leadMs(200, 9_000), leadMs(200, 11_000)], [200, 200, 0]);
});

void test('it soon stops allowing for a jump, whose fence the replicas would refuse', () => {
  assert.deepEqual([leadMs(480, 0), leadMs(480, 100), leadMs(480, 3_000)], [480, 380, 250]);
});
