/**
 * Runs inside a server that is measured (`node --import`): a timer that is due each millisecond tells how long the event loop
 * was held since it ran last, in processor time of the main thread, so that a busy machine does not count. At SIGUSR2 it
 * prints what it has seen since the last time, as one line of JSON, and begins anew.
 */

import { openSync, readSync } from 'node:fs';
import { isMainThread } from 'node:worker_threads';
import { TICKS_SEEN } from './ticks-seen.ts';

export interface TicksSeen {
  readonly ticks: number;
  readonly longestMs: number;
  /** Turns that held the loop for more than 10 ms. */
  readonly long: number;
}

const LONG_MS = 10;
const TICK_MS = 1;

// `readFileSync` would make 64 kB of garbage each time, and clients would wait for its collection.
const schedstat = openSync(`/proc/self/task/${process.pid}/schedstat`, 'r');
const text = Buffer.alloc(128);

/** Milliseconds that the main thread has run, from /proc. */
function ranMs(): number {
  readSync(schedstat, text, 0, text.length, 0);
  return Number(text.toString('latin1', 0, text.indexOf(' '))) / 1e6;
}

let seen = { ticks: 0, longestMs: 0, long: 0 };
/** It makes each line differ from the previous one. */
let reports = 0;
let before = ranMs();

function tick(): void {
  const now = ranMs();
  const heldMs = now - before;
  before = now;
  seen.ticks++;
  seen.longestMs = Math.max(seen.longestMs, heldMs);
  if (heldMs > LONG_MS) seen.long++;
}

// Worker threads load this file too.
if (isMainThread) setInterval(tick, TICK_MS).unref();

process.on('SIGUSR2', () => {
  // The signal may arrive in the very tick that is to be measured.
  tick();
  console.log(`${TICKS_SEEN}${JSON.stringify({ ...seen, report: ++reports })}`);
  seen = { ticks: 0, longestMs: 0, long: 0 };
});
