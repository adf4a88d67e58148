/** Writes pairs of keys, each pair in one command, and finds out after a power cut which of them have survived. */

import assert from 'node:assert/strict';
import { times } from '../bench/patterns/pattern.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import type { Address } from '../support/server-process.ts';

const WRITERS = 4;
const READ_AT_ONCE = 100;
const VALUE_BYTES = 1_500;

const keysOf = (number: number): [string, string] => [`{${number}}a`, `{${number}}b`];
const valuesOf = (number: number): [string, string] => [String(number), ''.padEnd(VALUE_BYTES, `${number};`)];

export class Writes {
  /** When each write was acknowledged. It is undefined if the write may be missing. */
  private readonly acknowledgedMs: (number | undefined)[] = [];
  private audited = 0;
  private isStopped = false;
  /** The acknowledged writes since the last start. */
  count = 0;
  lastError = 'none';

  /** Resolves after `stop`, or when the connections are lost. */
  async start(address: Address): Promise<void> {
    this.isStopped = false;
    this.count = 0;
    await Promise.all(times(WRITERS, async () => this.write(await RawClient.connect(address))));
  }

  stop(): void {
    this.isStopped = true;
  }

  /**
   * Reads the writes since the last audit, or all. Asserts that none is torn or changed, and returns the times at which the
   * missing ones were acknowledged.
   */
  async audit(client: RawClient, extent: 'recent' | 'all'): Promise<number[]> {
    const { acknowledgedMs } = this;
    const lost: number[] = [];
    for (let first = extent === 'all' ? 0 : this.audited; first < acknowledgedMs.length; first += READ_AT_ONCE) {
      const numbers = times(Math.min(READ_AT_ONCE, acknowledgedMs.length - first), (i) => first + i);
      const replies = await client.pipeline(numbers.flatMap(keysOf).map((key) => ['GET', key]));
      for (const [i, number] of numbers.entries()) {
        const found = replies.slice(2 * i, 2 * i + 2);
        const atMs = acknowledgedMs[number];
        if (found.some((value) => value !== null)) assert.deepEqual(found, valuesOf(number));
        else if (atMs !== undefined) {
          lost.push(atMs);
          acknowledgedMs[number] = undefined;
        }
      }
    }
    this.audited = acknowledgedMs.length;
    return lost;
  }

  private async write(client: RawClient): Promise<void> {
    while (!this.isStopped && !client.isClosed) {
      const number = this.acknowledgedMs.push(undefined) - 1;
      const [[a, b], [short, long]] = [keysOf(number), valuesOf(number)];
      const reply = await client.call('MSET', a, short, b, long).catch(() => undefined);
      if (reply instanceof RespError) this.lastError = reply.message;
      if (reply === undefined || reply instanceof RespError) continue;
      this.acknowledgedMs[number] = performance.now();
      this.count++;
    }
    await client.close();
  }
}
