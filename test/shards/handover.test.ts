/** A shard that is killed while the supervisor hands it connections leaves no client waiting. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { freePort } from '../support/free-port.ts';
import { shardProcesses } from '../support/machine-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespSimple } from '../support/resp-decoder.ts';
import { until } from '../support/until.ts';
import { call, machineFor } from './support.ts';
import { expectLogErrors } from '../support/log-errors.ts';

expectLogErrors(/SIGKILL.*a shard has ended/);

test('clients are served or disconnected when their shard is killed', { timeout: 180_000 }, async (context) => {
  const otherPort = await freePort();
  const machine = await machineFor(context, 2, { flags: ['--sentinel-port', String(otherPort)] });
  const { port } = machine;
  await until('both shards accept clients', async () => machine.output.includes('ready:'));
  const shard = shardProcesses(machine).get(1) ?? assert.fail('the second shard must run');
  process.kill(shard, 'SIGSTOP');
  const clients = [await RawClient.connect({ port }), await RawClient.connect({ port })];
  const pings = Promise.allSettled(clients.map((client) => client.call('PING')));
  // The supervisor hands connections over in order, so the stopped shard has one of the two when a third is served.
  await call(port, 'PING');
  process.kill(shard, 'SIGKILL');
  const outcomes = await pings;
  assert.deepEqual(outcomes.map(({ status }) => status).toSorted(), ['fulfilled', 'rejected']);
  // No other listener hands connections to the process that has ended.
  for (let i = 0; i < 3; i++) clients.push(await RawClient.connect({ port: otherPort }));
  for (const client of clients.slice(2)) assert.deepEqual(await client.call('PING'), new RespSimple('PONG'));
  await Promise.all(clients.map((client) => client.close()));
});
