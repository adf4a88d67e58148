/** A cluster with one fast clock is upgraded and taken back, and becomes whole once that clock is corrected. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { startCluster } from '../support/cluster-process.ts';
import { infoCounter } from '../support/counters.ts';
import { needs } from '../support/programs.ts';
import { RawClient } from '../support/raw-client.ts';
import type { RespValue } from '../support/resp-decoder.ts';
import { kvorum } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { KVORUM_MAIN } from '../support/server-process.ts';
import { ShiftedClock } from '../support/shifted-clock.ts';
import { until } from '../support/until.ts';
import { releasedMain } from './release.ts';

const HOUR_MS = 3_600_000;

void test('0.6.0 leaves a node an hour in the future', needs('git history'), async (t) => {
  const [main, clock] = [releasedMain('faebcdce'), new ShiftedClock(join(scratch(), 'clock'))];
  const cluster = await startCluster({ nodes: 3, main, each: (i) => (i === 2 ? { nodeFlags: [clock.nodeFlag] } : {}) });
  t.after(() => cluster.destroy());
  const call = async (i: number, ...words: string[]): Promise<RespValue> => {
    const client = await RawClient.connect(cluster.node(i));
    return await client.call(...words).finally(() => client.close());
  };
  let count = 0;
  const writes = async (level: string): Promise<void> => {
    const key = `key${count++}`;
    await until(
      `a write at ${level} succeeds`,
      async () => typeof (await call(0, 'KV.WITH', level, 'SADD', key, 'x')) === 'number',
    );
  };
  const says = (pattern: RegExp): Promise<void> =>
    until(`the status says ${pattern}`, async () =>
      pattern.test((await kvorum('status', cluster.node(0).address)).stdout),
    );
  const restartAll = async (to: string): Promise<void> => {
    for (const i of [2, 1, 0]) await cluster.restart(i, { main: to });
    await writes('quorum');
  };

  clock.set(HOUR_MS);
  await cluster.restart(2);
  await writes('quorum');
  await says(/PROBLEM the clock of \S+ is 60 minutes ahead of that of/);

  await restartAll(KVORUM_MAIN);
  await says(/PROBLEM \S+ stores no writes, because a wrong clock/);
  assert.equal(infoCounter(String(await call(0, 'INFO')), 'stamp_lead_ms'), 0);
  await restartAll(main);

  await restartAll(KVORUM_MAIN);
  clock.set(0);
  await writes('all');
  await says(/notice +timestamps are \d+ minutes ahead/);
  assert.equal(await call(2, 'DBSIZE'), count);
});
