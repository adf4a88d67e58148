/** A server with `io-threads`, as clients and operators see it. test/env/accepted.test.ts has the single connection. */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { describe, test, type TestContext } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { countIoThreads } from '../../src/cli/io-threads.ts';
import { readCores } from '../../src/env/cores.ts';
import { infoCounter } from '../support/counters.ts';
import { freePort } from '../support/free-port.ts';
import { expectLogErrorDuring } from '../support/log-errors.ts';
import { freePorts, startMachine } from '../support/machine-process.ts';
import { OVERWRITTEN_LOANS } from '../support/overwritten-loans.ts';
import { encodeCommand, RawClient } from '../support/raw-client.ts';
import { scratch } from '../support/scratch.ts';
import { type ServerProcess, type StartOptions, startKvorum } from '../support/server-process.ts';
import { trusted } from '../support/tls-identity.ts';
import { until } from '../support/until.ts';

const MIB = 2 ** 20;

test('a node starts no more threads than its machine has room for', () => {
  const room = { cores: 8, shards: 1, affordable: 12, hasKoffi: true };
  assert.deepEqual(countIoThreads(7, room), { count: 7 });
  assert.deepEqual(countIoThreads(255, room), { count: 8, limit: 'the node has too few cores' });
  assert.equal(countIoThreads(3, { ...room, cores: 1.5 }).count, 0);
  assert.equal(countIoThreads(3, { ...room, shards: 3 }).count, 2);
  assert.equal(countIoThreads(3, { ...room, shards: 9 }).count, 0);
  assert.deepEqual(countIoThreads(3, { ...room, affordable: 1 }), { count: 1, limit: 'memory-budget is too small' });
  assert.match(countIoThreads(3, { ...room, hasKoffi: false }).limit ?? '', /koffi/);
});

async function start(context: TestContext, { flags = [], ...options }: StartOptions = {}): Promise<ServerProcess> {
  const server = await startKvorum({
    environment: OVERWRITTEN_LOANS,
    flags: ['--io-threads', '3', ...flags],
    ...options,
  });
  context.after(() => server.stop());
  return server;
}

async function open(context: TestContext, { port }: { readonly port: number }): Promise<RawClient> {
  const client = await RawClient.connect({ port });
  context.after(() => client.close());
  return client;
}

async function counter(client: RawClient, name: string): Promise<number> {
  return infoCounter(String(await client.call('INFO', 'everything')), name);
}

/** The flags that make Node.js run this module in each thread, before the program. */
function preloading(source: string): string[] {
  return ['--import', `data:text/javascript,${encodeURIComponent(source)}`];
}

describe('with io-threads', { skip: readCores() < 2 && 'a single core gets no I/O threads' }, () => {
  test('order, CLIENT KILL and PAUSE, output limits, maxclients and a change of port hold', async (context) => {
    const server = await start(context);
    const admin = await open(context, server);
    assert.equal(await counter(admin, 'io_threads_active'), 1);
    for (const name of ['reads', 'writes']) assert.ok((await counter(admin, `io_threaded_${name}_processed`)) > 0);

    const numbers = Array.from({ length: 10_000 }, (_, i) => i + 1);
    const clients = await Promise.all([0, 1, 2, 3].map(() => open(context, server)));
    await admin.call('CLIENT', 'PAUSE', 60_000, 'WRITE');
    const counted = Promise.all(clients.map((client, i) => client.pipeline(numbers.map(() => ['INCR', `n${i}`]))));
    await until('all are paused', async () => (await counter(admin, 'blocked_clients')) === clients.length);
    assert.equal(await admin.call('DBSIZE'), 0);
    await admin.call('CLIENT', 'UNPAUSE');
    for (const replies of await counted) assert.deepEqual(replies, numbers);

    for (const client of clients) {
      const id = String(await client.call('CLIENT', 'ID'));
      client.send('BLPOP jobs 0\r\n');
      await until('it is blocked', async () => (await counter(admin, 'blocked_clients')) === 1);
      assert.equal(await admin.call('CLIENT', 'KILL', 'ID', id), 1);
      assert.equal(await admin.call('CLIENT', 'LIST', 'ID', id), '');
      await client.closed;
    }

    await admin.call('CONFIG', 'SET', 'client-output-buffer-limit', 'pubsub 1mb 0 0');
    const [slow, fast] = [await open(context, server), await open(context, server)];
    for (const subscriber of [slow, fast]) await subscriber.call('SUBSCRIBE', 'news');
    slow.pause();
    const message = 'm'.repeat(100_000);
    for (let sent = 0; (await admin.call('PUBLISH', 'news', message)) === 2; sent += message.length) {
      assert.ok(sent < 32 * MIB, 'the slow subscriber must be closed');
      assert.deepEqual(await fast.reply(), ['message', 'news', message]);
    }
    assert.deepEqual([await counter(admin, 'client_limit_disconnections'), fast.isClosed], [1, false]);

    const port = await freePort();
    await admin.call('CONFIG', 'SET', 'port', port, 'maxclients', 3);
    await assert.rejects(RawClient.connect({ port: server.port }), /ECONNREFUSED/);
    assert.equal(await (await open(context, { port })).call('ECHO', 'new'), 'new');
    assert.match(String(await (await open(context, { port })).readToEnd()), /max number of clients/);
  });

  test('a shutdown waits until a slow client has its replies', async (context) => {
    const server = await start(context);
    const [admin, slow] = [await open(context, server), await open(context, server)];
    const value = 'v'.repeat(12 * MIB);
    await admin.call('SET', 'large', value);
    slow.pause();
    slow.send(Buffer.concat([encodeCommand(['GET', 'large']), encodeCommand(['INCR', 'n'])]));
    await until('both have run', async () => (await admin.call('GET', 'n')) === '1');
    server.signal('SIGTERM');
    await admin.closed;
    slow.resume();
    assert.ok((await slow.reply()) === value);
    assert.deepEqual([await slow.reply(), (await server.exited).code], [1, 0]);
  });

  test('a thread that dies ends the process, and the log says why', async (context) => {
    expectLogErrorDuring(context, /an I\/O thread has ended/);
    const planted = `
      const { workerData } = require('node:worker_threads');
      const { Socket } = require('node:net');
      const { destroy } = Socket.prototype;
      if (workerData?.orders !== undefined)
        Socket.prototype.destroy = function (...args) {
          if (this.bytesRead > 100) throw new Error('a planted fault');
          return destroy.apply(this, args);
        };`;
    const file = join(scratch(), 'planted.cjs');
    writeFileSync(file, planted);
    const server = await start(context, { nodeFlags: ['--require', file] });
    const client = await open(context, server);
    await client.call('SET', 'key', 'v'.repeat(100));
    await client.close();
    assert.equal((await server.exited).code, 1);
    assert.match(server.output, /a planted fault.*an I\/O thread has ended; exiting/);
  });

  test('clients cannot take the descriptors that the data needs', async (context) => {
    const server = await start(context, { launcher: ['prlimit', '--nofile=128:128'] });
    const admin = await open(context, server);
    // Those beyond maxclients keep their descriptors until they close their own side.
    const flood = Array.from({ length: 130 }, () =>
      connect({ host: server.host, port: server.port, allowHalfOpen: true }).on('error', () => {}),
    );
    await until('some are refused', () => /almost no file descriptors left/.test(server.output));
    const taken = (): number => readdirSync(`/proc/${server.pid}/fd`).length;
    await until('the last eighth is free', () => taken() <= 112, 5_000);
    assert.equal(await admin.call('ECHO', 'old'), 'old');
    for (const socket of flood) socket.destroy();
    await until(
      'new clients are served',
      async () => (await (await open(context, server)).call('ECHO', 'new')) === 'new',
    );
  });

  test('shards divide the threads, and serve the clients that their supervisor hands over', async (context) => {
    const directory = scratch();
    const [path, tlsPort] = [join(directory, 'socket'), await freePort()];
    const flags = ['--io-threads', '4', '--unixsocket', path, '--tls-port', String(tlsPort)];
    for (const [name, text] of Object.entries({ cert: trusted.cert, key: trusted.key, 'ca-cert': trusted.ca })) {
      writeFileSync(join(directory, name), text);
      flags.push(`--tls-${name}-file`, join(directory, name));
    }
    flags.push('--cluster-shard-tls-port', String(await freePorts(2)));
    const machine = await startMachine(2, { environment: OVERWRITTEN_LOANS, flags });
    context.after(() => machine.stop());
    await until('it is ready', () => machine.output.includes('ready: redis-cli'));
    const { host, port } = machine;
    const tls = { ...trusted, host, port: tlsPort, checkServerIdentity: () => undefined };
    const dials = [() => connect({ host, port }), () => connect({ path }), () => connectTls(tls)];
    // Each shard gets one connection of each kind.
    for (const [i, dial] of [...dials, ...dials].entries()) {
      const client = new RawClient(dial(), 'text');
      context.after(() => client.close());
      assert.deepEqual([await client.call('INCR', 'n'), await counter(client, 'io_threads_active')], [i + 1, 1]);
      assert.deepEqual(await client.call('CONFIG', 'GET', 'io-threads'), ['io-threads', '4']);
    }
    assert.equal(machine.output.match(/"threads":1,.*I\/O threads read and write/g)?.length, 2);
    assert.equal((await machine.stop()).code, 0);
  });

  test('a process that cannot start threads serves without them', async (context) => {
    const refusing = `
      import threads from 'node:worker_threads';
      import { syncBuiltinESMExports } from 'node:module';
      threads.Worker = class extends threads.Worker {
        constructor(entry, options) {
          super(options.name === 'io' ? new URL('missing.js', entry) : entry, options);
        }
      };
      syncBuiltinESMExports();`;
    const server = await start(context, { nodeFlags: preloading(refusing) });
    assert.equal(await counter(await open(context, server), 'io_threads_active'), 0);
    assert.match(server.output, /missing\.js.*failed to start an I\/O thread/);
  });
});

test('a configuration for a larger machine works, and keeps its values', async (context) => {
  const file = join(scratch(), 'redis.conf');
  const lines = 'io-threads 256\nio-threads-do-reads yes\nmemory-budget 214mb\n';
  writeFileSync(file, lines);
  const server = await start(context, { file, flags: ['--io-threads', '256'] });
  const client = await open(context, server);
  assert.equal(await counter(client, 'io_threads_active'), 0);
  assert.equal(await counter(client, 'io_threaded_reads_processed'), 0);
  assert.match(server.output, /using fewer threads than io-threads asks for/);
  assert.deepEqual(await client.call('CONFIG', 'GET', 'io-threads'), ['io-threads', '256']);
  assert.match(String(await client.callRaw('CONFIG', 'SET', 'io-threads', 2)), /immutable/);
  await client.call('CONFIG', 'REWRITE');
  assert.match(readFileSync(file, 'latin1'), /^io-threads 256\nio-threads-do-reads yes\n/);
});
