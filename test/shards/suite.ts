/** `npm run check -- shards`: machines with shards as real processes, through the changes and faults of their life. */

import assert from 'node:assert/strict';
import { cpSync, existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Cluster, Redis } from 'ioredis';
import { releasedMain } from '../released/release.ts';
import { freePort } from '../support/free-port.ts';
import { expectLogErrorDuring } from '../support/log-errors.ts';
import { freePorts, shardProcesses } from '../support/machine-process.ts';
import { kvorum, succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { trusted } from '../support/tls-identity.ts';
import { until } from '../support/until.ts';
import { call, checkKeys, machineFor, storedKeys, untilSettled, writeKeys } from './support.ts';

const KEYS = 1_000;

const addressOf = ({ port }: ServerProcess): string => `127.0.0.1:${port}`;

/** Increments counters until the returned function is called, which checks that no acknowledged increment is missing. */
function keepCounting(port: number): () => Promise<void> {
  const client = new Redis({ port, maxRetriesPerRequest: 0, autoResendUnfulfilledCommands: false });
  client.on('error', () => {});
  const counters = Array.from({ length: 16 }, (_, i) => ({ key: `counter:${port}:${i}`, acknowledged: 0, sent: 0 }));
  const over = new AbortController();
  const counting = (async () => {
    while (!over.signal.aborted) {
      for (const counter of counters) {
        counter.sent++;
        counter.acknowledged += await client.incr(counter.key).then(
          () => 1,
          () => 0,
        );
      }
      await sleep(50);
    }
  })();
  return async () => {
    over.abort();
    await counting;
    client.disconnect();
    for (const { key, acknowledged, sent } of counters) {
      const value = Number(await call(port, 'GETDEL', key));
      assert.ok(
        acknowledged > 0 && value >= acknowledged && value <= sent,
        `${key}: ${value}, ${acknowledged} acknowledged`,
      );
    }
  };
}

test('the directory of a release gets shards, and loses them again', async (context) => {
  const [directory, port] = [scratch(), await freePorts(3)];
  const old = await startKvorum({ port, directory, main: releasedMain('f7e18b6') });
  await writeKeys(port, KEYS);
  await old.stop();
  for (const shards of [3, 2, 1]) {
    const machine = await machineFor(context, shards, { port, directory });
    const checkCounters = keepCounting(port);
    if (shards > 1) await untilSettled(machine, shards);
    await until('the other directories are gone', async () => readdirSync(join(directory, 'shards')).length === shards);
    await checkCounters();
    await checkKeys(port, KEYS);
    await until('each key is stored once', async () => (await storedKeys(machine)) === KEYS);
    assert.equal((await machine.stop()).code, 0);
    if (shards !== 3) continue;
    const refused = await kvorum('--port', String(port), '--dir', directory);
    assert.equal(refused.code, 1);
    assert.match(refused.stderr, /holds the data of 3 shards: start with --shards 3, or with --shards 1/);
    assert.match((await kvorum('backup', '--dir', directory, join(scratch(), 'b'))).stderr, /several shards/);
  }
  const single = await startKvorum({ port, directory });
  context.after(() => single.stop());
  await checkKeys(port, KEYS);
  assert.equal(shardProcesses(single).size, 0);
});

test('a shard that was being retired gets its share back', async (context) => {
  const [directory, port] = [scratch(), await freePorts(2)];
  const [second, copy] = [join(directory, 'shards/1'), join(scratch(), 'copy')];
  const run = async (shards: number, work: (machine: ServerProcess) => Promise<unknown>): Promise<void> => {
    const machine = await machineFor(context, shards, { port, directory });
    await work(machine);
    assert.equal((await machine.stop()).code, 0);
  };
  const members = async (): Promise<string> => JSON.stringify(await call(port, 'KV.MEMBERS'));
  const untilDivided = (): Promise<void> =>
    until('both shards have their share', async () => (await members()).match(/"slots",8\d{3},/g)?.length === 2);

  await run(2, async () => {
    await untilDivided();
    await call(port, 'KV.REBALANCE', 'PAUSE');
  });
  await run(1, () => until('the shard is drained', async () => /"weight","?0\b/.test(await members())));
  await run(2, async () => {
    await until('the shard has its weight', async () => !/"weight","?0\b/.test(await members()));
    await call(port, 'KV.REBALANCE', 'RESUME');
    await untilDivided();
  });

  // This time the machine stops after the shard has left the cluster, but before its directory is deleted.
  cpSync(second, copy, { recursive: true });
  await run(1, async () => {
    await until('the shard is retired', async () => !existsSync(second));
    await writeKeys(port, KEYS);
  });
  // The copy lacks the shard's last start. The shard may hear that before it hears that it has left, and then restarts.
  expectLogErrorDuring(context, /its data directory is an older copy/);
  renameSync(copy, second);
  await run(2, async (machine) => {
    await until('the shard is replaced', async () => machine.output.includes('joined a cluster'));
    await untilDivided();
    await checkKeys(port, KEYS);
  });
});

test('one machine grows to three, outlives one of them, and has it replaced', async (context) => {
  const flags = ['--cluster-enabled', 'yes'];
  const first = await machineFor(context, 2, { flags });
  const via = ['--via', addressOf(first)];
  await writeKeys(first.port, KEYS);
  assert.match(
    await succeeds('status', addressOf(first)),
    /1 machine with 2 shards, 1 copy of each key[^]*add 2 more machines/,
  );
  const checkCounters = keepCounting(first.port);
  const second = await machineFor(context, 2, { flags: ['--join', addressOf(first)] });
  const third = await machineFor(context, 2, { flags });
  await succeeds('cluster', 'add', addressOf(third), ...via);
  await untilSettled(first, 6);
  await checkCounters();
  for (const machine of [first, second, third])
    await until('it has one copy', async () => (await storedKeys(machine)) === KEYS);
  const { stdout: status } = await kvorum('status', addressOf(second));
  assert.match(status, /3 machines with 6 shards, 3 copies of each key/);
  assert.match(status, new RegExp(`^${addressOf(third)} +ok \\(2 of 2 shards\\) +100 % +1,000 `, 'm'));
  assert.match((await kvorum('cluster', 'remove', addressOf(third), ...via)).stderr, /needs as many machines/);

  await second.kill();
  await checkKeys(first.port, KEYS);
  await writeKeys(third.port, KEYS);
  assert.match((await kvorum('status', addressOf(first))).stdout, new RegExp(`PROBLEM ${addressOf(second)} is down`));
  const fourth = await machineFor(context, 2, { flags });
  await succeeds('cluster', 'replace', addressOf(second), addressOf(fourth), ...via);
  await untilSettled(fourth, 6);
  await first.kill();
  await checkKeys(fourth.port, KEYS);
});

test('a machine that has lost all its directories, or that of one shard, takes its own place', async (context) => {
  const first = await machineFor(context, 2, { flags: ['--cluster-enabled', 'yes'] });
  const flags = ['--join', addressOf(first)];
  const second = await machineFor(context, 2, { flags });
  const [directory, port, metricsPort] = [scratch(), await freePorts(2), await freePort()];
  const options = { directory, port, flags: [...flags, '--metrics-port', String(metricsPort)] };
  let third = await machineFor(context, 2, options);
  await untilSettled(first, 6);
  await writeKeys(first.port, KEYS);
  for (const lost of [directory, join(directory, 'shards', '1')]) {
    await third.kill();
    await until('its shards have ended', async () =>
      /cluster_slots_short_of_replicas:16384/.test(String(await call(first.port, 'CLUSTER', 'INFO'))),
    );
    for (const name of readdirSync(lost)) rmSync(join(lost, name), { recursive: true });
    const machine = (third = await machineFor(context, 2, options));
    await until('it is ready', async () => (await fetch(`http://127.0.0.1:${metricsPort}/ready`)).ok);
    assert.equal(await storedKeys(machine), KEYS);
    await untilSettled(first, 6);
  }
  await second.kill();
  await checkKeys(third.port, KEYS);
});

test('a machine with keys does not join another cluster', async (context) => {
  const other = await startKvorum({ flags: ['--cluster-enabled', 'yes'] });
  context.after(() => other.stop());
  const machine = await machineFor(context, 2);
  await writeKeys(other.port, 1);
  await writeKeys(machine.port, 20);
  assert.match(JSON.stringify(await call(other.port, 'CLUSTER', 'MEET', '127.0.0.1', machine.port)), /keys of its own/);
  await checkKeys(machine.port, 20);
});

test('only the first shard runs until every member is upgraded', async (context) => {
  const [directory, port] = [scratch(), await freePort()];
  const options = { directory, port, flags: ['--cluster-enabled', 'yes'] };
  const old = await startKvorum({ ...options, main: releasedMain('f7e18b6') });
  context.after(() => old.stop());
  await writeKeys(port, KEYS);
  const machine = await machineFor(context, 2, { flags: ['--join', addressOf(old)] });
  await until('the log says why', async () => /runs an earlier release.*cannot add shards yet/.test(machine.output));
  await untilSettled(machine, 2);
  assert.equal(shardProcesses(machine).size, 1);
  await old.stop();
  const upgraded = await startKvorum(options);
  context.after(() => upgraded.stop());
  await untilSettled(machine, 3);
  await checkKeys(machine.port, KEYS);
});

test('a backup of a machine is restored into a directory, and into other shards', async (context) => {
  const [backup, directory] = [join(scratch(), 'backup'), scratch()];
  const machine = await machineFor(context, 2);
  await writeKeys(machine.port, KEYS);
  await succeeds('backup', '--port', String(machine.port), backup);
  await machine.stop();
  await succeeds('restore', backup, '--dir', directory);
  await checkKeys((await machineFor(context, 2, { directory })).port, KEYS);
  const running = await machineFor(context, 3);
  await untilSettled(running, 3);
  await succeeds('restore', backup, '--cluster', addressOf(running));
  await checkKeys(running.port, KEYS);
});

test('no shard outlives its supervisor, and a lost directory is not replaced silently', async (context) => {
  const [directory, port] = [scratch(), await freePorts(2)];
  const machine = await machineFor(context, 2, { directory, port });
  await writeKeys(port, KEYS);
  const pids = [...shardProcesses(machine).values()];
  process.kill(pids[0] as number, 'SIGSTOP');
  await machine.kill();
  const isRunning = (pid: number): boolean =>
    existsSync(`/proc/${pid}`) && !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'latin1'));
  await until('the shards have ended', async () => !pids.some(isRunning));

  const [own, aside] = [join(directory, 'shards', '1'), scratch()];
  renameSync(own, join(aside, 'kept'));
  const short = await machineFor(context, 2, { directory, port });
  await until('the log says why', async () => /has lost its data: put its directory back/.test(short.output));
  await short.stop();
  renameSync(own, join(aside, 'empty'));
  renameSync(join(aside, 'kept'), own);
  await untilSettled(await machineFor(context, 2, { directory, port }), 2);
  await checkKeys(port, KEYS);
});

test('a shard that cannot start stops the machine with the reason', async (context) => {
  const port = await freePorts(2);
  const blocker = createServer().listen(port + 10_001, '127.0.0.1');
  context.after(() => blocker.close());
  const { code, stdout } = await kvorum('--shards', '2', '--port', String(port), '--dir', scratch());
  assert.equal(code, 1);
  assert.match(stdout, new RegExp(`shard 1: port ${port + 10_001} on 127.0.0.1 is in use.*could not start`));
});

test('TLS, the Unix socket, the console, keyspace events and Redis Cluster clients work', async (context) => {
  const directory = scratch();
  const [tlsPort, tlsShardPort, consolePort] = [await freePort(), await freePorts(2), await freePort()];
  const path = join(directory, 'socket');
  const files = { 'tls-cert-file': trusted.cert, 'tls-key-file': trusted.key, 'tls-ca-cert-file': trusted.ca };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
  const settings = {
    ...Object.fromEntries(Object.keys(files).map((name) => [name, join(directory, name)])),
    'tls-port': tlsPort,
    'cluster-shard-tls-port': tlsShardPort,
    'console-port': consolePort,
    'notify-keyspace-events': 'E$',
    unixsocket: path,
    bind: '0.0.0.0',
    'cluster-announce-ip': '127.0.0.1',
  };
  const flags = Object.entries(settings).flatMap(([name, value]) => [`--${name}`, String(value)]);
  const machine = await machineFor(context, 2, { flags });
  await untilSettled(machine, 2);
  const tls = { ...trusted, checkServerIdentity: () => undefined };
  const subscriber = new Redis({ path });
  const plain = new Redis({ port: tlsPort, host: '127.0.0.1', tls });
  const aware = new Cluster([{ host: '127.0.0.1', port: tlsPort }], { redisOptions: { tls } });
  context.after(() => [subscriber, plain, aware].forEach((client) => client.disconnect()));
  const events: string[] = [];
  subscriber.on('message', (_channel, key: string) => events.push(key));
  await subscriber.subscribe('__keyevent@0__:set');
  const keys = Array.from({ length: 50 }, (_, i) => `key:${i}`);
  for (const key of keys) await aware.set(key, key);
  assert.match(await plain.info('coordination'), /^forwarded:0\r/m);
  assert.deepEqual(await plain.mget(keys), keys);
  await until('every event has arrived', async () => events.length >= keys.length);
  assert.deepEqual(events.toSorted(), keys.toSorted());
  assert.equal(machine.output.match(/serving the web console/g)?.length, 1);
  const certificates = ['--cacert', 'tls-ca-cert-file', '--cert', 'tls-cert-file', '--key', 'tls-key-file'];
  const words = certificates.map((word) => (word in files ? join(directory, word) : word));
  assert.match(await succeeds('status', `127.0.0.1:${tlsPort}`, '--tls', ...words), /ok \(2 of 2 shards\)/);
});
