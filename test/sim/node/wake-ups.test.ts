/** A client that begins to block while a push is in flight is woken by that push, and not by a later poll. */

import assert from 'node:assert/strict';
import { LeaseLoad } from './lease-load.ts';
import { scenario } from './scenario.ts';

/** A poll comes after 100 ms at the earliest. */
const MAX_WAKE_MS = 50;

for (const path of ['direct', 'coordinated', 'leased'] as const) {
  scenario(`a ${path} push wakes a client that blocks at the same moment`, async (seed) => {
    const load = await LeaseLoad.open(seed);
    const { stage } = load;
    if (path === 'coordinated') await stage.ask(0, 'CONFIG', 'SET', 'cluster-direct-changes', 'no');
    if (path === 'leased') await load.lease(0);
    for (let i = 0; i < 40; i++) {
      const pop = () => stage.begin(1 + (i % 2), 'BRPOP', `jobs${i}`, '5');
      const push = () => stage.begin(0, 'LPUSH', `jobs${i}`, 'job');
      const pushAfterMs = (i - 25) / 10;
      const startUs = stage.loop.nowUs;
      const first = pushAfterMs < 0 ? push() : pop();
      await stage.loop.advance(Math.abs(pushAfterMs));
      const replies = await stage.loop.settle(Promise.all(pushAfterMs < 0 ? [first, pop()] : [push(), first]));
      assert.deepEqual(replies, [':1', `[$jobs${i} $job]`]);
      const tookMs = (stage.loop.nowUs - startUs) / 1000;
      assert.ok(tookMs < MAX_WAKE_MS, `with a push after ${pushAfterMs} ms, the pop took ${tookMs} ms`);
    }
  });
}
