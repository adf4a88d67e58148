/** Runs `kvorum backup --continuous` beside a test. */

import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { CUT_MS } from '../../src/keyspace/rows/cut-mark.ts';
import { RawClient } from './raw-client.ts';
import { KVORUM_MAIN, type ServerProcess } from './server-process.ts';
import { until } from './until.ts';

export class ArchiverProcess {
  output = '';
  readonly child: ChildProcess;
  private readonly port: number;
  private readonly ended: Promise<unknown>;

  constructor({ address, port }: ServerProcess, words: readonly string[], main = KVORUM_MAIN) {
    this.port = port;
    this.child = spawn(process.execPath, [main, 'backup', '--continuous', '--server', address, ...words]);
    for (const stream of [this.child.stdout, this.child.stderr])
      stream?.on('data', (chunk: Buffer) => (this.output += chunk.toString()));
    this.ended = once(this.child, 'close');
  }

  /** Waits until the present moment can be restored. */
  async catchUp(): Promise<void> {
    const seconds = Date.now() / 1000;
    await until(
      () => `the archive has caught up:\n${this.output}`,
      async () => {
        assert.equal(this.child.exitCode, null, this.output);
        return (await archiveField(this.port, 'last_time')) >= seconds;
      },
    );
  }

  /** Resolves to the exit code. */
  async end(signal: 'SIGTERM' | 'SIGKILL' = 'SIGTERM'): Promise<number | null> {
    this.child.kill(signal);
    await this.ended;
    return this.child.exitCode;
  }
}

export async function archiveField(port: number, name: string): Promise<number> {
  const client = await RawClient.connect({ port });
  const info = await client.call('INFO', 'archive').finally(() => client.close());
  return Number(new RegExp(`archive_${name}:(.*)`).exec(String(info))?.[1]);
}

/** Returns a time for `--at` that lies between what has been written and what will be. */
export async function momentNow(): Promise<string> {
  const ms = (Math.floor(Date.now() / CUT_MS) + 1) * CUT_MS;
  while (Date.now() <= ms) await sleep(10);
  return new Date(ms).toISOString();
}
