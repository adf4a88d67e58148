/** What the tests of machines with shards share. */

import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { isSettled } from '../support/cluster-process.ts';
import { startMachine } from '../support/machine-process.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { RespSimple, type RespValue } from '../support/resp-decoder.ts';
import { type ServerProcess, type StartOptions } from '../support/server-process.ts';
import { until } from '../support/until.ts';

/** The shard port of shard 0 is this much above the client port. */
export const SHARD_PORTS = 5_000;

export const OK = new RespSimple('OK');

/** Starts a machine that is stopped at the end of the test. */
export async function machineFor(
  context: TestContext,
  shards: number,
  options: StartOptions = {},
): Promise<ServerProcess> {
  const machine = await startMachine(shards, options);
  context.after(() => machine.stop());
  return machine;
}

/** Sends one command over a new connection. */
export async function call(port: number, ...words: readonly Word[]): Promise<RespValue> {
  const client = await RawClient.connect({ port });
  try {
    return await client.call(...words);
  } finally {
    await client.close();
  }
}

export function untilSettled({ port }: ServerProcess, members: number): Promise<void> {
  return until(`${members} members are settled`, () => isSettled({ port }, members));
}

const keysUpTo = (count: number): string[] => Array.from({ length: count }, (_, i) => `key:${i}`);

export async function writeKeys(port: number, count: number): Promise<void> {
  const client = await RawClient.connect({ port });
  const replies = await client.pipeline(keysUpTo(count).map((key) => ['SET', key, `value of ${key}`]));
  await client.close();
  for (const reply of replies) assert.deepEqual(reply, OK);
}

export async function checkKeys(port: number, count: number): Promise<void> {
  const keys = keysUpTo(count);
  assert.deepEqual(
    await call(port, 'MGET', ...keys),
    keys.map((key) => `value of ${key}`),
  );
}

/** Returns the number of keys that the machine stores. */
export async function storedKeys({ port }: ServerProcess): Promise<number> {
  return Number(/keys=(\d+)/.exec(String(await call(port, 'INFO', 'keyspace')))?.[1] ?? 0);
}
