/** Client connections to the servers of a source. They open on demand, and fail if a server stays silent. */

import { Lifetime } from '../../background/lifetime.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import { type Word, wordsOf } from '../command-stream.ts';
import { RemoteError, type RemoteReply, RemoteServer, type ServerAddress } from '../remote-server.ts';
import { type FollowDeps, watchSilence } from './follow-deps.ts';
import { type ClusterShard, mastersAt } from './source-shards.ts';

export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

interface Open {
  readonly server: RemoteServer;
  database: number;
}

const SHORT_TIMEOUT_SECONDS = 10;

type Deps = Pick<FollowDeps, 'server' | 'timeoutSeconds'>;

/** One task uses an instance, with at most one pipeline for each server at a time. */
export class SourceConnections {
  /** The address that the operator gave. Its credentials are used for all servers. */
  readonly seed: ServerAddress;
  private readonly deps: Deps;
  private readonly open = new Map<string, Open>();
  /** Asked first for the masters, so that a silent seed costs only one timeout. */
  private answeredLast: Endpoint | undefined = undefined;
  private readonly life = new Lifetime();

  constructor(deps: Deps, seed: ServerAddress) {
    this.deps = deps;
    this.seed = seed;
  }

  /** The replies to these commands, errors among them. Rejects if the connection fails. */
  async pipeline(at: Endpoint, database: number, commands: readonly (readonly Word[])[]): Promise<RemoteReply[]> {
    const name = formatHostPort(at);
    try {
      const open = this.open.get(name) ?? (await this.connect(at));
      if (open.database !== database) await this.require(open.server, ['SELECT', database]);
      open.database = database;
      return await this.exchange(open.server, commands);
    } catch (error) {
      this.open.get(name)?.server.close();
      this.open.delete(name);
      throw error;
    }
  }

  /** The reply to one command. Rejects if it is an error, with a message that names the server and the command. */
  async call(at: Endpoint, database: number, words: readonly Word[]): Promise<RemoteReply> {
    const [reply = null] = await this.pipeline(at, database, [words]);
    if (reply instanceof RemoteError) throw refusal(at, words, reply);
    return reply;
  }

  /** The masters of the source, as the first server that answers reports them. Empty: it is not a cluster. */
  async masters(others: readonly Endpoint[] = []): Promise<ClusterShard[]> {
    let failure: unknown;
    for (const { host, port } of new Set<Endpoint>([this.answeredLast ?? this.seed, this.seed, ...others])) {
      const call = async (...words: readonly Word[]): Promise<RemoteReply> => {
        const [reply = null] = await this.pipeline({ host, port }, 0, [words]);
        if (reply instanceof RemoteError) throw reply;
        return reply;
      };
      try {
        const masters = await mastersAt({ address: { ...this.seed, host, port }, call });
        this.answeredLast = { host, port };
        return masters;
      } catch (error) {
        failure ??= error;
      }
    }
    throw failure;
  }

  /** Rejects all requests, those in progress and later ones. */
  close(): void {
    this.life.end();
    this.disconnect();
  }

  /** Closes the connections that are open. The next request opens a new one. */
  disconnect(): void {
    for (const { server } of this.open.values()) server.close();
    this.open.clear();
  }

  private async connect({ host, port }: Endpoint): Promise<Open> {
    this.checkOpen();
    const { user, password } = this.seed;
    const server = await RemoteServer.open(this.deps.server.env.network, { ...this.seed, host, port });
    const open = { server, database: 0 };
    this.open.set(formatHostPort({ host, port }), open);
    this.checkOpen();
    if (password !== '') await this.require(server, user === '' ? ['AUTH', password] : ['AUTH', user, password]);
    await this.require(server, ['PING']);
    return open;
  }

  private checkOpen(): void {
    if (this.life.isOver) throw new Error('the connections to the source were closed');
  }

  private async require(server: RemoteServer, words: readonly Word[]): Promise<void> {
    const [reply] = await this.exchange(server, [words]);
    if (reply instanceof RemoteError) throw refusal(server.address, words, reply);
  }

  private async exchange(server: RemoteServer, commands: readonly (readonly Word[])[]): Promise<RemoteReply[]> {
    let silence: Error | undefined;
    const watch = watchSilence(this.deps, (seconds) => {
      silence = new Error(`${formatHostPort(server.address)} has not answered for ${seconds} seconds`);
      server.close();
    });
    const replies: RemoteReply[] = [];
    try {
      for (const words of commands) {
        const busy = server.ask(wordsOf(words), (reply) => {
          watch.heard();
          replies.push(reply);
        });
        if (busy !== undefined) await busy;
      }
      await server.drain();
      return replies;
    } catch (error) {
      throw silence ?? error;
    } finally {
      watch.cancel();
    }
  }
}

/** For questions that an operator, or the discovery of a failover, waits for. */
export function impatient(deps: Deps): Deps {
  return { server: deps.server, timeoutSeconds: () => Math.min(deps.timeoutSeconds(), SHORT_TIMEOUT_SECONDS) };
}

export function refusal(at: Endpoint, words: readonly Word[], reply: RemoteError): Error {
  return new Error(`${formatHostPort(at)} refuses ${String(words[0])}: ${reply.message.trim()}`);
}
