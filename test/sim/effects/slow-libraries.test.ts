/** A function library that never ends stops only the node of the client that loads it, whichever path the write starts on. */

import assert from 'node:assert/strict';
import { ScriptWatch, type WatchOptions } from '../../../src/dispatch/scripts/lua-watch.ts';
import type { Clock } from '../../../src/env/env.ts';
import { repliesTo } from '../node/round-trips.ts';
import { scenario } from '../node/scenario.ts';
import { FORCED_PATHS, openStage } from './forced-paths.ts';

const LOOK_US = 5_000;
const STALL_US = 100_000;

const ENDLESS = ['FUNCTION', 'LOAD', '#!lua name=endless\nwhile true do end'];
/** It runs for longer than a path that other clients share allows. */
const SLOW = `#!lua name=slow\nfor i = 1, 2e7 do end redis.register_function('slow', function() return 7 end)`;

/** The clocks of the nodes that have stalled. */
const stalled = new Set<Clock>();
let longestUs = 0;

// No virtual time passes within a tick, so Lua's clock gains time at each look, up to `longestUs`.
const { begin, nowUs } = Object.getOwnPropertyDescriptors(ScriptWatch.prototype);
let gainedUs = 0;
ScriptWatch.prototype.begin = function (this: ScriptWatch, world): void {
  gainedUs = 0;
  begin.value?.call(this, world);
};
ScriptWatch.prototype.nowUs = function (this: ScriptWatch): number {
  gainedUs = Math.min(gainedUs + LOOK_US, longestUs);
  if (gainedUs > STALL_US) stalled.add((Reflect.get(this, 'options') as WatchOptions).clock);
  return (nowUs.value?.call(this) ?? 0) + gainedUs;
};

for (const [name, path] of Object.entries(FORCED_PATHS)) {
  scenario(`slow libraries leave the path ${name}`, async (seed) => {
    const { stage, home, away } = await path.force(await openStage(seed, path));
    const clocks = stage.machines.map(({ node }) => node?.server.env.clock);
    longestUs = Infinity;
    for (const at of clocks.keys()) {
      for (const commands of [[ENDLESS], [['MULTI'], ENDLESS, ['EXEC']]]) {
        stalled.clear();
        assert.match((await repliesTo(stage, at, commands)).at(-1) ?? '', /ERR FUNCTION LOAD timeout/);
        assert.deepEqual(
          [...stalled].map((clock) => clocks.indexOf(clock)),
          [at],
        );
      }
    }

    longestUs = STALL_US;
    assert.equal(await stage.ask(home, 'FUNCTION', 'LOAD', SLOW), '$slow');
    assert.equal(await stage.ask(away, 'FUNCTION', 'LOAD', SLOW), "-ERR Library 'slow' already exists");
    assert.equal(await stage.ask(away, 'FUNCTION', 'LOAD', 'REPLACE', SLOW.replace('7 end', '8 end')), '$slow');
    longestUs = 0;
    for (const at of clocks.keys()) assert.equal(await stage.ask(at, 'FCALL', 'slow', '0'), ':8');
  });
}
