/** A real server with an archive in a folder. */

import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { ArchiverProcess } from '../support/archiver-process.ts';
import { startNodes } from '../support/cluster-process.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { kvorum, succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { startKvorum } from '../support/server-process.ts';

export async function ask(port: number, ...commands: Word[][]): Promise<unknown> {
  const client = await RawClient.connect({ port });
  const replies = await Promise.all(commands.map((words) => client.call(...words))).finally(() => client.close());
  assert.deepEqual(
    replies.filter((reply) => reply instanceof RespError),
    [],
  );
  return replies.at(-1);
}

export async function fails(expected: RegExp, ...words: string[]): Promise<void> {
  const { code, stdout, stderr } = await kvorum(...words);
  assert.match(stdout + stderr, expected);
  assert.notEqual(code, 0);
}

export async function setUp(t: TestContext, key: readonly string[] = []) {
  const nodes = await startNodes({ nodes: 1, flags: ['--memtable-size', '1mb'] });
  t.after(() => nodes.destroy());
  const { port, address, directory } = nodes.node(0);
  const folder = scratch();
  const target = [folder, ...key];
  const archive = async (...words: string[]): Promise<ArchiverProcess> => {
    const archiver = new ArchiverProcess(nodes.node(0), [...target, ...words]);
    t.after(() => archiver.end('SIGKILL'));
    await archiver.catchUp();
    return archiver;
  };
  const askAt = (time: string, words: Word[]): Promise<unknown> => askArchive(target, time, words);
  return { nodes, port, address, directory, folder, target, archive, askAt };
}

/** Restores a moment, and runs a command on it. */
export async function askArchive(target: readonly string[], time: string, words: Word[]): Promise<unknown> {
  const restored = scratch();
  await succeeds('restore', ...target, '--at', time, '--dir', restored);
  const server = await startKvorum({ directory: restored });
  return ask(server.port, words).finally(() => server.kill());
}
