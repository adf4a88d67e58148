/** A client of a running server, for tools. */

import type { Network, Timers, TlsIdentity } from '../env/env.ts';
import { RemoteServer } from '../migration/remote-server.ts';

/** A reply of RESP2, except errors. */
export type Answer = string | number | null | readonly Answer[];

/** The same with the bytes of all strings. */
export type BytesAnswer = Uint8Array | number | null | readonly BytesAnswer[];

export interface Login {
  /** Empty: `default`. */
  readonly user: string;
  /** Empty: none. */
  readonly password: string;
  /** If undefined, the connection does not use TLS. */
  readonly tls?: TlsIdentity | undefined;
}

/** What the work comes to; rejects if that takes longer. */
export async function inTime<T>(timers: Timers, patienceMs: number, work: () => Promise<T>): Promise<T> {
  let giveUp = (): void => undefined;
  const tooLate = new Promise<never>((_, reject) => {
    const tell = (): void => reject(new Error(`no answer within ${patienceMs / 1000} s`));
    const timer = timers.after(patienceMs, tell);
    giveUp = () => timer.cancel();
  });
  try {
    return await Promise.race([work(), tooLate]);
  } finally {
    giveUp();
  }
}

export class ServerClient {
  private readonly server: RemoteServer;

  private constructor(server: RemoteServer) {
    this.server = server;
  }

  /** Rejects with an error for the operator if no server listens there. */
  static async connect(
    network: Network,
    { tls, ...at }: { host: string; port: number; connectMs?: number; tls: TlsIdentity | undefined },
  ): Promise<ServerClient> {
    const address = { ...at, user: '', password: '', ...(tls === undefined ? {} : { tls }) };
    return new ServerClient(await RemoteServer.open(network, address));
  }

  async login({ user, password }: Pick<Login, 'user' | 'password'>): Promise<void> {
    if (password !== '') await this.call('AUTH', ...(user === '' ? [] : [user]), password);
    await this.server.introduce();
  }

  /** The reply to one command; rejects with a `RemoteError` if it is an error. */
  async call(...words: readonly (string | Uint8Array)[]): Promise<Answer> {
    return await this.callList(words);
  }

  /** Like `call`, for a command with any number of arguments. */
  async callList(words: readonly (string | Uint8Array)[]): Promise<Answer> {
    return textOf((await this.server.callList(words)) as BytesAnswer);
  }

  /** Like `call`, for replies that are not text. */
  async callForBytes(...words: readonly string[]): Promise<BytesAnswer> {
    return (await this.server.call(...words)) as BytesAnswer;
  }

  /** Like `callForBytes`, for a command with any number of arguments. */
  async callListForBytes(words: readonly string[]): Promise<BytesAnswer> {
    return (await this.server.callList(words)) as BytesAnswer;
  }

  close(): void {
    this.server.close();
  }
}

function textOf(reply: BytesAnswer): Answer {
  if (reply instanceof Uint8Array) return Buffer.from(reply.buffer, reply.byteOffset, reply.byteLength).toString();
  return typeof reply === 'object' && reply !== null ? reply.map(textOf) : reply;
}
