/** A server that is short of file descriptors refuses connections or writes, and lives. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { HANDSHAKE_MS, Handshakes } from '../../src/env/accept-guard.ts';
import { memoryLimit } from '../../src/env/cores.ts';
import { send } from '../budget/measure.ts';
import { startKvorum } from '../support/server-process.ts';
import { expectLogErrors } from '../support/log-errors.ts';

expectLogErrors(/EMFILE|too many open files/);

void test('the oldest handshake makes room for a new one, and each has a deadline', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const server = createServer().listen(0, '127.0.0.1');
  const handshakes = new Handshakes(server, { most: 2 });
  await once(server, 'listening');
  const accepted: Socket[] = [];
  const clients: Socket[] = [];
  for (let i = 0; i < 4; i++) {
    clients.push(connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => {}));
    const [socket] = (await once(server, 'connection')) as [Socket];
    if (accepted.push(socket) === 1) handshakes.done(socket);
  }
  const closed = (): boolean[] => accepted.map(({ destroyed }) => destroyed);
  const whenFull = closed();
  t.mock.timers.tick(HANDSHAKE_MS);
  const whenLate = closed();
  for (const socket of [...clients, ...accepted]) socket.destroy();
  server.close();
  assert.deepEqual(whenFull, [false, true, false, false]);
  assert.deepEqual(whenLate, [false, true, true, true]);
});

void test('a server without any free descriptor loses no write, and recovers', async () => {
  const server = await startKvorum({ flags: ['--memtable-size', '1mb'] });
  const setLimit = (files: number): unknown => execFileSync('prlimit', [`--pid=${server.pid}`, `--nofile=${files}:`]);
  try {
    const socket = connect(server.port, '127.0.0.1').setEncoding('latin1');
    const call = async (line: string): Promise<string> => {
      socket.write(`${line}\r\n`);
      return String(await once(socket, 'data'));
    };
    await call('PING');
    setLimit(3);
    const value = 'v'.repeat(50_000);
    let written = 0;
    let reply = '';
    while (written < 500 && (reply = await call(`SET k${written} ${value}`)) === '+OK\r\n') written++;
    assert.match(reply, /too many open files/);
    assert.match(await call('INFO memory'), /used_memory_rss:[1-9]/);
    setLimit(1024);
    socket.destroy();
    while ((await send(server, [['SET', 'last', value]])) !== '+OK\r\n') await sleep(50);
    assert.equal(await send(server, [['SAVE'], ['DBSIZE']]), `+OK\r\n:${written + 1}\r\n`);
  } finally {
    await server.kill();
    server.removeDirectory();
  }
});

void test('the memory limit is the lowest of all cgroups above the process', () => {
  const limitIn = (files: Record<string, string>): number => memoryLimit((path) => files[path] ?? '');
  const v2 = { '/proc/self/cgroup': '0::/slice/service\n', '/sys/fs/cgroup/slice/service/memory.max': 'max\n' };
  assert.equal(limitIn(v2), Infinity);
  assert.equal(limitIn({ ...v2, '/sys/fs/cgroup/slice/memory.max': '512\n' }), 512);
  assert.equal(
    limitIn({ ...v2, '/sys/fs/cgroup/slice/memory.max': '512\n', '/sys/fs/cgroup/memory.high': '256' }),
    256,
  );
  const v1 = { '/proc/self/cgroup': '5:cpu:/other\n4:memory:/pod/container\n' };
  assert.equal(limitIn({ ...v1, '/sys/fs/cgroup/memory/pod/memory.limit_in_bytes': '1024\n' }), 1024);
});
