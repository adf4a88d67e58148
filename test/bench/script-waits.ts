/**
 * How long other clients wait beside a node's first script, which runs for ten seconds; and how long a new script takes. The longest
 * waits are mostly those for a processor, so the longest turn of the node's event loop is told too, in processor time.
 */

import assert from 'node:assert/strict';
import { RawClient } from '../support/raw-client.ts';
import { startKvorum } from '../support/server-process.ts';
import { fixed, markdownTable, quantile } from './statistics.ts';
import type { TicksSeen } from './tick-probe.ts';
import { PROBE_FLAGS, ticksOf } from './ticks-seen.ts';

const SECONDS = 10;
const NEW_SCRIPTS = 200;

const ENDLESS = "redis.call('set', 'k', 1) local t, i = {}, 0 while true do i = i + 1 t[i % 100] = i .. 'x' end";

/** Sends one command after another, and returns how long each took, in ms. */
async function timesOf(client: RawClient, commandAt: (i: number) => string[] | undefined): Promise<number[]> {
  const times: number[] = [];
  for (let words = commandAt(0); words !== undefined; words = commandAt(times.length)) {
    const startMs = performance.now();
    await client.call(...words);
    times.push(performance.now() - startMs);
  }
  return times;
}

function readAndWrite(client: RawClient): Promise<number[]> {
  const endMs = performance.now() + SECONDS * 1000;
  return timesOf(client, (i) => {
    if (performance.now() > endMs) return undefined;
    return i % 2 === 0 ? ['GET', 'k'] : ['SET', 'other', '1'];
  });
}

function rowOf(name: string, times: readonly number[], { longestMs }: TicksSeen): string[] {
  const sorted = times.toSorted((a, b) => a - b);
  const quantiles = [0.5, 0.99, 1].map((share) => fixed(quantile(sorted, share), 1));
  return [name, String(times.length), ...quantiles, String(times.filter((ms) => ms > 10).length), fixed(longestMs, 1)];
}

export async function printWaits(): Promise<void> {
  const server = await startKvorum({
    nodeFlags: PROBE_FLAGS,
    flags: ['--busy-reply-threshold', String(2 * SECONDS * 1000)],
  });
  try {
    const [runner, other] = await Promise.all([RawClient.connect(server), RawClient.connect(server)]);
    await ticksOf(server);
    const alone = rowOf('GET and SET', await readAndWrite(other), await ticksOf(server));
    const ended = runner.call('EVAL', ENDLESS, '0');
    const beside = rowOf(`beside a script of ${SECONDS} s`, await readAndWrite(other), await ticksOf(server));
    await other.call('KV.KILL');
    await ended;
    assert.equal(await other.call('EXISTS', 'k'), 0, 'nothing of the script stays');
    await ticksOf(server);
    const first = await timesOf(runner, (i) =>
      i < NEW_SCRIPTS ? ['EVAL', `return redis.call('incrby', KEYS[1], ${i})`, '1', 'n'] : undefined,
    );
    const rows = [alone, beside, rowOf('first run of a script', first, await ticksOf(server))];
    await Promise.all([runner.close(), other.close()]);
    const header = ['until the reply', 'commands', 'median ms', 'p99', 'longest', 'over 10 ms', 'longest turn'];
    console.log(markdownTable(header, rows));
  } finally {
    await server.stop();
  }
}
