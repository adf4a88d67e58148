/** What the tests of `kvorum cutover` share. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { type ClusterOptions, type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { KVORUM_MAIN } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { ask, type At, infoOf } from './replication-support.ts';

const TIMEOUT_MS = 180_000;

export interface ToolRun {
  /** The exit code and everything that was printed, except progress. */
  readonly ended: Promise<string>;
  /** Rejects if the program ends without this text. */
  untilPrinted(text: string): Promise<void>;
  interrupt(): void;
}

function startTool(words: readonly (At | string)[]): ToolRun {
  const args = words.map((word) => (typeof word === 'string' ? word : `127.0.0.1:${word.port}`));
  const child = spawn(process.execPath, [KVORUM_MAIN, ...args], { timeout: TIMEOUT_MS, killSignal: 'SIGKILL' });
  let [stdout, stderr] = ['', ''];
  child.stdout.on('data', (chunk: Buffer) => (stdout += String(chunk)));
  child.stderr.on('data', (chunk: Buffer) => (stderr += String(chunk)));
  const ended = once(child, 'close').then(
    ([code]) => `${stdout}${stderr.replaceAll(/^(?:comparing:|waiting for) .*\n/gm, '')}exit ${String(code)}`,
  );
  return {
    ended,
    async untilPrinted(text) {
      while (!stdout.includes(text)) {
        const output = await Promise.race([once(child.stdout, 'data'), ended]);
        if (typeof output === 'string' && !stdout.includes(text)) throw new Error(`"${text}" is not in:\n${output}`);
      }
    },
    interrupt: () => void child.kill('SIGINT'),
  };
}

export function kvorumTool(...words: readonly (At | string)[]): Promise<string> {
  return startTool(words).ended;
}

export function startCutover(...words: readonly (At | string)[]): ToolRun {
  return startTool(['cutover', ...words]);
}

export function cutover(...words: readonly (At | string)[]): Promise<string> {
  return startCutover(...words).ended;
}

export function assertRefused(output: string, reason: RegExp): void {
  assert.match(output, reason);
  assert.match(output, /\nNothing was changed.\nexit 1$/);
}

/** The line of INFO about the node's first follower; empty if it has none. */
export async function followerAt(node: At): Promise<string> {
  return (await infoOf(node))['follower0'] ?? '';
}

export function untilBlocked(server: At, clients: number): Promise<void> {
  return until(
    `${clients} clients wait`,
    async () => (await infoOf(server, 'clients'))['blocked_clients'] === String(clients),
  );
}

/** Increments the key until the server refuses. Returns the last value that it acknowledged. */
export async function countUntilRefused(server: At, key: string): Promise<string> {
  for (let last = 0; ;) {
    const reply = await ask(server, 'INCR', key);
    if (typeof reply !== 'number') return String(last);
    last = reply;
    await sleep(5);
  }
}

/** Increments the key at all these servers until they are paused. `stop` returns the last acknowledged value. */
export async function keepCounting(servers: readonly At[], key: string): Promise<{ stop(): Promise<string> }> {
  const clients = await Promise.all(servers.map(({ port }) => RawClient.connect({ port })));
  let last = 0;
  const count = async (client: RawClient): Promise<void> => {
    for (;;) {
      const reply = await client.call('INCR', key);
      if (typeof reply !== 'number') return;
      last = Math.max(last, reply);
    }
  };
  // Closing a connection rejects the call that waits.
  const counting = Promise.allSettled(clients.map(count));
  return {
    async stop() {
      await Promise.all(clients.map((client) => client.close()));
      await counting;
      return String(last);
    },
  };
}

/** Starts a cluster that ends with the test. */
export async function ownedCluster(context: TestContext, options: ClusterOptions): Promise<ClusterProcess> {
  const cluster = await startCluster(options);
  context.after(() => cluster.destroy());
  return cluster;
}
