/** Followers other than Redis: tools, and a Valkey that tells nothing without a login. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { test, type TestContext } from 'node:test';
import { SENT_COMMANDS } from '../../../src/migration/psync/sent-commands.ts';
import { ROOT } from '../../check/steps.ts';
import { type ServerProcess, startKvorum } from '../../support/server-process.ts';
import { until } from '../../support/until.ts';
import { ask, owned } from '../replication-support.ts';

/** The offset, and the file between its marks. */
const COPY = /\+FULLRESYNC [0-9a-f]{40} (\d+)\r\n\$EOF:(\w{40})\r\n(.*)\2/s;

interface Follower {
  received(): string;
  send(...lines: readonly string[]): void;
}

/** Sends each group of commands at once, when the earlier ones are answered. */
async function greet(t: TestContext, source: ServerProcess, ...groups: readonly string[][]): Promise<Follower> {
  const socket = connect(source.port, source.host).on('error', () => {});
  t.after(() => socket.destroy());
  let text = '';
  socket.on('data', (chunk: Buffer) => (text += chunk.toString('latin1')));
  const send = (...lines: readonly string[]): void => void socket.write(`${lines.join('\r\n')}\r\n`);
  for (const group of groups) {
    const before = text.split('\r\n').length;
    send(...group);
    await until('the commands are answered', () => text.split('\r\n').length >= before + group.length);
  }
  return { received: () => text, send };
}

async function copyOf(follower: Follower): Promise<{ offset: number; file: string }> {
  await until(
    () => `the copy has come: ${follower.received()}`,
    () => COPY.test(follower.received()),
  );
  const [, offset, , file = ''] = COPY.exec(follower.received()) ?? [];
  return { offset: Number(offset), file };
}

async function assertGetsChanges(source: ServerProcess, follower: Follower): Promise<void> {
  await ask(source, 'SET', 'later', 'change');
  await until('the change has come', () => follower.received().includes('later\r\n$6\r\nchange'));
}

void test('a tool that takes the offset 0 for none is given another, and one that acknowledges nothing gets the stream too', async (t) => {
  const source = await owned(t, startKvorum());
  const tool = await greet(t, source, ['REPLCONF listening-port 0'], ['REPLCONF capa eof'], ['PSYNC ? -1']);
  assert.ok((await copyOf(tool)).offset > 0);
  await assertGetsChanges(source, tool);
});

void test('a Valkey 9 with a password is not taken for an earlier Kvorum, which greets with the same words', async (t) => {
  const source = await owned(t, startKvorum());
  await ask(source, 'HSET', 'hash', 'field', 'value');
  await ask(source, 'HEXPIRE', 'hash', 900, 'FIELDS', 1, 'field');
  const ownPort = createServer((socket) => {
    socket.on('error', () => {});
    socket.on('data', (chunk) => {
      socket.write('-NOAUTH Authentication required.\r\n'.repeat(String(chunk).match(/^\*/gm)?.length ?? 0));
    });
  }).listen(0, '127.0.0.1');
  t.after(() => ownPort.close());
  await once(ownPort, 'listening');
  const greeting = [
    `REPLCONF listening-port ${(ownPort.address() as AddressInfo).port}`,
    'REPLCONF capa eof capa psync2',
    'REPLCONF version 9.1.0',
  ];
  const valkey = await greet(t, source, greeting, ['PSYNC ? -1']);
  const { offset, file } = await copyOf(valkey);
  assert.match(file, /^VALKEY080.*field/s);
  valkey.send(`REPLCONF ACK ${offset}`);
  await assertGetsChanges(source, valkey);

  const earlier = await greet(t, source, ...greeting.map((line) => [line]), ['PSYNC ? -1']);
  assert.match(earlier.received(), /-ERR a follower that is Kvorum reads the keys in rounds/);
});

void test('the manual lists the commands that a follower needs', () => {
  const [, section = ''] =
    /## The commands that a follower needs\n(.*?)\n## /s.exec(readFileSync(`${ROOT}docs/followers.md`, 'utf8')) ?? [];
  const listed = section
    .match(/^\|.*/gm)
    ?.join()
    .match(/\b[A-Z]{3,}\b/g);
  assert.deepEqual(listed?.sort(), [...SENT_COMMANDS].sort());
});
