/** One machine with two shards, as real processes. The longer tests are in suite.ts. */

import assert from 'node:assert/strict';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { freePort } from '../support/free-port.ts';
import { shardProcesses } from '../support/machine-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { scratch } from '../support/scratch.ts';
import { until } from '../support/until.ts';
import { call, checkKeys, machineFor, OK, SHARD_PORTS, storedKeys, untilSettled, writeKeys } from './support.ts';
import { expectLogErrors } from '../support/log-errors.ts';

expectLogErrors(/SIGKILL.*a shard has ended/);

const KEYS = 200;

test('a machine with two shards', async (context) => {
  const directory = scratch();
  const [file, pidfile] = [join(directory, 'kvorum.conf'), join(directory, 'pid')];
  const metricsPort = await freePort();
  writeFileSync(file, `memory-budget 600mb\nmetrics-port ${metricsPort}\npidfile ${pidfile}\n`);
  const machine = await machineFor(context, 2, { file });
  const { port } = machine;
  const shardPorts = [port + SHARD_PORTS, port + SHARD_PORTS + 1];
  const page = async (path: string): Promise<string> => (await fetch(`http://127.0.0.1:${metricsPort}${path}`)).text();
  await untilSettled(machine, 2);

  await context.test('holds each key once, and divides the keys among its shards', async () => {
    await writeKeys(port, KEYS);
    await checkKeys(port, KEYS);
    const sizes = await Promise.all(shardPorts.map(async (each) => Number(await call(each, 'DBSIZE'))));
    assert.ok(sizes.every((size) => size > KEYS / 4));
    assert.deepEqual([await call(port, 'DBSIZE'), await storedKeys(machine)], [KEYS, KEYS]);
  });

  await context.test('orders the keys of all shards, and lists only its own at the port of a shard', async () => {
    const keysAt = async (each: number): Promise<string[]> => (await call(each, 'KEYS', '*')) as string[];
    const ports = [port, ...shardPorts];
    const sorted = (await Promise.all(ports.map(keysAt))).map((keys) => keys.sort());
    assert.deepEqual(await call(port, 'KV.POLICY', 'SET', '', 'ORDERED'), OK);
    await until('both shards are ready', async () => String(await call(port, 'KV.RANGEINFO')).endsWith('ready,2'));
    assert.deepEqual(await Promise.all(ports.map(keysAt)), sorted);
    for (const each of ports)
      assert.deepEqual(await call(each, 'KV.RANGE', '-', '+', 'LIMIT', 9), sorted[0]?.slice(0, 9));
  });

  await context.test('hands its connections to both shards, and lists and kills them as one server', async () => {
    const clients: RawClient[] = [];
    const shards = new Set<string>();
    await until('both shards have a connection', async () => {
      const client = await RawClient.connect({ port });
      clients.push(client);
      await client.call('CLIENT', 'SETNAME', 'counted');
      return shards.add(String(await client.call('CLUSTER', 'MYID'))).size === 2;
    });
    assert.equal(String(await call(port, 'CLIENT', 'LIST')).match(/name=counted/g)?.length, clients.length);
    for (const client of clients)
      assert.equal(await call(port, 'CLIENT', 'KILL', 'ID', Number(await client.call('CLIENT', 'ID'))), 1);
  });

  await context.test('has one configuration, whose amounts are divided', async () => {
    assert.deepEqual(await call(port, 'CONFIG', 'SET', 'maxmemory', '1000000'), OK);
    for (const each of shardPorts) {
      assert.deepEqual(await call(each, 'CONFIG', 'GET', 'maxmemory'), ['maxmemory', '1000000']);
      assert.match(
        String(await call(each, 'INFO', 'memory')),
        /^maxmemory:500000\r[^]*^memory_budget_bytes:314572800\r/m,
      );
    }
    // Only the shards know the limit on open files, so this is refused after the supervisor has accepted it.
    assert.match(
      JSON.stringify(await call(port, 'CONFIG', 'SET', 'maxmemory', '2', 'maxclients', '4000000000')),
      /not able to handle/,
    );
    assert.match(JSON.stringify(await call(port, 'CONFIG', 'SET', 'port', '1')), /immutable/);
    assert.deepEqual(await call(shardPorts[1] as number, 'CONFIG', 'REWRITE'), OK);
    const text = readFileSync(file, 'utf8');
    for (const line of [/^maxmemory 1000000$/m, /^shards 2$/m, /^memory-budget (600mb|629145600)$/m])
      assert.match(text, line);
    assert.doesNotMatch(text, /join|cluster-|shards\/1/);
  });

  await context.test('restarts a killed shard, with its keys and what CONFIG SET has changed', async () => {
    await call(port, 'CONFIG', 'SET', 'timeout', '777');
    process.kill(shardProcesses(machine).get(1) as number, 'SIGKILL');
    await until('it is back', async () => /^kvorum_shard_restarts_total\{shard="1"\} 1$/m.test(await page('/metrics')));
    await until('the machine is ready', async () => (await page('/ready')) === 'ok\n');
    await untilSettled(machine, 2);
    await checkKeys(port, KEYS);
    const values = await call(shardPorts[1] as number, 'CONFIG', 'GET', 'timeout', 'maxmemory');
    assert.deepEqual(values, ['timeout', '777', 'maxmemory', '1000000']);
    assert.match(
      await page('/metrics'),
      /^redis_connected_clients\{shard="0"\} \d+\nredis_connected_clients\{shard="1"\} /m,
    );
  });

  await context.test('stops as a whole on SHUTDOWN', async () => {
    assert.equal(readFileSync(pidfile, 'latin1'), `${machine.pid}\n`);
    assert.match(String(await call(port, 'INFO', 'server')), new RegExp(`^process_id:${machine.pid}\r`, 'm'));
    const pids = [...shardProcesses(machine).values()];
    await assert.rejects(call(shardPorts[1] as number, 'SHUTDOWN'));
    assert.deepEqual(await machine.exited, { code: 0, signal: null });
    assert.deepEqual(
      [pidfile, ...pids.map((pid) => `/proc/${pid}`)].filter((path) => existsSync(path)),
      [],
    );
  });
});
