/** How long other clients wait beside a node's first script, which runs for ten seconds; and how long a new script takes. */

import assert from 'node:assert/strict';
import { RawClient } from '../support/raw-client.ts';
import { startKvorum } from '../support/server-process.ts';
import { fixed, markdownTable, quantile } from './statistics.ts';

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

function rowOf(name: string, times: readonly number[]): string[] {
  const sorted = times.toSorted((a, b) => a - b);
  const quantiles = [0.5, 0.99, 1].map((share) => fixed(quantile(sorted, share), 1));
  return [name, String(times.length), ...quantiles, String(times.filter((ms) => ms > 10).length)];
}

export async function printWaits(): Promise<void> {
  const server = await startKvorum({ flags: ['--busy-reply-threshold', String(2 * SECONDS * 1000)] });
  try {
    const [runner, other] = await Promise.all([RawClient.connect(server), RawClient.connect(server)]);
    const alone = await readAndWrite(other);
    const ended = runner.call('EVAL', ENDLESS, '0');
    const beside = await readAndWrite(other);
    await other.call('KV.KILL');
    await ended;
    assert.equal(await other.call('EXISTS', 'k'), 0, 'nothing of the script stays');
    const first = await timesOf(runner, (i) =>
      i < NEW_SCRIPTS ? ['EVAL', `return redis.call('incrby', KEYS[1], ${i})`, '1', 'n'] : undefined,
    );
    await Promise.all([runner.close(), other.close()]);
    const rows = [
      rowOf('GET and SET', alone),
      rowOf(`beside a script of ${SECONDS} s`, beside),
      rowOf('first run of a script', first),
    ];
    console.log(markdownTable(['until the reply', 'commands', 'median ms', 'p99', 'longest', 'over 10 ms'], rows));
  } finally {
    await server.stop();
  }
}
