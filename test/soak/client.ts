/** A client over TLS that never repeats a request. After a failure it connects anew, perhaps to another machine. */

import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type TLSSocket } from 'node:tls';
import type { Connection, Request } from '../bench/patterns/pattern.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError, type RespValue } from '../support/resp-decoder.ts';
import { trusted } from '../support/tls-identity.ts';
import { TLS_PORT } from './host.ts';

export const PASSWORD = 'soak';

/** The errors that the manual allows while machines fail. Any other is a violation. */
const WITHOUT_EFFECT = /^(?:NOQUORUM|CLUSTERDOWN|LOADING|MISCONF|OVERLOADED|TRYAGAIN|NOSCRIPT)\b|too few voters/;
const UNCERTAIN = /^UNCERTAIN\b/;

/** This is several times the longest fault. */
const PATIENCE_MS = 90_000;
const RETRY_MS = 200;
const CONNECTION_LIFE_MS = 30_000;

/** Only a long reply arrives in larger pieces. */
const SHORT_BYTES = 8 * 1024;

/** A failure that a fault may cause. */
export class Unavailable extends Error {
  readonly isUncertain: boolean;

  constructor(message: string, isUncertain: boolean) {
    super(message);
    this.isUncertain = isUncertain;
  }
}

/** For `catch`: lets any other error through. */
export function unavailable(error: unknown): Unavailable {
  if (error instanceof Unavailable) return error;
  throw error;
}

/** Repeats work that is safe to repeat, until the cluster is available for it. */
export async function insist<T>(work: () => Promise<T>): Promise<T> {
  for (const untilMs = performance.now() + PATIENCE_MS; ; await sleep(RETRY_MS)) {
    const result = await work().catch(unavailable);
    if (!(result instanceof Unavailable)) return result;
    if (performance.now() > untilMs) throw new Error(`the cluster stays unavailable: ${result.message}`);
  }
}

export interface Exchange {
  readonly host: string;
  readonly requests: readonly Request[];
  readonly sentMs: number;
  /** The cause of a failure lies after this time. That is before `sentMs` if the connection was lost while it was idle. */
  readonly soundMs: number;
  readonly failure: Unavailable | undefined;
}

export interface ClientOptions {
  readonly user: string;
  chooseHost(): string;
  observe?(exchange: Exchange): void;
}

export class Client implements Connection {
  private readonly options: ClientOptions;
  private connection: Promise<RawClient> | undefined;
  private openedMs = 0;
  private answeredMs = 0;
  private host = '';

  constructor(options: ClientOptions) {
    this.options = options;
  }

  async call(...words: Request): Promise<RespValue> {
    return (await this.pipeline([words]))[0] as RespValue;
  }

  async pipeline(requests: readonly Request[]): Promise<RespValue[]> {
    const sentMs = performance.now();
    const timer = setTimeout(() => {
      throw new Error(`${this.host} has not answered ${textOf(requests)}`);
    }, PATIENCE_MS);
    const result = await this.send(requests).catch(unavailable);
    clearTimeout(timer);
    const failure = result instanceof Unavailable ? result : undefined;
    const soundMs =
      failure?.message === 'disconnected' ? Math.min(sentMs, Math.max(this.openedMs, this.answeredMs)) : sentMs;
    this.options.observe?.({ host: this.host, requests, sentMs, soundMs, failure });
    if (failure === undefined) this.answeredMs = performance.now();
    if (!(result instanceof Unavailable)) return result;
    this.close();
    throw result;
  }

  /** As in a pool, old connections are replaced, so that new machines get clients. Requires: no request is in flight. */
  recycle(): void {
    if (performance.now() > this.openedMs + CONNECTION_LIFE_MS) this.close();
  }

  close(): void {
    void this.connection?.then((client) => client.close(), unavailable);
    this.connection = undefined;
  }

  private async send(requests: readonly Request[]): Promise<RespValue[]> {
    const client = await (this.connection ??= this.open());
    if (client.isClosed) throw new Unavailable('disconnected', false);
    const replies = await client.pipeline(requests).catch(() => Promise.reject(new Unavailable('disconnected', true)));
    const message = replies.flat().find((reply) => reply instanceof RespError)?.message;
    if (message === undefined) return replies;
    const text = `${message} (${this.host}: ${textOf(requests)})`;
    if (!WITHOUT_EFFECT.test(message) && !UNCERTAIN.test(message)) throw new Error(`unexpected reply ${text}`);
    throw new Unavailable(text, UNCERTAIN.test(message));
  }

  private async open(): Promise<RawClient> {
    this.openedMs = performance.now();
    this.host = this.options.chooseHost();
    const socket = connect({ ...trusted, host: this.host, port: TLS_PORT, servername: 'node' }).setNoDelay();
    const client = new RawClient(socket, 'text');
    readInSlices(socket);
    const reply = await once(socket, 'secureConnect')
      .then(() => client.call('AUTH', this.options.user, PASSWORD))
      .catch(() => Promise.reject(new Unavailable('disconnected', false)));
    if (reply instanceof RespError) throw new Error(`${this.host} refuses ${this.options.user}: ${reply.message}`);
    return client;
  }
}

/** All clients share one event loop, so the time to decode one long reply would count as the latency of the others. */
function readInSlices(socket: TLSSocket): void {
  socket.on('data', ({ length }: Buffer) => {
    if (length <= SHORT_BYTES) return;
    socket.pause();
    setImmediate(() => socket.resume());
  });
}

function textOf(requests: readonly Request[]): string {
  return requests
    .map((words) => words.join(' ').slice(0, 50))
    .join('; ')
    .slice(0, 200);
}
