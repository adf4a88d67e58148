/** The comparison of the replicas before a purge. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Convergence, type ConvergenceOptions } from '../../../src/repl/purge/convergence.ts';
import { decodeTreeRequest, encodeTreeRequest } from '../../../src/repl/repair/tree-answers.ts';
import { encodeList } from '../../../src/repl/replica/slot-list.ts';
import { EventLoop } from '../../sim/event-loop.ts';
import { testEnv } from '../../support/test-jobs.ts';

const BUSY_SLOT = 5;

void test('a slot whose digests never match stops the purge of neither itself nor the others', async () => {
  const loop = new EventLoop();
  const askTrees: ConvergenceOptions['askTrees'] = (replica, sent) => {
    const request = decodeTreeRequest(encodeTreeRequest(sent));
    if (request.kind === 'rows') return Promise.resolve(encodeList({ rows: [], complete: true }));
    const digests = request.slots.map(({ from }) => Buffer.alloc(8, from === BUSY_SLOT ? replica : 0));
    return Promise.resolve(Buffer.concat(digests));
  };
  const env = testEnv({ clock: loop.clock, timers: loop.life() });
  const convergence = new Convergence({
    env,
    self: 1,
    floor: 1,
    askTrees,
    versionAt: () => assert.fail('no row differs'),
  });
  assert.deepEqual(await loop.settle(convergence.among([1, 2, 3], [BUSY_SLOT, 9, 12])), [BUSY_SLOT, 9, 12]);
});
