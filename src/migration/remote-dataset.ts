/** All the data behind an address: that of one server, or that of all masters of the Redis Cluster it belongs to. */

import { slotOf } from '../schema/slot.ts';
import { formatHostPort } from '../config/cluster-options.ts';
import type { Network } from '../env/env.ts';
import { restoreValue } from '../rdb/payload.ts';
import { EVERYTHING, type RowFilter } from './file-import.ts';
import { type ClusterShard, mastersAt } from './follow/source-shards.ts';
import type { LocalRow } from './local-rows.ts';
import { remoteIndexNames } from './remote-indexes.ts';
import {
  databasesOf,
  forEachKey,
  keysOf,
  readKeys,
  type RemoteKey,
  remoteLibraries,
  withSiblings,
} from './remote-keys.ts';
import { RemoteError, type RemoteReply, RemoteServer, type ServerAddress } from './remote-server.ts';
import { rowName } from './row-sink.ts';

interface Master {
  readonly shard: ClusterShard;
  readonly server: RemoteServer;
}

/** A line that only Kvorum has in INFO. */
const KVORUM = /^kvorum_version:/m;

/** Replies to SELECT which mean that the server cannot have keys in that database. */
const NO_SUCH_DATABASE = /out of range|invalid DB index|not allowed in cluster mode/i;

export class RemoteDataset {
  readonly address: ServerAddress;
  readonly isKvorum: boolean;
  /** Whether the server, or its cluster of Kvorum, follows another one. */
  readonly isReplica: boolean;
  /** Whether the keys are spread over several masters, or could be. */
  readonly isCluster: boolean;
  /** Whether INFO counts function libraries, which the user may not be allowed to read. */
  readonly hasLibraries: boolean;
  private readonly masters: Master[] = [];
  /** The masters that have the selected database. */
  private selected: readonly Master[] = [];
  private slotsAtOpen = '';

  private constructor(address: ServerAddress, info: string, isCluster: boolean) {
    this.address = address;
    this.isKvorum = KVORUM.test(info);
    this.isReplica = /^(?:role:slave|following_node:)/m.test(info);
    this.isCluster = isCluster;
    this.hasLibraries = /^number_of_libraries:[1-9]/m.test(info);
  }

  /** Rejects unless it is certain that every key can be reached: a part must never pass for the whole. */
  static async open(network: Network, address: ServerAddress): Promise<RemoteDataset> {
    const first = await RemoteServer.connect(network, address);
    let dataset: RemoteDataset | undefined;
    try {
      const info = String(await replyOf(first, 'INFO'));
      const isKvorum = KVORUM.test(info);
      const shards = isKvorum && (await isClientPort(first, info)) ? [] : await mastersAt(first);
      dataset = new RemoteDataset(address, info, shards.length > 0);
      if (shards.length === 0) {
        if (isKvorum) await first.allowReordering();
        dataset.masters.push({ shard: { host: address.host, port: address.port, has: () => true }, server: first });
        return dataset;
      }
      first.close();
      for (const shard of shards) {
        const server = await RemoteServer.connect(network, { ...address, host: shard.host, port: shard.port });
        dataset.masters.push({ shard, server });
      }
      dataset.slotsAtOpen = await dataset.slots();
      return dataset;
    } catch (error) {
      first.close();
      dataset?.close();
      throw error;
    }
  }

  get shards(): ClusterShard[] {
    return this.masters.map(({ shard }) => shard);
  }

  /** The databases that have keys, ascending. Changes the selected database. */
  async databases(): Promise<number[]> {
    const found = await Promise.all(
      this.masters.map(({ server }) => (this.isKvorum ? probeDatabases(server) : databasesOf(server))),
    );
    return [...new Set(found.flat())].sort((a, b) => a - b);
  }

  /** A database that the servers do not have counts as an empty one. */
  async select(database: number): Promise<void> {
    const has = await Promise.all(this.masters.map(({ server }) => trySelect(server, database)));
    this.selected = this.masters.filter((_, i) => has[i]);
  }

  get hasDatabase(): boolean {
    return this.selected.length > 0;
  }

  /** The number of keys in the selected database. */
  async size(): Promise<number> {
    const sizes = await Promise.all(this.selected.map(({ server }) => server.call('DBSIZE')));
    return sizes.reduce<number>((sum, size) => sum + Number(size), 0);
  }

  /** The wanted keys of the selected database, in batches. The masters alternate, so that a sample covers them all. */
  async *keys(filter: RowFilter, batchKeys?: number): AsyncGenerator<Uint8Array[]> {
    const scans = new Set(this.selected.map(({ server }) => keysOf(server, filter, batchKeys)));
    while (scans.size > 0) {
      for (const scan of scans) {
        const next = await scan.next();
        if (next.done === true) scans.delete(scan);
        else yield next.value;
      }
    }
  }

  read(keys: readonly Uint8Array[], nowMs: () => number): Promise<RemoteKey[]> {
    const absent = keys.map((key): RemoteKey => ({ key, payload: null, expiresAtMs: 0 }));
    return this.atReplicas(keys, absent, async (server, own) => {
      const read = await readKeys(server, own, nowMs);
      return this.isKvorum ? withSiblings(server, read) : read;
    });
  }

  exist(keys: readonly Uint8Array[]): Promise<boolean[]> {
    const absent = keys.map(() => false);
    return this.atReplicas(keys, absent, async (server, own) => {
      const replies = await forEachKey(server, own, (key) => ['EXISTS', key]);
      const error = replies.find((reply) => reply instanceof RemoteError);
      if (error !== undefined) throw error;
      return replies.map((reply) => reply === 1);
    });
  }

  /** Calls `take` for each key. A key that is written meanwhile may be as it was before or after. */
  async eachRow(nowMs: () => number, take: (row: LocalRow) => Promise<void> | undefined): Promise<void> {
    for (const database of await this.databases()) {
      await this.select(database);
      for await (const keys of this.keys(EVERYTHING)) {
        for (const { key, payload, expiresAtMs, siblings } of await this.read(keys, nowMs)) {
          if (payload === null) continue;
          const value = restoreValue(payload);
          if (value === undefined) throw new Error(`${rowName({ key, database })} has a payload that cannot be read`);
          const busy = take({ database, key, expiresAtMs, value, siblings });
          if (busy !== undefined) await busy;
        }
      }
    }
    await this.checkSlotsUnchanged();
  }

  /** The code of the libraries of functions at any master, each once. With `mustRead` it rejects if that is refused. */
  async libraries(mustRead = false): Promise<Uint8Array[]> {
    const all = await Promise.all(this.masters.map(({ server }) => remoteLibraries(server, mustRead)));
    return [...new Map(all.flat().map((code) => [Buffer.from(code).toString('latin1'), code])).values()];
  }

  /** The names of the search indexes, which every master has. Rejects with a `RemoteError` if they may not be listed. */
  indexNames(): Promise<string[]> {
    const [first] = this.masters;
    return first === undefined ? Promise.resolve([]) : remoteIndexNames((name = '') => replyOf(first.server, name));
  }

  /** Whether a dictionary of FT.SPELLCHECK has this name. In Redis that is no key, and every master has it. */
  async hasDictionary(name: Uint8Array): Promise<boolean> {
    try {
      const words = await this.masters[0]?.server.call('FT.DICTDUMP', name);
      return Array.isArray(words) && words.length > 0;
    } catch (error) {
      if (error instanceof RemoteError) return false;
      throw error;
    }
  }

  /** Rejects if slots have moved since `open`: a scan misses keys that move to a master which it has already passed. */
  async checkSlotsUnchanged(): Promise<void> {
    if (this.isCluster && (await this.slots()) !== this.slotsAtOpen) throw this.resharding();
  }

  close(): void {
    for (const { server } of this.masters) server.close();
  }

  /** Asks each master for its own keys, and puts the answers into `results` in the order of `keys`. */
  private async atReplicas<T>(
    keys: readonly Uint8Array[],
    results: T[],
    ask: (server: RemoteServer, own: readonly Uint8Array[]) => Promise<T[]>,
  ): Promise<T[]> {
    const slotted = keys.map((key, at) => ({ key, at, slot: slotOf(key, 0, key.length) }));
    const work = this.selected.map(async ({ shard, server }) => {
      const own = slotted.filter(({ slot }) => shard.has(slot));
      const answers = await ask(
        server,
        own.map(({ key }) => key),
      ).catch((error: unknown) => {
        throw error instanceof RemoteError && /^(?:MOVED|ASK) /.test(error.message) ? this.resharding() : error;
      });
      for (const [i, { at }] of own.entries()) results[at] = answers[i] as T;
    });
    await Promise.all(work);
    return results;
  }

  /** The slots that each master says it owns. Rejects if one of them is being migrated. */
  private async slots(): Promise<string> {
    const owned = this.masters.map(async ({ server }) => {
      const nodes = String(await server.call('CLUSTER', 'NODES')).split('\n');
      const own = nodes.find((line) => /^\S+ \S+ \S*myself/.test(line)) ?? '';
      if (/\[\d+-[<>]-/.test(own)) throw this.resharding();
      return own.trim().split(' ').slice(8).join(' ');
    });
    return (await Promise.all(owned)).join('\n');
  }

  private resharding(): Error {
    return new Error(`the cluster of ${formatHostPort(this.address)} is moving slots: try again when it has finished`);
  }
}

/** The reply, which may be an error. Rejects if the connection fails. */
function replyOf(server: RemoteServer, name: string, ...args: readonly string[]): Promise<RemoteReply> {
  return server.call(name, ...args).catch((error: unknown) => {
    if (error instanceof RemoteError) return error;
    throw error;
  });
}

/** A node of Kvorum serves all keys at its client ports, but only its share of them at a shard port. */
async function isClientPort(server: RemoteServer, info: string): Promise<boolean> {
  if (!/^cluster_enabled:1/m.test(info)) return true;
  // Behind a port mapping only the server knows which of its ports this is.
  const local = / laddr=\S*:(\d+) /.exec(String(await replyOf(server, 'CLIENT', 'INFO')))?.[1];
  const port = local ?? String(server.address.port);
  if (server.address.tls === undefined) return /^tcp_port:(\d+)/m.exec(info)?.[1] === port;
  return String(await replyOf(server, 'CONFIG', 'GET', 'tls-port')) === `tls-port,${port}`;
}

/** INFO at a node of Kvorum counts only that node's copies, so it may omit a database. DBSIZE counts the whole cluster. */
async function probeDatabases(server: RemoteServer): Promise<number[]> {
  const found: number[] = [];
  for (let database = 0; await trySelect(server, database); database++) {
    if (Number(await server.call('DBSIZE')) > 0) found.push(database);
  }
  return found;
}

/** Returns false if the server has no such database. */
async function trySelect(server: RemoteServer, database: number): Promise<boolean> {
  const reply = await replyOf(server, 'SELECT', String(database));
  if (!(reply instanceof RemoteError)) return true;
  if (database > 0 && NO_SUCH_DATABASE.test(reply.message)) return false;
  throw reply;
}
