/** A command that must walk a collection to learn how long it is takes no long tick on a slow node, whichever path it starts on. */

import assert from 'node:assert/strict';
import { StoreCursor } from '../../../src/engine/cursor/cursor.ts';
import { scenario } from '../node/scenario.ts';
import { FORCED_PATHS, openStage } from './forced-paths.ts';

const ELEMENTS = 6_000;
const PART = 1_000;
const STEP_US = 20;
/** Two paths may be tried in one tick. Each walks to a near element, and then runs slices until the time limit. */
const MOST_STEPS = 4_500;

let onStep: (() => void) | undefined;

const cursors: Pick<StoreCursor, 'next'> = StoreCursor.prototype;
const { next } = cursors;
cursors.next = function (this: StoreCursor) {
  onStep?.();
  return next.call(this);
};

const numbersFrom = (first: number): string[] => Array.from({ length: PART }, (_, i) => String(first + i));

for (const [name, path] of Object.entries(FORCED_PATHS)) {
  scenario(`slow walks leave the path ${name}`, async (seed) => {
    const { stage, home, tags } = await path.force(await openStage(seed, path));
    const [list, set] = [`{${tags[0]}}list`, `{${tags[0]}}set`];
    for (let first = 0; first < ELEMENTS; first += PART) {
      await stage.ask(home, 'RPUSH', list, ...numbersFrom(first));
      await stage.ask(home, 'ZADD', set, ...numbersFrom(first).flatMap((number) => [number, number]));
    }
    // These are too many for the first walk, and too few for a long write.
    assert.equal(await stage.ask(home, 'ZREMRANGEBYSCORE', set, '0', '1099'), ':1100');
    await stage.ask(home, 'ZADD', set, ...numbersFrom(0).flatMap((number) => [number, number]));

    let [steps, most] = [0, 0];
    onStep = (): void => {
      if (steps === 0) queueMicrotask(() => (steps = 0));
      most = Math.max(most, ++steps);
      stage.loop.elapse(STEP_US);
    };
    try {
      assert.equal(await stage.ask(home, 'LREM', list, '1', '5500'), ':1');
      assert.ok(most <= MOST_STEPS, `LREM: ${most}`);
      assert.equal(await stage.ask(home, 'ZREMRANGEBYSCORE', set, '0', '5499'), ':5400');
      assert.ok(most <= MOST_STEPS, `ZREMRANGEBYSCORE: ${most}`);
    } finally {
      onStep = undefined;
    }
    assert.equal(await stage.ask(home, 'LINDEX', list, '5500'), '$5501');
    assert.equal(await stage.ask(home, 'ZCOUNT', set, '-inf', '+inf'), ':500');
  });
}
