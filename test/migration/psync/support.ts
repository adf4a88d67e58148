/** What the tests of followers share. */

import assert from 'node:assert/strict';
import { succeeds } from '../../support/run-tool.ts';
import type { ServerProcess, StartOptions } from '../../support/server-process.ts';
import { until } from '../../support/until.ts';
import { ask, askAll, type At, infoOf, startSource } from '../replication-support.ts';

export type FollowerLine = Partial<Record<string, string>>;

/** Starts a real server that follows `source`. */
export function startFollower(source: At, program?: string, options: StartOptions = {}): Promise<ServerProcess> {
  const flags = ['--replicaof', '127.0.0.1', String(source.port), ...(options.flags ?? [])];
  return startSource({ ...options, flags }, program);
}

/** Returns the fields of a follower in INFO, with `left_out_text` for what it lacks. */
export async function lineOf(source: At, follower: At): Promise<FollowerLine | undefined> {
  const info = await infoOf(source);
  const [name, line] =
    Object.entries(info).find(
      ([key, value]) => /^follower\d+$/.test(key) && value?.includes(`port=${follower.port},`),
    ) ?? [];
  if (line === undefined) return undefined;
  const fields = line.split(',').map((field) => field.split('=') as [string, string]);
  return { ...Object.fromEntries(fields), left_out_text: info[`${name}_left_out`] };
}

/** Waits until the follower has confirmed every write that was acknowledged before the call. */
export async function untilConfirmed(source: At, follower: At, timeoutMs?: number): Promise<void> {
  const startMs = performance.now();
  let line: FollowerLine | undefined;
  const hasConfirmed = async (): Promise<boolean> => {
    const passedMs = performance.now() - startMs;
    line = await lineOf(source, follower);
    const lagMs = Number(line?.['lag_ms']);
    return lagMs >= 0 && lagMs < passedMs;
  };
  await until(() => `the follower has caught up: ${JSON.stringify(line)}`, hasConfirmed, timeoutMs);
}

export async function statOf(server: At, name: string): Promise<number> {
  return Number((await infoOf(server, 'stats'))[name] ?? assert.fail(`INFO has no field ${name}`));
}

/** A real server counts the commands of its master that have failed, and logs them. */
export async function assertNoFailedCommand(follower: ServerProcess): Promise<void> {
  const logged = follower.output.split('\n').filter((line) => line.includes('CRITICAL'));
  assert.equal(await statOf(follower, 'unexpected_error_replies'), 0, logged.slice(0, 5).join('\n'));
}

export async function breakConnection(follower: At): Promise<void> {
  await ask(follower, 'CLIENT', 'KILL', 'TYPE', 'master');
}

export async function assertSame(source: ServerProcess, follower: ServerProcess): Promise<void> {
  await untilConfirmed(source, follower);
  await succeeds('compare', source.address, follower.address);
  await assertNoFailedCommand(follower);
}

/** Sends commands whose words are separated by spaces. */
export const lines = (server: ServerProcess, ...all: string[]): Promise<unknown[]> =>
  askAll(
    server,
    all.map((line) => line.split(' ')),
  );

export const many = (count: number, text: (i: number) => string): string =>
  Array.from({ length: count }, (_, i) => text(i + 1)).join(' ');
