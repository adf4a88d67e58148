/** A connection to one node of a cluster that is backed up or restored: it sends one request at a time, for all callers. */

import { Lifetime } from '../../background/lifetime.ts';
import { retryMs } from '../../background/retry.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import { sleep, type Network, type Timers, messageOf } from '../../env/env.ts';
import { type Answer, type BytesAnswer, ServerClient, type Login, inTime } from '../ask-server.ts';
import { RemoteError } from '../../migration/remote-server.ts';
import type { Address } from '../address.ts';

/** A node that says nothing for so long is taken for lost; longer if it has to write to its disk first. */
const PATIENCE_MS = 30_000;
const DISK_PATIENCE_MS = 600_000;

/** How often a lost connection is made again. */
const TRIES = 3;

export interface ConnectionParts {
  readonly network: Network;
  readonly timers: Timers;
}

export class NodeConnection {
  readonly address: string;
  private readonly parts: ConnectionParts;
  private readonly at: Address;
  private readonly login: Login;
  private client: ServerClient | undefined = undefined;
  private readonly life = new Lifetime();
  private last: Promise<unknown> = Promise.resolve();

  constructor(parts: ConnectionParts, at: Address, login: Login) {
    this.parts = parts;
    this.at = at;
    this.login = login;
    this.address = formatHostPort(at);
  }

  /** Rejects with an error for the operator that names the node. */
  call(...words: readonly string[]): Promise<Answer> {
    return this.inTurn((client) => client.call(...words), 1, PATIENCE_MS);
  }

  /** Like `call`, for what a slow disk may delay. */
  callDisk(...words: readonly (string | Uint8Array)[]): Promise<Answer> {
    return this.callDiskList(words);
  }

  /** Like `callDisk`, for any number of words. */
  callDiskList(words: readonly (string | Uint8Array)[]): Promise<Answer> {
    return this.inTurn((client) => client.callList(words), 1, DISK_PATIENCE_MS);
  }

  /** Like `call`, for a question that may be asked again when the connection is lost. */
  read(...words: readonly string[]): Promise<BytesAnswer> {
    return this.inTurn((client) => client.callForBytes(...words), TRIES, PATIENCE_MS);
  }

  /** Like `read`, for a caller that must know when the connection was lost. */
  readOnce(words: readonly string[]): Promise<BytesAnswer> {
    return this.inTurn((client) => client.callListForBytes(words), 1, PATIENCE_MS);
  }

  /** Like `read`, for what a slow disk may delay. */
  readDisk(...words: readonly string[]): Promise<BytesAnswer> {
    return this.inTurn((client) => client.callForBytes(...words), TRIES, DISK_PATIENCE_MS);
  }

  /** Requests that are waiting fail. */
  close(): void {
    this.life.end();
    this.client?.close();
  }

  private inTurn<T>(ask: (client: ServerClient) => Promise<T>, tries: number, patienceMs: number): Promise<T> {
    const asked = this.last.then(() => this.ask(ask, tries, patienceMs));
    this.last = asked.catch(() => undefined);
    return asked;
  }

  private async ask<T>(ask: (client: ServerClient) => Promise<T>, tries: number, patienceMs: number): Promise<T> {
    for (let left = tries - 1; ; left--) {
      try {
        return await inTime(this.parts.timers, patienceMs, async () => ask(await this.connected()));
      } catch (error) {
        if (error instanceof RemoteError) throw new NodeError(this.address, error.message, true);
        this.client?.close();
        this.client = undefined;
        if (left <= 0 || this.life.isOver) throw new NodeError(this.address, messageOf(error), false);
        await sleep(this.parts.timers, retryMs.OUTAGE);
      }
    }
  }

  private async connected(): Promise<ServerClient> {
    if (this.client !== undefined) return this.client;
    const client = await ServerClient.connect(this.parts.network, { ...this.at, tls: this.login.tls });
    this.client = client;
    // An open connection would keep the process from exiting.
    if (this.life.isOver) throw new Error('the connection is closed');
    await client.login(this.login);
    return client;
  }
}

/** What a node has answered, or that it has not. */
export class NodeError extends Error {
  /** The node's own words; otherwise it did not answer. */
  readonly isAnswer: boolean;

  constructor(address: string, message: string, isAnswer: boolean) {
    super(`${address}: ${message}`);
    this.isAnswer = isAnswer;
  }
}
