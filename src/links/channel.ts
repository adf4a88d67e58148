/**
 * The caller's end of a connection to another centre. It is an ordinary client connection, so it passes through the
 * same proxies, firewalls and TLS ports as clients do. session-key.ts shows what is sent.
 */

import { ByteReader, DamagedError } from '../util/byte-cursor.ts';
import { formatHostPort, type HostPort } from '../config/cluster-options.ts';
import { type Env, monotonicMs, type Timer, type TlsIdentity } from '../env/env.ts';
import { RemoteError, type RemoteReply, RemoteServer } from '../migration/remote-server.ts';
import { EMPTY, textOf } from '../util/bytes.ts';
import { Refusal } from './messages.ts';
import { LINK_PROTOCOL, NONCE_BYTES, SessionKey } from './session-key.ts';

const CONNECT_MS = 2_000;

/** A connection is closed if a call is waiting and nothing has been answered for this long. */
const SILENCE_MS = 6_000;
const SILENCE_CHECK_MS = 500;

export const answerKind = { DONE: 0, REFUSED: 1, FAILED: 2 } as const;

export interface ChannelOptions {
  readonly env: Env;
  readonly address: HostPort;
  /** The values of `link-secret`, in the order in which they are tried. */
  readonly secrets: readonly string[];
  readonly tls: TlsIdentity | undefined;
}

export class Channel {
  silenceMs = SILENCE_MS;
  private readonly env: Env;
  private readonly server: RemoteServer;
  private readonly watchdog: Timer;
  private key: SessionKey | undefined = undefined;
  private waiting = 0;
  private heardMs = 0;
  private isSilent = false;

  /** Connects, and proves a secret. Rejects with an error for the operator. */
  static async open(options: ChannelOptions): Promise<Channel> {
    const { env, address, tls } = options;
    const [secret, ...others] = options.secrets;
    if (secret === undefined) throw new Refusal('link-secret is not set on this node');
    const login = { user: '', password: '', connectMs: CONNECT_MS, ...(tls === undefined ? {} : { tls }) };
    const channel = new Channel(env, await RemoteServer.open(env.network, { ...address, ...login }));
    let isProving = false;
    try {
      const callerNonce = env.random.bytes(NONCE_BYTES);
      const calledNonce = await channel.ask('HELLO', LINK_PROTOCOL, callerNonce);
      if (!(calledNonce instanceof Uint8Array)) throw new Refusal(`${formatHostPort(address)} is not a Kvorum server`);
      const key = new SessionKey({ secret, callerNonce, calledNonce, isCaller: true });
      isProving = true;
      await channel.ask('PROVE', key.seal(EMPTY));
      channel.key = key;
      return channel;
    } catch (error) {
      channel.close();
      // A centre that has answered HELLO refuses PROVE only for a wrong secret.
      if (others.length > 0 && isProving && error instanceof Refusal) {
        return await Channel.open({ ...options, secrets: others });
      }
      throw error;
    }
  }

  private constructor(env: Env, server: RemoteServer) {
    this.env = env;
    this.server = server;
    this.watchdog = env.jobs.every({ name: 'link-silence', intervalMs: SILENCE_CHECK_MS }, () => {
      this.isSilent = this.waiting > 0 && monotonicMs(env.clock) - this.heardMs > this.silenceMs;
      if (this.isSilent) this.close();
    });
  }

  /** The address that was dialled, as `host:port`. */
  get address(): string {
    return formatHostPort(this.server.address);
  }

  /** The addresses of both ends of the connection. */
  get ends(): { readonly local: string; readonly peer: string } {
    return this.server.ends;
  }

  /** Resolves to the fields of the answer. Rejects with a `Refusal`, or with another error if the call has failed. */
  async call(call: Uint8Array): Promise<ByteReader> {
    const key = this.key as SessionKey;
    const reply = await this.ask('CALL', key.seal(call));
    const sealed: unknown = Array.isArray(reply) ? reply[0] : undefined;
    if (!(sealed instanceof Uint8Array)) throw new DamagedError('a linked centre has sent a malformed answer');
    const reader = new ByteReader(key.open(sealed));
    const kind = reader.u8();
    if (kind === answerKind.DONE) return reader;
    const reason = textOf(reader.raw(reader.left));
    throw kind === answerKind.REFUSED ? new Refusal(reason) : new Error(`${this.address} has failed: ${reason}`);
  }

  close(): void {
    this.watchdog.cancel();
    this.server.close();
  }

  private async ask(...words: readonly (string | Uint8Array)[]): Promise<RemoteReply> {
    const { env, server } = this;
    if (this.waiting++ === 0) this.heardMs = monotonicMs(env.clock);
    try {
      return await server.call('KV.LINK', ...words);
    } catch (error) {
      const { address } = this;
      if (error instanceof RemoteError) throw new Refusal(`${address} refuses: ${error.message.replace(/^ERR /, '')}`);
      throw this.isSilent ? new Error(`${address} has not answered for ${this.silenceMs / 1000} s`) : error;
    } finally {
      this.waiting--;
      this.heardMs = monotonicMs(env.clock);
    }
  }
}
