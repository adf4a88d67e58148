/** Clients that write new keys and read earlier ones while an operator works on a cluster. They reconnect as applications do. */

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RawClient } from './raw-client.ts';
import { RespError, type RespValue } from './resp-decoder.ts';
import { until } from './until.ts';

const PAUSE_MS = 100;
const READ_AT_ONCE = 500;
/** The writes that each client must make before `progress` resolves. */
const PROGRESS_WRITES = 5;

/** Resolves to a client that has logged in. */
export type Connect = () => Promise<RawClient>;

export class CheckedLoad {
  /** The keys whose writes were acknowledged. Each has its name as its value. */
  readonly acknowledged: string[] = [];
  /** The error replies. A closed connection is none, since a node that stops closes them. */
  readonly errors: string[] = [];
  private readonly wrongReads: string[] = [];
  private readonly writes: number[];
  private readonly clients = new Set<RawClient>();
  private readonly running: Promise<unknown>;
  private sent = 0;
  private lastFailure = 'none';
  private isStopped = false;

  /** Starts one client for each of `connects`. */
  constructor(connects: readonly Connect[]) {
    this.writes = connects.map(() => 0);
    this.running = Promise.all(connects.map((connect, i) => this.keepWriting(connect, i)));
  }

  /** Resolves once every client has made further writes. */
  progress(): Promise<void> {
    const before = [...this.writes];
    return until(
      () => `all clients write; the last failure: ${this.lastFailure}`,
      () => this.writes.every((count, i) => count >= (before[i] ?? 0) + PROGRESS_WRITES),
    );
  }

  /** Asserts that no read was wrong so far, and that the server has these keys. Closes the client. */
  async audit(client: RawClient, keys: readonly string[] = [...this.acknowledged]): Promise<void> {
    assert.deepEqual(this.wrongReads, []);
    for (let first = 0; first < keys.length; first += READ_AT_ONCE) {
      const some = keys.slice(first, first + READ_AT_ONCE);
      assert.deepEqual(await client.pipeline(some.map((key) => ['GET', key])), some, 'an acknowledged write is lost');
    }
    await client.close();
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await Promise.all([...this.clients].map((client) => client.close()));
    await this.running;
  }

  private async keepWriting(connect: Connect, i: number): Promise<void> {
    for (; !this.isStopped; await sleep(PAUSE_MS)) {
      let client: RawClient | undefined;
      try {
        this.clients.add((client = await connect()));
        for (; !this.isStopped; await sleep(PAUSE_MS)) await this.writeAndRead(client, i);
      } catch (error) {
        this.lastFailure = String(error);
      }
      if (client !== undefined) this.clients.delete(client);
      await client?.close();
    }
  }

  /** Notes an error with its delay, which tells a timeout from a refusal when both are reported as LOADING. */
  private async call(client: RawClient, i: number, ...words: readonly string[]): Promise<RespValue> {
    const startMs = performance.now();
    const reply = await client.call(...words);
    if (reply instanceof RespError) {
      const tookMs = Math.round(performance.now() - startMs);
      this.lastFailure = `${new Date().toISOString()} client ${i}: ${words[0]} after ${tookMs} ms: ${reply.message}`;
      this.errors.push(this.lastFailure);
    }
    return reply;
  }

  private async writeAndRead(client: RawClient, i: number): Promise<void> {
    const key = `load:${this.sent++}`;
    if (!((await this.call(client, i, 'SET', key, key)) instanceof RespError)) {
      this.acknowledged.push(key);
      this.writes[i] = (this.writes[i] ?? 0) + 1;
    }
    const earlier = this.acknowledged[Math.floor(Math.random() * this.acknowledged.length)];
    if (earlier === undefined) return;
    const read = await this.call(client, i, 'GET', earlier);
    if (!(read instanceof RespError) && read !== earlier) this.wrongReads.push(`${earlier} is ${JSON.stringify(read)}`);
  }
}
