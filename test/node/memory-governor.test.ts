import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryGovernor } from '../../src/wiring/memory/memory-governor.ts';

/** A process with a budget of 1,000 bytes, of which the caches have 400. A collection ends 300 ms after it has begun. */
function rig(start: { live: number; garbage?: number; free?: number }) {
  const state = { garbage: 0, free: 0, cachePart: 1, collections: 0, nowUs: 0, collectedUs: Infinity, ...start };
  const governor = new MemoryGovernor({
    budgetBytes: 1000,
    cacheBytes: 400,
    clock: { monotonicUs: () => state.nowUs },
    scaleCaches: (part) => (state.cachePart = part),
    machine: {
      memory: () => {
        const residentBytes = state.live + state.garbage + state.free + 400 * state.cachePart;
        return { residentBytes, heapBytes: 0, heapTotalBytes: 0, externalBytes: 0 };
      },
      trim: () => (state.free = 0),
      beginCollection: () => {
        state.collections++;
        state.collectedUs = state.nowUs + 300_000;
      },
    },
  });
  const run = (checks: number): void => {
    for (let i = 0; i < checks; i++, state.nowUs += 100_000) {
      if (state.nowUs === state.collectedUs) [state.free, state.garbage] = [state.free + state.garbage, 0];
      governor.check();
    }
  };
  return { state, run };
}

test('the cheapest remedy that is enough is used', () => {
  const outcome = (start: Parameters<typeof rig>[0]): number[] => {
    const { state, run } = rig(start);
    run(6);
    return [state.free, state.collections, Math.round(100 * state.cachePart)];
  };
  assert.deepEqual(outcome({ live: 400, free: 100 }), [100, 0, 100]);
  assert.deepEqual(outcome({ live: 500, free: 300 }), [0, 0, 100]);
  assert.deepEqual(outcome({ live: 500, garbage: 300 }), [0, 1, 100]);
  assert.deepEqual(outcome({ live: 800 }), [0, 1, 50]);
});

test('within the budget, free memory is returned once a minute', () => {
  const { state, run } = rig({ live: 400 });
  for (let minute = 0; minute < 2; minute++) {
    state.free = 100;
    run(599);
    assert.equal(state.free, 100);
    run(1);
    assert.deepEqual([state.free, state.collections], [0, 0]);
  }
});

test('when nothing helps, collections stay rare and the caches keep a quarter, and later they grow back', () => {
  const { state, run } = rig({ live: 5000 });
  run(100);
  assert.equal(state.collections, 2);
  assert.equal(state.cachePart, 0.25);
  state.live = 300;
  run(100);
  assert.equal(state.cachePart, 1);
});
