/** Reads the present state of keys at a source. In a Redis Cluster it follows MOVED and ASK, as any client does. */

import { SLOT_COUNT, slotOf } from '../../schema/slot.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import type { Word } from '../command-stream.ts';
import type { RemoteKey } from '../remote-keys.ts';
import { RemoteError, type RemoteReply } from '../remote-server.ts';
import { type Endpoint, refusal, type SourceConnections } from './source-connections.ts';
import type { ClusterShard } from './source-shards.ts';

/** Nodes disagree about a slot only for a moment; more redirections than this are an error. */
const MAX_REDIRECTIONS = 16;

const GONE = -2;

interface Request {
  readonly index: number;
  readonly key: Uint8Array;
  readonly at: Endpoint;
  readonly isAsking: boolean;
}

export class SourceKeys {
  /** False for a server before Redis 7, which only reports the time that is left. */
  hasExactDeadlines = true;
  private readonly connections: SourceConnections;
  private readonly wallMs: () => number;
  private readonly owners: Endpoint[];

  constructor(connections: SourceConnections, wallMs: () => number) {
    this.connections = connections;
    this.wallMs = wallMs;
    this.owners = Array<Endpoint>(SLOT_COUNT).fill(connections.seed);
  }

  setMasters(masters: readonly ClusterShard[]): void {
    for (const master of masters) {
      for (let slot = 0; slot < SLOT_COUNT; slot++) if (master.has(slot)) this.owners[slot] = master;
    }
  }

  async read(database: number, keys: readonly Uint8Array[]): Promise<RemoteKey[]> {
    const name = this.hasExactDeadlines ? 'PEXPIRETIME' : 'PTTL';
    const replies = await this.ask(database, keys, ['DUMP', name]);
    if (this.hasExactDeadlines && replies.some(([, time]) => time instanceof RemoteError)) {
      this.hasExactDeadlines = false;
      return await this.read(database, keys);
    }
    const baseMs = this.hasExactDeadlines ? 0 : this.wallMs();
    return keys.map((key, i) => {
      const [payload, time] = replies[i] ?? [];
      if (time instanceof RemoteError) throw refusal(this.connections.seed, [name], time);
      const exists = payload instanceof Buffer && time !== GONE;
      return { key, payload: exists ? payload : null, expiresAtMs: Number(time) < 0 ? 0 : baseMs + Number(time) };
    });
  }

  /** Those of the keys that the source does not have. */
  async missing(database: number, keys: readonly Uint8Array[]): Promise<Uint8Array[]> {
    const replies = await this.ask(database, keys, ['EXISTS']);
    return keys.filter((_, i) => replies[i]?.[0] === 0);
  }

  /** For each key, the replies to these commands from the server that has it. Rejects if the first is refused. */
  private async ask(database: number, keys: readonly Uint8Array[], names: readonly string[]): Promise<RemoteReply[][]> {
    const results: RemoteReply[][] = [];
    let requests = keys.map((key, index): Request => ({ index, key, at: this.ownerOf(key), isAsking: false }));
    for (let redirections = 0; requests.length > 0; redirections++) {
      if (redirections > MAX_REDIRECTIONS)
        throw new Error('the masters of the source disagree about which of them owns a key');
      const redirected: Request[] = [];
      for (const group of byServer(requests)) {
        const commands = group.flatMap((request) => commandsOf(request, names));
        const replies = await this.connections.pipeline((group[0] as Request).at, database, commands);
        let at = 0;
        for (const request of group) {
          const own = names.map(() => replies[(at += request.isAsking ? 2 : 1) - 1] ?? null);
          const next = this.redirected(request, own);
          if (next !== undefined) redirected.push(next);
          else if (own[0] instanceof RemoteError) throw refusal(request.at, names, own[0]);
          else results[request.index] = own;
        }
      }
      requests = redirected;
    }
    return results;
  }

  private ownerOf(key: Uint8Array): Endpoint {
    return this.owners[slotOf(key, 0, key.length)] as Endpoint;
  }

  private redirected(request: Request, replies: readonly RemoteReply[]): Request | undefined {
    for (const reply of replies) {
      const match = reply instanceof RemoteError ? /^(MOVED|ASK) (\d+) (.*):(\d+)$/.exec(reply.message) : null;
      if (match === null) continue;
      const [, kind, slot, host = '', port] = match;
      const at = { host: host || request.at.host, port: Number(port) };
      if (kind === 'MOVED') this.owners[Number(slot)] = at;
      return { ...request, at, isAsking: kind === 'ASK' };
    }
    return undefined;
  }
}

function commandsOf({ key, isAsking }: Request, names: readonly string[]): Word[][] {
  return names.flatMap((name): Word[][] => (isAsking ? [['ASKING'], [name, key]] : [[name, key]]));
}

function byServer(requests: readonly Request[]): Iterable<Request[]> {
  const groups = new Map<string, Request[]>();
  for (const request of requests) {
    const name = formatHostPort(request.at);
    const group = groups.get(name) ?? [];
    group.push(request);
    groups.set(name, group);
  }
  return groups.values();
}
