/** A machine with shards goes on after its clock has been corrected, and so does a cluster that restores its backup. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { startCluster } from '../support/cluster-process.ts';
import { infoCounter } from '../support/counters.ts';
import { startMachine } from '../support/machine-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespSimple } from '../support/resp-decoder.ts';
import { succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import type { ServerProcess } from '../support/server-process.ts';
import { ShiftedClock } from '../support/shifted-clock.ts';
import { until } from '../support/until.ts';
import { untilSettled } from './support.ts';

const HOUR_MS = 3_600_000;
const KEYS = Array.from({ length: 20 }, (_, i) => `key:${i}`);

async function assertWrites(server: ServerProcess, value: string): Promise<void> {
  const client = await RawClient.connect(server);
  for (const key of KEYS) assert.deepEqual(await client.call('SET', key, value, 'EX', 100), new RespSimple('OK'));
  assert.deepEqual(await client.call('MSET', ...KEYS.flatMap((key) => [key, value])), new RespSimple('OK'));
  assert.ok(infoCounter(String(await client.call('INFO')), 'stamp_lead_ms') > HOUR_MS / 2);
  await client.close();
}

void test('a clock that has been an hour fast', async (t) => {
  const [directory, backups] = [scratch(), scratch()];
  const clock = new ShiftedClock(join(scratch(), 'clock'), HOUR_MS);
  const options = { directory, nodeFlags: [clock.nodeFlag] };
  let machine = await startMachine(2, options);
  t.after(() => machine.stop());
  await untilSettled(machine, 2);
  clock.set(0);
  const client = await RawClient.connect(machine);
  await until('the time has stepped', async () => infoCounter(String(await client.call('INFO')), 'stamp_lead_ms') > 0);
  await client.close();
  await assertWrites(machine, 'corrected');

  await machine.stop();
  machine = await startMachine(2, { ...options, port: machine.port });
  await untilSettled(machine, 2);
  await assertWrites(machine, 'restarted');

  await succeeds('backup', '--server', machine.address, backups);
  const cluster = await startCluster({ nodes: 2 });
  t.after(() => cluster.destroy());
  await succeeds('restore', backups, '--server', cluster.node(0).address);
  const reader = await RawClient.connect(cluster.node(1));
  assert.equal(await reader.call('GET', 'key:7'), 'restarted');
  await reader.close();
  await assertWrites(cluster.node(1), 'restored');
});
